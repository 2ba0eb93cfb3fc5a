/**
 * Tests snapshot transfer (N3) for members that the log no longer covers. One export serves all
 * receivers, and is kept, with the log that follows it, exactly as long as it is needed.
 */
import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { OperatingError } from "../../base/errors/errors.ts";
import { type LogIndex, logIndex, nodeId, term } from "../../base/names/ids.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { votersOnly } from "../../raft/membership/configuration.ts";
import type { SnapshotMessage } from "../../raft/message.ts";
import type { MemberStatus } from "../../raft/status.ts";
import { EXPORT_IDLE_MS_MAX, EXPORT_RETRY_MS, HELD_LOG_BYTES_MAX, Peers } from "./peers.ts";
import { ReplicaHealth } from "./health/replica_health.ts";
import type { SnapshotPort, StateExport } from "../ports/snapshots.ts";
import { ALONE, MemoryLog, settle } from "../testing/fakes.ts";

const [SECOND, THIRD] = [nodeId(2), nodeId(3)];
const FIRST = logIndex(1);

const TAKEN = { wasAccepted: true } as const;

interface Made {
  readonly peers: Peers;
  readonly log: MemoryLog;
  readonly clock: FakeClock;
  /** A trace of the exports that were made, sent and deleted. */
  readonly calls: string[];
  readonly tick: () => void;
  /** The members' match indexes. A member without one is absent. */
  readonly matches: Map<number, LogIndex>;
  readonly disk: { isFull: boolean; index: number; applied: number };
  readonly health: ReplicaHealth;
}

function make(): Made {
  const log = new MemoryLog();
  const clock = new FakeClock();
  const calls: string[] = [];
  const matches = new Map<number, LogIndex>();
  const disk = { isFull: false, index: 10, applied: 0 };
  const health = new ReplicaHealth();
  const stateMachine: Partial<SnapshotPort> = {
    get applied() {
      const chain = { entryChain: "", configuration: ALONE };
      return { index: logIndex(Math.max(disk.index, disk.applied)), term: term(1), ...chain };
    },
    costs: { copyMs: 2_500, replayMs: (index) => (disk.index - index) * 1000 },
    stageFile: (path) => {
      calls.push(`stage ${path}`);
      const state = { index: logIndex(Number(path)), term: term(1), entryChain: "" };
      return Promise.resolve({ ...state, configuration: ALONE, generation: 2 });
    },
    exportState: () => {
      if (disk.isFull) return Promise.reject(new OperatingError("disk_full", "full"));
      const path = `copy-${disk.index}`;
      calls.push(`make ${path}`);
      const state = { index: logIndex(disk.index), term: term(1), entryChain: "" };
      const file: Partial<StateExport> = { ...state, path, configuration: ALONE };
      return Promise.resolve(file as StateExport);
    },
    dropExport: (path) => {
      calls.push(`drop ${path}`);
      return Promise.resolve();
    },
  };
  const peers = new Peers({
    carrier: {
      sendReport: () => {},
      isConnected: () => true,
      send: () => undefined,
      sendSnapshot: ({ to }, { path }) => void calls.push(`send ${path} to ${to}`),
      cancelSnapshot: (to) => void calls.push(`cancel to ${to}`),
    },
    stateMachine: stateMachine as SnapshotPort,
    log,
    clock,
    health,
    onExportFailed: (reason) => void calls.push(`no copy: ${reason}`),
    onFatal: (error) => {
      throw error;
    },
  });
  const progress = (): MemberStatus[] =>
    [...matches].map(([id, match]) => ({ id, match, isActive: true }) as MemberStatus);
  const tick = (): void => peers.onTick(clock.monotonicMs(), { progress, awaitsSnapshot: false });
  return { peers, log, clock, calls, tick, matches, disk, health };
}

function snapshot(to: typeof SECOND, index: number): SnapshotMessage {
  const configuration = votersOnly([nodeId(1), SECOND, THIRD]);
  const metadata = { index: logIndex(index), term: term(1), configuration };
  return { kind: "snapshot", from: nodeId(1), to, term: term(1), snapshot: metadata };
}

Deno.test("Peers makes one export for all receivers, and deletes it after an idle period (N3)", async () => {
  const { peers, clock, calls, tick } = make();
  strictEqual(peers.snapshotToSend(FIRST), undefined);
  strictEqual(peers.snapshotToSend(FIRST), undefined, "while it is made");
  await settle();
  strictEqual(peers.snapshotToSend(FIRST)?.index, 10);
  peers.maybeSendSnapshot(snapshot(SECOND, 10));
  peers.maybeSendSnapshot(snapshot(THIRD, 10));
  strictEqual(peers.heldIndex, 10);
  clock.advance(10 * EXPORT_IDLE_MS_MAX);
  tick();
  strictEqual(peers.heldIndex, 10, "while it is sent");
  peers.endSnapshot(SECOND, TAKEN);
  peers.endSnapshot(THIRD, TAKEN);
  clock.advance(EXPORT_IDLE_MS_MAX - 1);
  tick();
  strictEqual(peers.heldIndex, 10);
  clock.advance(1);
  tick();
  strictEqual(peers.heldIndex, undefined);
  deepStrictEqual(calls, [
    "make copy-10",
    "send copy-10 to 2",
    "send copy-10 to 3",
    "drop copy-10",
  ]);
});

Deno.test("Peers replaces an export that one member has needed twice, as it may be damaged (S7)", async () => {
  const { peers, calls } = make();
  peers.snapshotToSend(FIRST);
  await settle();
  for (const to of [SECOND, THIRD, SECOND]) {
    strictEqual(peers.snapshotToSend(FIRST)?.index, 10);
    peers.maybeSendSnapshot(snapshot(to, 10));
    peers.endSnapshot(to, TAKEN);
  }
  strictEqual(peers.snapshotToSend(FIRST), undefined);
  await settle();
  deepStrictEqual(calls.slice(-2), ["drop copy-10", "make copy-10"]);
});

Deno.test("Peers retains the log from the start of an export, so that the export is usable (N3)", async () => {
  const { peers, disk } = make();
  strictEqual(peers.heldIndex, undefined);
  peers.snapshotToSend(FIRST);
  disk.applied = 20;
  strictEqual(peers.heldIndex, 10);
  await settle();
  strictEqual(peers.heldIndex, 10);
  strictEqual(peers.snapshotToSend(FIRST)?.index, 10);
});

Deno.test("Peers retains export and log until the receiver has caught up, however slow its install (N3)", async () => {
  const { peers, log, clock, matches, tick } = make();
  peers.snapshotToSend(FIRST);
  await settle();
  peers.maybeSendSnapshot(snapshot(SECOND, 10));
  peers.endSnapshot(SECOND, TAKEN);
  log.snapshotPoint = { ...log.snapshotPoint, index: logIndex(30) };
  const wait = (): void => {
    clock.advance(EXPORT_IDLE_MS_MAX);
    tick();
  };
  for (const match of [0, 10, 29]) {
    matches.set(SECOND, logIndex(match));
    wait();
    strictEqual(peers.heldIndex, 10, `it has entry ${match}`);
  }
  matches.set(SECOND, logIndex(30));
  wait();
  strictEqual(peers.heldIndex, undefined);
});

Deno.test("Peers retains no export for a receiver that has disconnected (N3)", async () => {
  const { peers, clock, tick } = make();
  peers.snapshotToSend(FIRST);
  await settle();
  peers.maybeSendSnapshot(snapshot(SECOND, 10));
  peers.endSnapshot(SECOND, TAKEN);
  clock.advance(EXPORT_IDLE_MS_MAX);
  tick();
  strictEqual(peers.heldIndex, undefined);
});

Deno.test("Peers offers no export that is too old, or that the log does not continue (N3)", async () => {
  const { peers, log, disk } = make();
  peers.snapshotToSend(FIRST);
  await settle();
  disk.index = 20;
  strictEqual(peers.snapshotToSend(logIndex(11)), undefined);
  await settle();
  strictEqual(peers.snapshotToSend(logIndex(11))?.index, 20);
  log.firstIndex = logIndex(22);
  disk.index = 30;
  strictEqual(peers.snapshotToSend(FIRST), undefined);
  await settle();
  strictEqual(peers.snapshotToSend(FIRST)?.index, 30);
});

Deno.test("Peers limits the retained log; after outrunning a receiver it retains more, then throttles writes (N3)", async () => {
  const { peers, log, clock, disk, tick } = make();
  peers.snapshotToSend(FIRST);
  await settle();
  log.sizeBytes = HELD_LOG_BYTES_MAX;
  strictEqual(peers.heldIndex, 10);
  peers.maybeSendSnapshot(snapshot(SECOND, 10));
  peers.endSnapshot(SECOND, TAKEN);
  log.sizeBytes += 1;
  deepStrictEqual([peers.heldIndex, peers.slowsWrites], [undefined, false]);
  log.firstIndex = logIndex(25);
  disk.index = 40;
  peers.snapshotToSend(FIRST);
  await settle();
  deepStrictEqual([peers.heldIndex, peers.slowsWrites], [40, false]);
  log.sizeBytes = 4 * HELD_LOG_BYTES_MAX;
  deepStrictEqual([peers.heldIndex, peers.slowsWrites], [40, false]);
  log.sizeBytes += 1;
  deepStrictEqual([peers.heldIndex, peers.slowsWrites], [40, true]);
  log.sizeBytes = 8 * HELD_LOG_BYTES_MAX + 1;
  deepStrictEqual([peers.heldIndex, peers.slowsWrites], [undefined, false], "disks are finite");
  log.sizeBytes = 0;
  clock.advance(EXPORT_IDLE_MS_MAX);
  tick();
  peers.snapshotToSend(FIRST);
  await settle();
  log.sizeBytes = HELD_LOG_BYTES_MAX + 1;
  strictEqual(peers.heldIndex, undefined, "the limit is reset for the next export");
});

Deno.test("Peers does not throttle writes for a member that accepts no snapshot, as on a full disk (N3)", async () => {
  const { peers, log, disk } = make();
  peers.snapshotToSend(FIRST);
  await settle();
  peers.maybeSendSnapshot(snapshot(SECOND, 10));
  peers.endSnapshot(SECOND, { wasAccepted: false });
  log.firstIndex = logIndex(25);
  disk.index = 40;
  peers.snapshotToSend(FIRST);
  await settle();
  log.sizeBytes = 4 * HELD_LOG_BYTES_MAX + 1;
  deepStrictEqual([peers.heldIndex, peers.slowsWrites], [undefined, false]);
});

Deno.test("Peers retries an export after a full disk, and reports the failure once", async () => {
  const { peers, clock, calls, disk } = make();
  disk.isFull = true;
  for (let attempt = 0; attempt < 2; attempt++) {
    clock.advance(EXPORT_RETRY_MS);
    peers.snapshotToSend(FIRST);
    await settle();
  }
  disk.isFull = false;
  peers.snapshotToSend(FIRST);
  await settle();
  deepStrictEqual(calls, ["no copy: full"]);
  clock.advance(EXPORT_RETRY_MS);
  peers.snapshotToSend(FIRST);
  await settle();
  deepStrictEqual(calls, ["no copy: full", "make copy-10"]);
});

Deno.test("Peers.maybeSendSnapshot() reports a snapshot as lost if its export was deleted", async () => {
  const { peers, calls } = make();
  peers.snapshotToSend(FIRST);
  await settle();
  strictEqual(peers.maybeSendSnapshot(snapshot(SECOND, 9)), false);
  deepStrictEqual(calls, ["make copy-10"]);
});

Deno.test("Peers keeps a snapshot that waits to be staged when a newer one arrives (S2)", async () => {
  const { peers, calls, disk, tick } = make();
  for (const index of [20, 30]) peers.onReceived(logIndex(index), String(index));
  strictEqual((await peers.stage(snapshot(SECOND, 20).snapshot)).index, 20);
  strictEqual((await peers.stage(snapshot(SECOND, 30).snapshot)).index, 30);
  deepStrictEqual(calls, ["stage 20", "stage 30"]);
  for (const index of [40, 50, 60, 70]) peers.onReceived(logIndex(index), String(index));
  deepStrictEqual(calls.slice(2), ["drop 40"], "but not all that ever came");
  disk.applied = 60;
  tick();
  deepStrictEqual(calls.slice(3), ["drop 50", "drop 60"], "nor what came too late");
});

Deno.test("Peers declines a snapshot that is not needed", () => {
  const { peers, disk } = make();
  disk.applied = 20;
  strictEqual(peers.acceptOffer(logIndex(20)), false);
});

Deno.test("Peers keeps a partial snapshot for the next transfer, until the log has caught up (N3)", () => {
  const { peers, calls, disk, tick } = make();
  peers.onInterrupted(logIndex(20), "part-20");
  tick();
  ok(peers.acceptOffer(logIndex(20)));
  disk.applied = 20;
  tick();
  deepStrictEqual(calls, [], "a transfer writes to it");
  peers.onInterrupted(logIndex(30), "part-30");
  tick();
  deepStrictEqual(calls, []);
  disk.applied = 30;
  tick();
  tick();
  deepStrictEqual(calls, ["drop part-30"]);
});

Deno.test("Peers.maybeSendState() sends a snapshot past the requested index, one transfer at a time (V2)", async () => {
  const { peers, calls } = make();
  const wish = { from: nodeId(1), to: SECOND, term: term(1), indexMin: FIRST };
  ok(!peers.maybeSendState(wish), "while it is made");
  await settle();
  ok(peers.maybeSendState(wish));
  ok(peers.maybeSendState(wish));
  deepStrictEqual(calls, ["make copy-10", "send copy-10 to 2"]);
  peers.endSnapshot(SECOND, TAKEN);
  peers.maybeSendState(wish);
  deepStrictEqual(calls.slice(2), ["send copy-10 to 2"]);
});

Deno.test("Peers sends no snapshot of a suspect database, not even an earlier export (V2)", async () => {
  const { peers, calls, health, log } = make();
  peers.snapshotToSend(FIRST);
  await settle();
  const wish = { from: nodeId(1), to: SECOND, term: term(1), indexMin: FIRST };
  health.setRecord({ cleanIndex: 0, quarantine: { index: 1, verdictIndex: 2 } });
  strictEqual(peers.snapshotToSend(FIRST), undefined);
  throws(() => peers.maybeSendState(wish), { code: "conflict" });
  health.setRecord({ cleanIndex: 3, quarantine: undefined });
  health.recordResult({ kind: "undecided", reported: [] }, votersOnly([nodeId(1)]));
  strictEqual(peers.snapshotToSend(FIRST), undefined);
  throws(() => peers.maybeSendState(wish), { code: "conflict" });
  deepStrictEqual(calls, ["make copy-10"]);
  strictEqual(peers.heldIndex, 0, "a third is to replay, not to copy (V1)");
  log.sizeBytes = HELD_LOG_BYTES_MAX + 1;
  strictEqual(peers.heldIndex, undefined);
});

Deno.test("Peers cancels transfers when the database is found to have diverged (V2)", async () => {
  const { peers, calls, health, tick } = make();
  peers.snapshotToSend(FIRST);
  await settle();
  for (const to of [SECOND, THIRD]) peers.maybeSendSnapshot(snapshot(to, 10));
  peers.endSnapshot(THIRD, TAKEN);
  tick();
  health.setRecord({ cleanIndex: 0, quarantine: { index: 1, verdictIndex: 2 } });
  tick();
  deepStrictEqual(calls.slice(1), ["send copy-10 to 2", "send copy-10 to 3", "cancel to 2"]);
});

Deno.test("Peers sends no export of a database that has since been replaced (V2)", async () => {
  const { peers, health, disk } = make();
  peers.snapshotToSend(FIRST);
  await settle();
  disk.index = 20;
  health.setRecord({ cleanIndex: 20, quarantine: undefined });
  strictEqual(peers.snapshotToSend(FIRST), undefined);
  await settle();
  strictEqual(peers.snapshotToSend(FIRST)?.index, 20);
});

Deno.test("Peers returns the newest received snapshot past an index, until it is staged (V2)", async () => {
  const { peers } = make();
  for (const index of [20, 30]) peers.onReceived(logIndex(index), String(index));
  strictEqual(peers.receivedState(logIndex(29)), 30);
  strictEqual(peers.receivedState(logIndex(30)), undefined);
  strictEqual((await peers.stageReceived(logIndex(30)))?.index, 30);
  strictEqual(await peers.stageReceived(logIndex(30)), undefined);
  strictEqual(peers.receivedState(logIndex(10)), 20);
});

Deno.test("Peers keeps a received snapshot at the applied index while the Raft core may install it", () => {
  const { peers, clock } = make();
  const before = logIndex(peers.trustedIndex - 1);
  peers.onReceived(logIndex(peers.trustedIndex), "requested");
  peers.onTick(clock.monotonicMs(), { progress: () => [], awaitsSnapshot: true });
  strictEqual(peers.receivedState(before), peers.trustedIndex);
  peers.onTick(clock.monotonicMs(), { progress: () => [], awaitsSnapshot: false });
  strictEqual(peers.receivedState(before), undefined);
});

Deno.test("Peers prefers a snapshot to costly entries, unless it cannot be made or has been tried", async () => {
  const { peers, clock, disk } = make();
  const prefers = (index: number) => peers.prefersSnapshot(SECOND, logIndex(index));
  deepStrictEqual([7, 8].map(prefers), [true, false]);
  disk.isFull = true;
  peers.snapshotToSend(FIRST);
  await settle();
  ok(!prefers(7));
  disk.isFull = false;
  clock.advance(2 * EXPORT_IDLE_MS_MAX);
  ok(prefers(7));
  peers.snapshotToSend(FIRST);
  await settle();
  peers.maybeSendSnapshot(snapshot(SECOND, 10));
  ok(!prefers(7));
  ok(peers.prefersSnapshot(THIRD, logIndex(7)));
});
