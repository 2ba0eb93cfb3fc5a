/**
 * Tests long writes (A4) in a cluster of three whole nodes, with the real Raft core and in-memory
 * ports. The tests say when a write becomes abortable or finishes on each node.
 */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { assertDefined } from "../../../base/errors/assert.ts";
import { type LogIndex, logIndex, nodeId } from "../../../base/names/ids.ts";
import { OFFSET } from "../../../command/command_format.ts";
import type { QueryRequest } from "../../../command/request.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { productionConfig } from "../../../raft/config.ts";
import { encodeConfiguration, votersOnly } from "../../../raft/membership/configuration.ts";
import type { Message } from "../../../raft/message.ts";
import { RequestRouter } from "../../requests/request_router.ts";
import { Forwarding } from "../../requests/forwarding/forwarding.ts";
import { TICK_MS } from "../../limits.ts";
import type { Loads } from "../../requests/load/loads.ts";
import type { ExposedNode } from "../../testing/exposed_node.ts";
import {
  makeTestNode,
  MemoryLog,
  MemoryStateMachine,
  QUIET_PEERS,
  settle,
  writePayload,
} from "../../testing/fakes.ts";
import { LEASE_MS_MAX } from "../../loop/read/leader_lease.ts";
import { CANCEL_WAIT_MS_MAX } from "./decisions.ts";

const MAX_WRITE_MS = 100_000;
/** The first write's index, after the genesis and the leader's no-op. */
const LONG = logIndex(3);
const IDS = [1, 2, 3].map(nodeId);

interface Member {
  readonly node: ExposedNode;
  readonly log: MemoryLog;
  readonly machine: MemoryStateMachine;
  readonly database: RequestRouter;
}

class Cluster {
  readonly clock = new FakeClock();
  readonly members = IDS.map((id) => this.#makeMember(id));
  /** The id of a node that is cut off. */
  isolated = 0;

  /** Node 1 is the leader. */
  static async start(): Promise<Cluster> {
    const cluster = new Cluster();
    for (const { node } of cluster.members) node.start();
    await cluster.pass(LEASE_MS_MAX);
    cluster.at(1).node.loop.campaign();
    await cluster.pass(500);
    ok(
      cluster.at(1).node.status.isLeader &&
        cluster.members.every(({ node }) => node.status.isReady),
    );
    return cluster;
  }

  at(id: number): Member {
    return assertDefined(this.members[id - 1], "Cluster: no such member");
  }

  /** The decisions that each node has obeyed. */
  get decisions(): string[] {
    return this.members.map(({ machine }) => machine.decisions.join());
  }

  /** Starts a write that is long on the nodes `on`. @returns its result, once there is one. */
  async write(options: { on?: readonly number[]; timeoutMs?: number } = {}): Promise<string[]> {
    for (const id of options.on ?? IDS) this.at(id).machine.long.add(LONG);
    const outcome = outcomeOf(this.at(1).node.writes.write(writePayload(), 0, options.timeoutMs));
    await this.pass(200);
    return outcome;
  }

  async report(change: Parameters<MemoryStateMachine["report"]>[0], on = [1, 2, 3]): Promise<void> {
    for (const id of on) this.at(id).machine.report(change);
    await this.pass(200);
  }

  /** The result of a read names the node that ran it, and that node's applied index. */
  read(id: number, level: QueryRequest["level"]): string[] {
    const body = { kind: "sql", text: "SELECT 1" } as const;
    const freshness = { freshnessMs: 0, freshnessStrict: false, linearizableTimeoutMs: 10_000 };
    const request = { id: 1, body, transaction: false, format: 0, timeoutMs: 0, ...freshness };
    return outcomeOf(this.at(id).database.query({ ...request, level }));
  }

  async pass(byMs: number): Promise<void> {
    for (let ms = 0; ms < byMs; ms += TICK_MS) {
      this.clock.advance(TICK_MS);
      await settle();
    }
  }

  #makeMember(id: typeof IDS[number]): Member {
    const { clock } = this;
    const log = new MemoryLog();
    const machine = new MemoryStateMachine(log);
    machine.applied = { ...machine.applied, configuration: encodeConfiguration(votersOnly(IDS)) };
    const stateMachine = machine.port;
    stateMachine.readers.query = () => {
      const { index } = machine.applied;
      return Promise.resolve({ kind: "answer", results: `node ${id} at ${index}`, index });
    };
    const send = (message: Message): void => {
      if (id === this.isolated || message.to === this.isolated) return;
      this.at(message.to).node.loop.receive(message);
    };
    const node = makeTestNode({
      ...{ log, stateMachine, clock, config: productionConfig(id), maxWriteMs: MAX_WRITE_MS },
      // Election timeouts grow with the id.
      entropy: { bytes: (count) => new Uint8Array(count), below: (end) => end / 4 * id },
      peers: { ...QUIET_PEERS, send },
      askEntryStatus: (member, index) =>
        Promise.resolve(this.at(member).node.decisions.onStatusAsked(index)),
    });
    const { signal } = new AbortController();
    const forwarding = new Forwarding({
      ...node,
      clock,
      calls: {
        forward: (leader, { work, body }) =>
          this.at(leader).database.executeForwarded(work, body.slice(), {
            from: node.status.id,
            signal,
          }),
        silentMs: () => 0,
        write: () => undefined,
      },
      bootNonce: new Uint8Array(8),
    });
    const database = new RequestRouter(() => ({
      ...node,
      stateMachine,
      forwarding,
      loads: {} as Loads,
    }));
    return { node, log, machine, database };
  }
}

/** The results or the error code; empty while the promise is pending. */
function outcomeOf(promise: Promise<{ readonly results: unknown }>): string[] {
  const outcome: string[] = [];
  promise.then(({ results }) => outcome.push(String(results)), ({ code }) => outcome.push(code));
  return outcome;
}

function appliedOf({ members }: Cluster): LogIndex[] {
  return members.map(({ node }) => node.status.appliedIndex);
}

Deno.test("A long write runs once on every node, and commits only after the leader's run has finished (A4)", async () => {
  const cluster = await Cluster.start();
  const outcome = await cluster.write();
  await cluster.report({ state: "finished" }, [2]);
  await cluster.pass(2_000);
  deepStrictEqual([outcome, appliedOf(cluster)], [[], [2, 2, 2]]);
  await cluster.report({ state: "finished" }, [1]);
  deepStrictEqual(
    [outcome, appliedOf(cluster).map((index) => index >= LONG)],
    [["[]"], [true, true, false]],
  );
  await cluster.report({ state: "finished" }, [3]);
  deepStrictEqual(cluster.decisions, ["run 3", "run 3", "run 3"]);
  for (const { machine } of cluster.members) {
    deepStrictEqual(machine.batches.filter((batch) => batch.startsWith("3-")), ["3-3"]);
  }
});

Deno.test("A write without a timeout outwaits a long write, and one with a timeout does not (A4)", async () => {
  const cluster = await Cluster.start();
  const long = await cluster.write();
  const impatient = await cluster.write({ timeoutMs: 70_000 });
  await cluster.report({ isAbortable: true });
  await cluster.pass(69_000);
  deepStrictEqual([long, impatient], [[], []]);
  await cluster.pass(1_000);
  deepStrictEqual([long, impatient], [[], ["outcome_unknown"]]);
  await cluster.pass(MAX_WRITE_MS - 70_000);
  match(long.join(), /--max-write-time/);
  deepStrictEqual(cluster.decisions, ["abort 3", "abort 3", "abort 3"]);
});

Deno.test("A follower's first forwarded write outwaits a long write, unless it has a timeout (A4)", async () => {
  const cluster = await Cluster.start();
  await cluster.write();
  const body = { kind: "sql", text: "INSERT INTO t VALUES(2)" } as const;
  const request = { body, transaction: false, format: 0, timeoutMs: 0 };
  const { database } = cluster.at(2);
  const patient = outcomeOf(database.execute(request));
  const impatient = outcomeOf(database.execute({ ...request, leaderTimeoutMs: 5_000 }));
  await cluster.pass(70_000);
  deepStrictEqual([patient, impatient], [[], ["timeout"]]);
  await cluster.report({ state: "finished" });
  await cluster.pass(1_000);
  deepStrictEqual(patient, ["[]"]);
});

Deno.test("A write that is long only on a follower commits there after a status call (A4)", async () => {
  const cluster = await Cluster.start();
  deepStrictEqual(await cluster.write({ on: [2] }), ["[]"]);
  await cluster.report({ state: "finished" }, [2]);
  await cluster.pass(2_000);
  deepStrictEqual([cluster.decisions, appliedOf(cluster)], [["", "run 3", ""], [4, 4, 4]]);
});

Deno.test("A new leader decides on a long write from its own run, and the old leader obeys (A4)", async () => {
  const cluster = await Cluster.start();
  const outcome = await cluster.write();
  await cluster.report({ isAbortable: true, timeoutMs: 8_000 });
  cluster.isolated = 1;
  // The old leader's decision to run it reaches no other log.
  await cluster.report({ state: "finished" }, [1]);
  await cluster.pass(5_000);
  ok(cluster.at(2).node.status.isLeader);
  deepStrictEqual(cluster.decisions, ["", "", ""]);
  await cluster.pass(3_000);
  cluster.isolated = 0;
  await cluster.pass(2_000);
  deepStrictEqual(cluster.decisions, ["abort 3", "abort 3", "abort 3"]);
  deepStrictEqual(outcome, ['[{"error":"execute timeout"}]']);
});

Deno.test("Decisions.cancel() aborts a long write on every node (A4)", async () => {
  const cluster = await Cluster.start();
  const outcome = await cluster.write();
  await cluster.report({ isAbortable: true }, [1]);
  await rejects(cluster.at(2).node.decisions.cancel(LONG), { code: "not_leader" });
  const { node } = cluster.at(1);
  await rejects(node.decisions.cancel(logIndex(LONG + 1)), {
    code: "conflict",
    message: /not running/,
  });
  const canceled = node.decisions.cancel(LONG);
  await cluster.pass(200);
  strictEqual((await canceled).outcome, "aborted");
  match(outcome.join(), /an operator canceled it/);
  deepStrictEqual(cluster.decisions, ["abort 3", "abort 3", "abort 3"]);
});

Deno.test("Decisions.cancel() takes effect only once the write is abortable, even after its timeout (A4)", async () => {
  const cluster = await Cluster.start();
  await cluster.write();
  const canceled = cluster.at(1).node.decisions.cancel(LONG);
  await cluster.pass(CANCEL_WAIT_MS_MAX);
  strictEqual((await canceled).outcome, "pending");
  deepStrictEqual(cluster.decisions, ["", "", ""]);
  await cluster.report({ isAbortable: true }, [1]);
  deepStrictEqual(cluster.decisions, ["abort 3", "abort 3", "abort 3"]);
});

Deno.test("Decisions.cancel() reports that a write ran if it finishes first (A4)", async () => {
  const cluster = await Cluster.start();
  const outcome = await cluster.write();
  const canceled = cluster.at(1).node.decisions.cancel(LONG);
  await cluster.report({ state: "finished" });
  deepStrictEqual([(await canceled).outcome, outcome], ["finished", ["[]"]]);
});

Deno.test("Reads at every level go on during an abortable write, through any node (A4)", async () => {
  const cluster = await Cluster.start();
  await cluster.write();
  await cluster.report({ isAbortable: true });
  const levels = ["none", "weak", "linearizable", "strong"] as const;
  const reads = [1, 2].map((id) => levels.map((level) => cluster.read(id, level)));
  await cluster.pass(200);
  deepStrictEqual(reads.map((each) => each.flat()), [
    ["node 1 at 2", "node 1 at 2", "node 1 at 2", "node 1 at 2"],
    ["node 2 at 2", "node 1 at 2", "node 1 at 2", "node 1 at 2"],
  ]);
});

Deno.test("A linearizable read waits for a long write that another node may have committed (A4)", async () => {
  const cluster = await Cluster.start();
  await cluster.write({ on: [1] });
  const read = cluster.read(1, "linearizable");
  await cluster.pass(1_000);
  deepStrictEqual([read, cluster.at(2).node.status.appliedIndex], [[], LONG]);
  await cluster.report({ state: "finished" }, [1]);
  match(read.join(), /^node 1 at [34]$/);
});

Deno.test("A read that already waits on a follower is forwarded when apply stalls there (A4)", async () => {
  for (const level of ["linearizable", "strong"] as const) {
    const cluster = await Cluster.start();
    cluster.at(2).machine.hold();
    const written = outcomeOf(cluster.at(1).node.writes.write(writePayload(), 0));
    await cluster.pass(TICK_MS);
    const read = cluster.read(2, level);
    await cluster.pass(TICK_MS);
    deepStrictEqual([written, read], [["[]"], []]);
    await cluster.pass(500);
    match(read.join(), /^node 1 at [3-5]$/);
  }
});

Deno.test("Node.stop() rolls back a long write, even one that a snapshot waits for (A4)", async () => {
  const cluster = await Cluster.start();
  const outcome = await cluster.write();
  const { node, machine } = cluster.at(1);
  const snapshot = Promise.allSettled([node.compaction.snapshotOnRequest(undefined)]);
  await settle();
  let isStopped = false;
  const stopped = node.stop().then(() => void (isStopped = true));
  await cluster.pass(200);
  deepStrictEqual([isStopped, machine.longWrite, machine.applied.index], [true, undefined, 2]);
  deepStrictEqual(outcome, ["outcome_unknown"]);
  await Promise.all([stopped, snapshot]);
});

Deno.test("The leader stamps an entry with the apply version of the cluster's feature level (F3)", async () => {
  const cluster = await Cluster.start();
  const { node, machine } = cluster.at(1);
  for (const featureLevel of [8, 8, 9]) {
    machine.applied = { ...machine.applied, featureLevel };
    const outcome = outcomeOf(node.writes.write(writePayload(), 0));
    await cluster.pass(200);
    deepStrictEqual(outcome, ["[]"]);
  }
  const versions = cluster.at(2).log.entries.map(({ payload }) => payload[OFFSET.applyVersion]);
  deepStrictEqual(versions.slice(1), [8, 8, 9]);
});
