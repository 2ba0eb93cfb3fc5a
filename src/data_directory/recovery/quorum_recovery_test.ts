/**
 * How a node picks the winner of quorum recovery (M3). It archives its own data on that basis.
 */
import { deepStrictEqual, rejects, strictEqual, throws } from "node:assert/strict";
import { OperatingError } from "../../base/errors/errors.ts";
import { DenoFileSystem } from "../../base/os/files/deno_file_system.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import type { FileSystem } from "../../base/os/files/file_system.ts";
import { TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import { SimFileSystem } from "../../../tests/harnesses/sim/sim_file_system.ts";
import {
  deleteWinner,
  finishRecovery,
  readWinner,
  type RecoveryPort,
  RecoveryRound,
  saveWinner,
} from "./quorum_recovery.ts";

const PEERS = [{ id: "a", address: "h:1" }, { id: "b", address: "h:2" }];
const CLUSTER = new Uint8Array(16);

/** Runs node a against a peer that rejects it as a foreign cluster and identifies as `name`. */
function settle(name: string | undefined): ReturnType<RecoveryRound["settle"]> {
  const round = new RecoveryRound({ own: { name: "a", term: 1, index: 5 }, peers: PEERS });
  const port = {
    identity: { clusterId: CLUSTER },
    call: (_address: string, { kind }: { readonly kind: string }) => {
      if (kind === "identify" && name !== undefined) {
        return Promise.resolve({ identity: { name, clusterId: CLUSTER } });
      }
      return Promise.reject(new OperatingError("conflict", "Cannot listen for peers"));
    },
  } as unknown as RecoveryPort;
  return round.settle(port, { clock: new FakeClock(), stop: new AbortController().signal });
}

Deno.test("RecoveryRound.settle() accepts a listed node of another cluster as the winner", async () => {
  deepStrictEqual(await settle("b"), { id: "b", address: "h:2", isSelf: false });
});

Deno.test("RecoveryRound.settle() fails if the rejecting node is not the listed one, or is this node", async () => {
  await rejects(settle("stranger"), { name: "FatalError", message: /h:2 is stranger/ });
  await rejects(settle(undefined), { name: "FatalError", message: /Cannot listen/ });
});

/** Lets pending promises run. */
function turn(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, 0));
}

Deno.test("RecoveryRound.settle() responds to its peers before it resolves, so that none keeps waiting", async () => {
  const clock = new FakeClock();
  const rounds = ["a", "b"].map((name, index) => {
    return new RecoveryRound({ own: { name, term: 1, index }, peers: PEERS });
  });
  const settled: string[] = [];
  const settleAs = async (name: string, answerMs: number): Promise<void> => {
    const call = async (
      address: string,
      { genesis }: { readonly genesis: Uint8Array },
    ): Promise<void> => {
      const place = PEERS.findIndex((peer) => peer.address === address);
      if (!settled.includes(PEERS[place]?.id ?? "")) rounds[place]?.onReport(genesis);
      await clock.sleep(answerMs);
      // A node that has settled closes its port.
      if (!settled.includes(PEERS[place]?.id ?? "")) return;
      throw new OperatingError("not_ready", "Cannot get an answer");
    };
    const port = { identity: { clusterId: CLUSTER }, call } as unknown as RecoveryPort;
    const round = rounds[PEERS.findIndex(({ id }) => id === name)];
    await round?.settle(port, { clock, stop: new AbortController().signal });
    settled.push(name);
  };
  const both = [settleAs("a", 1), settleAs("b", 2)];
  for (let passedMs = 0; passedMs < 1000; passedMs++) {
    await turn();
    clock.advance(1);
  }
  await turn();
  deepStrictEqual(settled, ["a", "b"]);
  await Promise.all(both);
});

Deno.test("RecoveryRound.hear() rejects malformed log positions and unlisted nodes", () => {
  const round = new RecoveryRound({ own: { name: "a", term: 1, index: 5 }, peers: PEERS });
  for (
    const text of [
      "",
      "null",
      "{}",
      '{"name":"b","term":"1","index":1}',
      '{"name":"c","term":1,"index":1}',
    ]
  ) {
    throws(() => round.onReport(new TextEncoder().encode(text)), { code: "bad_request" }, text);
  }
  round.onReport(new TextEncoder().encode('{"name":"b","term":1,"index":1}'));
});

Deno.test("deleteWinner() survives a power failure, or the next recovery would defer to the old winner", async () => {
  const fileSystem = new SimFileSystem();
  await fileSystem.makeDirectory("/data");
  await fileSystem.makeDirectory("/data/raft");
  await fileSystem.syncDirectory("/data");
  await fileSystem.syncDirectory("/");
  await saveWinner(fileSystem, { path: "/data", addresses: ["h:1"], isReadOnly: true });
  await deleteWinner(fileSystem, "/data");
  const after = fileSystem.afterPowerCut(() => 0);
  strictEqual(await readWinner(after, "/data"), undefined);
});

const CHANGES: ReadonlySet<string | symbol> = new Set([
  ...["createSync", "makeDirectory", "removeSync", "remove", "rename", "syncDirectory"],
]);

/** The real file system, for a process that is killed after `changes` modifications. */
function killedAfter(changes: number): FileSystem {
  let left = changes;
  return new Proxy(new DenoFileSystem(), {
    get: (target, name) => {
      const method = Reflect.get(target, name);
      return (...given: readonly unknown[]) => {
        if (CHANGES.has(name) && left-- <= 0) throw new Error("killed");
        return Reflect.apply(method, target, given);
      };
    },
  });
}

/** A directory with a prepared recovery. `next` is its peers.json for the following start. */
function readyToFinish(folder: TemporaryFolder, next: string | undefined): string {
  const path = folder.file("data");
  for (const [place, text] of [[path, "old"], [`${path}/recovery`, "new"]]) {
    for (const name of ["log", "state"]) {
      Deno.mkdirSync(`${place}/${name}`, { recursive: true });
      Deno.writeTextFileSync(`${place}/${name}/file`, `${text}`);
    }
  }
  Deno.mkdirSync(`${path}/raft`);
  if (next === undefined) Deno.writeTextFileSync(`${path}/raft/peers.json`, "used");
  else Deno.writeTextFileSync(`${path}/recovery/peers.json`, next);
  Deno.writeTextFileSync(`${path}/recovery/READY`, "");
  return path;
}

Deno.test("finishRecovery() deletes a recovery without READY and changes nothing else", async () => {
  using folder = new TemporaryFolder();
  const path = readyToFinish(folder, undefined);
  Deno.removeSync(`${path}/recovery/READY`);
  await finishRecovery({ path, clock: new FakeClock(), fileSystem: new DenoFileSystem() });
  const names = [...Deno.readDirSync(path)].map(({ name }) => name).sort();
  deepStrictEqual(names, ["log", "raft", "state"]);
  strictEqual(Deno.readTextFileSync(`${path}/log/file`), "old");
});

for (const next of [undefined, "next"]) {
  const list = next === undefined ? "a list that was used" : "a list for the next start";
  Deno.test(`finishRecovery() gives the same result after a crash at any step, with ${list}`, async () => {
    let isKilled = true;
    for (let changes = 0; isKilled; changes++) {
      using folder = new TemporaryFolder();
      const path = readyToFinish(folder, next);
      const clock = new FakeClock();
      isKilled = await finishRecovery({ path, clock, fileSystem: killedAfter(changes) })
        .then(() => false, () => true);
      clock.advance(1);
      await finishRecovery({ path, clock, fileSystem: new DenoFileSystem() });
      const place = `after ${changes} changes`;
      const raft = [...Deno.readDirSync(`${path}/raft`)].map(({ name }) => name);
      deepStrictEqual(raft, [next === undefined ? "peers.info" : "peers.json"], place);
      for (const name of ["log", "state"]) {
        strictEqual(Deno.readTextFileSync(`${path}/${name}/file`), "new", place);
      }
    }
  });
}
