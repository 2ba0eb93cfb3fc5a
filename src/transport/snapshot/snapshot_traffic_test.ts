/**
 * Snapshot transfers between networks over real sockets. They run alongside Raft messages, one at a
 * time in each direction, are accepted only from members, and are reported once.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../base/errors/errors.ts";
import { type LogIndex, logIndex, nodeId, term } from "../../base/names/ids.ts";
import { DenoFileSystem } from "../../base/os/files/deno_file_system.ts";
import type { File, FileAccess } from "../../base/os/files/file_system.ts";
import type { SnapshotMessage } from "../../raft/message.ts";
import { PIECE_BYTES, REDIAL_MS_MIN } from "../limits.ts";
import type { PeerServices, SnapshotOffer, SnapshotSink } from "../peer_services.ts";
import { openSnapshotFile } from "./snapshot_file.ts";
import {
  identityOf,
  introduce,
  TestNetworks,
  type TestNode,
  until,
  untilConnected,
} from "../testing/fixtures.ts";

function snapshot(options: {
  readonly from?: number;
  readonly term?: number;
  readonly index?: number;
}): SnapshotMessage {
  const { from = 1, term: at = 1, index = 5 } = options;
  const voters = [nodeId(1), nodeId(2), nodeId(3)];
  const lists = { votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false };
  return {
    kind: "snapshot",
    from: nodeId(from),
    to: nodeId(2),
    term: term(at),
    snapshot: { index: logIndex(index), term: term(1), configuration: { voters, ...lists } },
  };
}

class Folder implements Disposable {
  readonly path = Deno.makeTempDirSync({ prefix: "dust_snapshots_" });

  content(size: number): { path: string; sizeBytes: number; entryChain: string } {
    const path = `${this.path}/content-${size}`;
    const bytes = new Uint8Array(size).map((_, at) => at % 253);
    Deno.writeFileSync(path, bytes);
    return { path, sizeBytes: size, entryChain: "0123456789abcdef" };
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.path, { recursive: true });
  }
}

/** Returns services that store snapshots as files. */
function receiving(folder: Folder, offers: SnapshotOffer[]): Partial<PeerServices> {
  return {
    receiveSnapshot: (offer) => {
      offers.push(offer);
      return openSnapshotFile({
        fileSystem: new DenoFileSystem(),
        directory: folder.path,
        offer,
        onComplete: () => undefined,
      });
    },
  };
}

function indexes({ recorded }: TestNode): LogIndex[] {
  return recorded.messages.flatMap((each) => each.kind === "snapshot" ? [each.snapshot.index] : []);
}

function reports({ recorded }: TestNode): string[] {
  return recorded.events.filter((text) => text.startsWith("snapshot"));
}

Deno.test("PeerNetwork.sendSnapshot() delivers content, note and message, and reports once", async () => {
  using folder = new Folder();
  await using networks = new TestNetworks();
  const offers: SnapshotOffer[] = [];
  const one = await networks.open(identityOf(1));
  const two = await networks.open(identityOf(2), { answers: receiving(folder, offers) });
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  const content = folder.content(9 * PIECE_BYTES + 7);
  one.network.sendSnapshot(snapshot({}), content);
  await until(() => reports(one).length > 0, "a report");
  deepStrictEqual(reports(one), ["snapshot 2 finished"]);
  deepStrictEqual(two.recorded.messages, [snapshot({})]);
  strictEqual(new TextDecoder().decode(offers[0]?.note), content.entryChain);
  const [name] = [...Deno.readDirSync(folder.path)].map((each) => each.name)
    .filter((each) => each.startsWith("snapshot-5-1-"));
  const [left, right] = [`${folder.path}/${name}`, content.path].map((path) =>
    Deno.readFileSync(path)
  );
  ok(left !== undefined && right !== undefined && left.length === right.length);
  ok(left.every((byte, at) => byte === right[at]));
});

Deno.test("PeerNetwork.sendSnapshot() to an unknown or offline member fails", async () => {
  using folder = new Folder();
  await using networks = new TestNetworks();
  const one = await networks.open(identityOf(1));
  const content = folder.content(10);
  one.network.setPeers({ peers: [], nextNodeId: 9 });
  one.network.sendSnapshot(snapshot({}), content);
  await until(() => reports(one).length === 1, "the first report");
  const address = "127.0.0.1:1";
  const peers = [{ nodeId: nodeId(2), incarnation: identityOf(2).incarnation, address }];
  one.network.setPeers({ peers, nextNodeId: 9 });
  one.network.sendSnapshot(snapshot({}), content);
  await until(() => reports(one).length === 2, "the second report");
  deepStrictEqual(reports(one), ["snapshot 2 failed", "snapshot 2 failed"]);
});

Deno.test("PeerNetwork reports why it refuses a snapshot, which explains why the member lags", async () => {
  using folder = new Folder();
  await using networks = new TestNetworks();
  const one = await networks.open(identityOf(1));
  const receiveSnapshot = (): Promise<never> =>
    Promise.reject(new OperatingError("disk_full", "Not enough disk space for a snapshot"));
  const two = await networks.open(identityOf(2), { answers: { receiveSnapshot } });
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  one.network.sendSnapshot(snapshot({}), folder.content(10));
  await until(() => reports(one).length === 1, "a report");
  deepStrictEqual(two.recorded.events, [
    "refused snapshot of 1: Not enough disk space for a snapshot",
  ]);
});

Deno.test("PeerNetwork.sendSnapshot() delays repeated failure reports, so that the Raft core backs off", async () => {
  using folder = new Folder();
  await using networks = new TestNetworks();
  const content = folder.content(10);
  const failedMs: number[] = [];
  const one = await networks.open(identityOf(1), {
    answers: {
      onSnapshotReport: () => {
        failedMs.push(performance.now());
        if (failedMs.length < 5) one.network.sendSnapshot(snapshot({}), content);
      },
    },
  });
  const two = await networks.open(identityOf(2));
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  one.network.sendSnapshot(snapshot({}), content);
  await until(() => failedMs.length === 5, "five reports");
  const pauses = REDIAL_MS_MIN * (1 + 2 + 4 + 8);
  ok((failedMs[4] ?? 0) - (failedMs[0] ?? 0) >= pauses, failedMs.join(" "));
});

Deno.test("PeerNetwork accepts no snapshot from another cluster or from a non-member", async () => {
  using folder = new Folder();
  await using networks = new TestNetworks();
  const offers: SnapshotOffer[] = [];
  const two = await networks.open(identityOf(2), { answers: receiving(folder, offers) });
  const foreign = await networks.open(identityOf(1, { clusterId: new Uint8Array(16).fill(9) }));
  const stranger = await networks.open(identityOf(1, { incarnation: new Uint8Array(16).fill(9) }));
  const member = { ...foreign.peer, incarnation: identityOf(1).incarnation };
  two.network.setPeers({ peers: [member], nextNodeId: 9 });
  for (const node of [foreign, stranger]) {
    node.network.setPeers({ peers: [two.peer], nextNodeId: 9 });
    node.network.sendSnapshot(snapshot({}), folder.content(10));
    await until(() => reports(node).length === 1, "a report");
    deepStrictEqual(reports(node), ["snapshot 2 failed"]);
  }
  deepStrictEqual([offers, two.recorded.messages], [[], []]);
});

/** Returns a sink that blocks until `go` is called. */
function slowSink(): { readonly sink: SnapshotSink; readonly go: () => void; aborts: number } {
  const gate = Promise.withResolvers<void>();
  const state = {
    aborts: 0,
    go: () => gate.resolve(),
    sink: {
      resumeOffset: 0,
      write: () => gate.promise,
      commit: () => Promise.resolve(),
      abort: () => {
        state.aborts += 1;
        return Promise.resolve();
      },
    },
  };
  return state;
}

Deno.test("PeerNetwork receives one snapshot at a time, and a newer leader's aborts an older leader's", async () => {
  using folder = new Folder();
  await using networks = new TestNetworks();
  const slow = slowSink();
  const sinks: SnapshotSink[] = [slow.sink];
  const offers: SnapshotOffer[] = [];
  const files = receiving(folder, offers);
  const two = await networks.open(identityOf(2), {
    answers: {
      receiveSnapshot: (offer) => {
        const sink = sinks.shift();
        return sink === undefined
          ? files.receiveSnapshot?.(offer) ?? Promise.resolve(undefined)
          : Promise.resolve(sink);
      },
    },
  });
  const [one, three] = [await networks.open(identityOf(1)), await networks.open(identityOf(3))];
  introduce(one, two, three);
  await Promise.all([one, two, three].map(untilConnected));
  const content = folder.content(PIECE_BYTES);
  one.network.sendSnapshot(snapshot({ term: 4 }), content);
  await until(() => sinks.length === 0, "the first is let in");
  // An older leader's snapshot is declined and has no effect.
  three.network.sendSnapshot(snapshot({ from: 3, term: 3, index: 6 }), content);
  await until(() => reports(three).length === 1, "the older is refused");
  deepStrictEqual([reports(one), slow.aborts], [[], 0]);
  // A newer leader's aborts the first, and is accepted once that has released its sink.
  three.network.sendSnapshot(snapshot({ from: 3, term: 5, index: 7 }), content);
  await until(() => reports(one).length === 1 && reports(three).length === 2, "both fail");
  slow.go();
  await until(() => slow.aborts === 1, "the sink is let go");
  three.network.sendSnapshot(snapshot({ from: 3, term: 5, index: 7 }), content);
  await until(() => reports(three).length === 3, "the newer is there");
  deepStrictEqual(reports(one), ["snapshot 2 failed"]);
  strictEqual(reports(three)[2], "snapshot 2 finished");
  deepStrictEqual(indexes(two), [7]);
});

Deno.test("PeerNetwork.sendSnapshot() replaces a transfer in flight to the same member without reporting it", async () => {
  using folder = new Folder();
  await using networks = new TestNetworks();
  const slow = slowSink();
  const sinks: SnapshotSink[] = [slow.sink];
  const files = receiving(folder, []);
  const one = await networks.open(identityOf(1));
  const two = await networks.open(identityOf(2), {
    answers: {
      receiveSnapshot: (offer) => {
        const sink = sinks.shift();
        return sink === undefined
          ? files.receiveSnapshot?.(offer) ?? Promise.resolve(undefined)
          : Promise.resolve(sink);
      },
    },
  });
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  const content = folder.content(PIECE_BYTES);
  one.network.sendSnapshot(snapshot({ index: 5 }), content);
  await until(() => sinks.length === 0, "the first is let in");
  slow.go();
  one.network.sendSnapshot(snapshot({ index: 6 }), content);
  await until(() => reports(one).length === 1, "a report");
  if (reports(one)[0] === "snapshot 2 failed") {
    // The first transfer still held its sink when the second arrived. Retry, as the Raft core
    // would.
    one.network.sendSnapshot(snapshot({ index: 6 }), content);
    await until(() => reports(one).length === 2, "another report");
  }
  strictEqual(reports(one).at(-1), "snapshot 2 finished");
  match(String(indexes(two).at(-1)), /^6$/);
});

Deno.test("PeerNetwork.setPeers() reports the transfer to a removed member, so that its file is freed (N3)", async () => {
  using folder = new Folder();
  await using networks = new TestNetworks();
  const slow = slowSink();
  const one = await networks.open(identityOf(1));
  const offers: SnapshotOffer[] = [];
  const receiveSnapshot = (offer: SnapshotOffer): Promise<SnapshotSink> => {
    offers.push(offer);
    return Promise.resolve(slow.sink);
  };
  const two = await networks.open(identityOf(2), { answers: { receiveSnapshot } });
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  one.network.sendSnapshot(snapshot({}), folder.content(PIECE_BYTES));
  await until(() => offers.length > 0, "it is on its way");
  one.network.setPeers({ peers: [], nextNodeId: 9 });
  await until(() => reports(one).length === 1, "a report");
  deepStrictEqual(reports(one), ["snapshot 2 failed"]);
  slow.go();
});

Deno.test("PeerNetwork.close() waits until an inbound snapshot has released its sink", async () => {
  using folder = new Folder();
  await using networks = new TestNetworks();
  const slow = slowSink();
  const one = await networks.open(identityOf(1));
  let isWriting = false;
  const two = await networks.open(identityOf(2), {
    answers: {
      receiveSnapshot: () => {
        const write = (): Promise<void> => {
          isWriting = true;
          return slow.sink.write(new Uint8Array(0), 0);
        };
        return Promise.resolve({ ...slow.sink, write });
      },
    },
  });
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  one.network.sendSnapshot(snapshot({}), folder.content(PIECE_BYTES));
  await until(() => isWriting, "the sink is used");
  const closed = two.network.close();
  slow.go();
  await closed;
  strictEqual(slow.aborts, 1);
  deepStrictEqual(indexes(two), []);
});

/** Counts how often a file is opened. */
class CountingFileSystem extends DenoFileSystem {
  opened = 0;

  override openSync(path: string, access: FileAccess): File {
    this.opened += 1;
    return super.openSync(path, access);
  }
}

Deno.test("PeerNetwork.sendSnapshot() computes a file's checksum once, however often it is sent", async () => {
  using folder = new Folder();
  await using networks = new TestNetworks();
  const fileSystem = new CountingFileSystem();
  const one = await networks.open(identityOf(1), { fileSystem });
  const two = await networks.open(identityOf(2));
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  const content = folder.content(PIECE_BYTES);
  for (let round = 1; round <= 3; round++) {
    one.network.sendSnapshot(snapshot({}), content);
    await until(() => reports(one).length === round, "a report");
    strictEqual(fileSystem.opened, 1 + round);
  }
});
