import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { logIndex, nodeId } from "../../base/names/ids.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import { InFlightMap } from "../../base/collections/in_flight_map.ts";
import { HealingError } from "../../base/names/named_database.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import type { QueryRequest, TextBody } from "../../command/request.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { encodeConfiguration, votersOnly } from "../../raft/membership/configuration.ts";
import { NO_NODE } from "../../raft/types.ts";
import { resultOfWrite } from "./forwarding/forwarded_writes.ts";
import { RequestRouter } from "./request_router.ts";
import type { OpenedNode } from "./opened_node.ts";
import { Forwarding } from "./forwarding/forwarding.ts";
import { FORWARD_RETRY_MS } from "./forwarding/leader_call.ts";
import { ReplicaHealth } from "../member/health/replica_health.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT, LEADER_WAIT_MS_MAX } from "../limits.ts";
import { Node } from "../member/node.ts";
import type { QueryOutcome, QueryPort } from "../ports/queries.ts";
import { asNodeParts } from "../testing/exposed_node.ts";
import type { WriteOutcome } from "../loop/write/proposals.ts";
import {
  makeTestNode,
  MemoryLog,
  MemoryStateMachine,
  NO_NAMED,
  QUIET_PEERS,
  settle,
  writePayload,
} from "../testing/fakes.ts";
import { StalledReads } from "../member/read/stalled_reads.ts";
import { AppliedWaiters } from "../member/read/applied_waiters.ts";

/** A database on a real node, or on a fake one that is not quarantined. */
function databaseOn(
  node: object,
  others: { readonly stateMachine?: object; readonly [name: string]: unknown },
): RequestRouter {
  const parts = node instanceof Node ? node : asNodeParts(
    Object.assign(node, {
      assertReadable: () => {},
      clock: Object(node).clock ?? new FakeClock(),
    }),
  );
  const stateMachine = Object.assign(others.stateMachine ?? {}, { named: NO_NAMED });
  return new RequestRouter(() => ({ ...parts, ...others, stateMachine }) as unknown as OpenedNode);
}

/** Records the calls to a leader and its state machine. */
class Leader {
  readonly asked: string[] = [];
  readonly database: RequestRouter;
  #reads = 0;

  constructor({ hasLease }: { readonly hasLease: boolean }) {
    const node = {
      isLeader: true,
      automaticLevel: "weak",
      mayReadWeakly: () => hasLease,
      confirmWeakly: () => {
        this.asked.push("confirm");
        return Promise.resolve();
      },
    };
    const stateMachine = {
      readers: {
        query: (): Promise<QueryOutcome> => {
          this.asked.push("read");
          this.#reads += 1;
          return Promise.resolve({
            kind: "answer",
            results: `[${this.#reads}]`,
            index: logIndex(7),
          });
        },
      },
    } as unknown as QueryPort;
    this.database = databaseOn(node, { stateMachine });
  }
}

/** The parts of a follower that every read uses. Its apply is not stalled. */
function follower(): object {
  const known = { clock: new FakeClock(), leaderId: NO_NODE };
  return { isLeader: false, isBehind: false, stalled: new StalledReads(), ...known };
}

const WEAK: QueryRequest = {
  id: 1,
  body: { kind: "sql", text: "SELECT 1" },
  transaction: false,
  format: 0,
  timeoutMs: 0,
  level: "weak",
  freshnessMs: 0,
  freshnessStrict: false,
  linearizableTimeoutMs: 1000,
};

for (const way of ["query", "request"] as const) {
  Deno.test(`RequestRouter.${way}() confirms a weak read unless the leader has a lease (E4)`, async () => {
    for (const level of ["default", "weak", "auto"] as const) {
      for (const hasLease of [true, false]) {
        const leader = new Leader({ hasLease });
        const { results } = await leader.database[way]({ ...WEAK, level });
        strictEqual(results, "[1]");
        deepStrictEqual(leader.asked, hasLease ? ["read"] : ["confirm", "read"]);
      }
    }
  });
}

function forwardWrite(database: RequestRouter, payload: Uint8Array<ArrayBuffer>) {
  const work = { kind: "executes", writes: [{ format: 0, sizeBytes: payload.length }] } as const;
  const options = { from: nodeId(2), signal: new AbortController().signal };
  return database.executeForwarded(work, payload, options).then(resultOfWrite);
}

Deno.test("RequestRouter.query() runs a linearizable read at once on a single node, but not when a learner may be ahead", async () => {
  for (const learners of [[], [nodeId(2)]]) {
    const log = new MemoryLog();
    const machine = new MemoryStateMachine(log);
    const configuration = encodeConfiguration({ ...votersOnly([nodeId(1)]), learners });
    machine.applied = { ...machine.applied, configuration };
    const stateMachine = machine.port;
    const peers = QUIET_PEERS;
    const node = makeTestNode({ log, stateMachine, clock: new FakeClock(), peers });
    node.start();
    node.loop.campaign();
    await settle();
    machine.hold();
    const written = node.writes.write(writePayload(), 0);
    await settle();
    strictEqual(node.loop.raft.state.log.commit, 3);
    const read: number[] = [];
    stateMachine.readers.query = () => {
      read.push(node.status.appliedIndex);
      return Promise.resolve({ kind: "answer", results: "[]", index: node.status.appliedIndex });
    };
    const database = databaseOn(node, { stateMachine });
    const answered = database.query({ ...WEAK, level: "linearizable" });
    await settle();
    machine.release();
    await Promise.all([written, answered]);
    deepStrictEqual(read, [learners.length === 0 ? 2 : 3]);
  }
});

Deno.test("RequestRouter.cancel() ends a read that waits for an index that may never be reached", async () => {
  const waits = new AppliedWaiters(() => {});
  const node = { isLeader: true, untilApplied: waits.until.bind(waits) };
  const stateMachine = { readers: { cancelQuery: () => {} } } as unknown as QueryPort;
  const database = databaseOn(node, { stateMachine });
  const read = database.query({ ...WEAK, minIndex: { index: 99, timeoutMs: 1e9 } });
  database.cancel(WEAK.id);
  await rejects(read, { code: "canceled" });
});

Deno.test("RequestRouter.query() on a follower waits for a leader only once, at every level", async () => {
  const refusal = new OperatingError("not_leader", "leader not found");
  const waitsMs: number[] = [];
  const node = {
    ...follower(),
    confirmWeakly: () => Promise.reject(refusal),
    leaderWaiters: {
      untilKnown: (timeoutMs: number) => {
        waitsMs.push(timeoutMs);
        return Promise.resolve(NO_NODE);
      },
    },
  };
  // Forwarding has already waited.
  const forwarding = { barrier: () => Promise.reject(refusal) } as unknown as Forwarding;
  const database = databaseOn(node, { stateMachine: {} as QueryPort, forwarding });
  for (const level of ["weak", "strong"] as const) {
    await rejects(database.query({ ...WEAK, level }), { code: "not_leader" });
  }
  deepStrictEqual(waitsMs, [LEADER_WAIT_MS_MAX]);
});

Deno.test("RequestRouter.query() retries a large request after a leader change, unless its body was transferred", async () => {
  const refusal = new OperatingError("not_leader", "leader not found");
  const refusals: string[] = [];
  const node = {
    ...follower(),
    confirmWeakly: () => refusals.pop() === "before" ? Promise.reject(refusal) : Promise.resolve(),
    leaderWaiters: { untilKnown: () => Promise.resolve(2) },
  };
  const stateMachine = {
    readers: {
      query: ({ body: { text } }: { body: TextBody }): Promise<QueryOutcome> => {
        ok(typeof text !== "string");
        const { length } = structuredClone(text, { transfer: [text.buffer] });
        if (refusals.pop() === "behind") return Promise.reject(refusal);
        return Promise.resolve({ kind: "answer", results: `[${length}]`, index: logIndex(7) });
      },
    },
  } as unknown as QueryPort;
  const database = databaseOn(node, { stateMachine, forwarding: {} as Forwarding });
  const read = async (): Promise<unknown> => {
    const body = { kind: "sql", text: new Uint8Array(100_000) } as const;
    return (await database.query({ ...WEAK, body })).results;
  };
  refusals.push("before");
  strictEqual(await read(), "[100000]");
  refusals.push("behind", "");
  await rejects(read(), { code: "not_leader" });
});

Deno.test("RequestRouter.execute() retries a queued write with its deduplication id during a long time without a leader (X1)", async () => {
  const clock = new FakeClock();
  const attempts: unknown[] = [];
  const waitsMs: number[] = [];
  let present: number | undefined = 1;
  const write = (payload: Uint8Array): Promise<WriteOutcome> => {
    const command = decodeCommand(payload);
    if (command.kind === "execute") attempts.push(command.retry);
    if (attempts.length !== 1) return Promise.resolve({ results: "[]", raftIndex: logIndex(9) });
    present = undefined;
    return Promise.reject(new OperatingError("outcome_unknown", "leadership lost"));
  };
  const untilKnown = (timeoutMs: number): Promise<number> => {
    waitsMs.push(timeoutMs);
    return Promise.resolve(1);
  };
  const node = {
    ...{ id: 1, clock, isLeader: true, assertWritable: () => {}, write },
    configuration: votersOnly([1, 2, 3].map(nodeId)),
    commitIndex: 1,
    leaderWaiters: {
      get present() {
        return present;
      },
      untilKnown,
      untilOther: (_: number, timeoutMs: number) => clock.sleep(timeoutMs),
    },
  };
  const forwarding = new Forwarding({
    ...{ ...asNodeParts(node), clock, bootNonce: new Uint8Array(8) },
    reads: { local: undefined, onForwarding: () => {} },
    calls: {
      forward: () => Promise.reject(new Error("no other leader")),
      silentMs: () => 0,
      write: () => undefined,
    },
  });
  const database = databaseOn(node, { stateMachine: {} as QueryPort, forwarding });
  const { body } = WEAK;
  const options = { transaction: false, format: 0, timeoutMs: 0, isAcknowledged: true };
  const answer = database.execute({ body, ...options });
  await settle();
  clock.advance(FORWARD_RETRY_MS);
  strictEqual((await answer).raftIndex, 9);
  strictEqual(attempts.length, 2);
  deepStrictEqual(attempts[0], attempts[1]);
  deepStrictEqual(waitsMs, [FORWARD_TIMEOUT_MS_DEFAULT - FORWARD_RETRY_MS]);
});

Deno.test("RequestRouter.executeForwarded() rejects a command that this build cannot decode, which would stop every node (F1)", async () => {
  const proposed: Uint8Array[] = [];
  const node = {
    assertWritable: () => undefined,
    write: (payload: Uint8Array) => {
      proposed.push(payload);
      return Promise.resolve({ results: "[1]", raftIndex: logIndex(9) });
    },
  };
  const database = databaseOn(node, { stateMachine: {} as unknown as QueryPort });
  const known = new Uint8Array(writePayload());
  const newer = new Uint8Array(known);
  newer[0] = 255;
  await rejects(forwardWrite(database, newer), { code: "bad_request" });
  deepStrictEqual(await forwardWrite(database, known), { results: "[1]", raftIndex: 9 });
  deepStrictEqual(proposed, [known]);
});

Deno.test("RequestRouter.executeForwarded() rejects commands that only the leader itself may propose", async () => {
  const node = {
    assertWritable: () => undefined,
    write: () => Promise.reject(new Error("proposed")),
  };
  const database = databaseOn(node, { stateMachine: {} as unknown as QueryPort });
  const commands = [{ kind: "raise_level", level: 999 }, { kind: "set_time", nowMs: 0 }] as const;
  for (const command of commands) {
    const payload = new Uint8Array(encodeCommand(command));
    await rejects(forwardWrite(database, payload), { code: "bad_request" });
  }
});

Deno.test("RequestRouter.executeForwarded() accepts a forwarded strong-read barrier while the disk is full (A3, A5)", async () => {
  const full = new OperatingError("disk_full", "Cannot accept write: the disk is full");
  const node = {
    isLeader: true,
    assertWritable: () => {
      throw full;
    },
    write: () => Promise.resolve({ results: "", raftIndex: logIndex(9) }),
  };
  const database = databaseOn(node, { stateMachine: {} as unknown as QueryPort });
  const barrier = new Uint8Array(encodeCommand({ kind: "barrier" }));
  strictEqual((await forwardWrite(database, barrier)).raftIndex, 9);
  await rejects(forwardWrite(database, new Uint8Array(writePayload())), full);
});

Deno.test("RequestRouter.executeForwarded() runs a forwarded read concurrently with a local one", async () => {
  const queries = new InFlightMap<string>();
  const node = { isLeader: true, assertFresh: () => undefined };
  const stateMachine = {
    readers: {
      query: ({ id, body }: QueryRequest): Promise<QueryOutcome> => {
        // The reader pool does the same.
        queries.set(id, String((body as TextBody).text));
        return Promise.resolve({ kind: "answer", results: "[]", index: logIndex(7) });
      },
    },
  } as unknown as QueryPort;
  const database = databaseOn(node, { stateMachine });
  const { body: _, ...request } = { ...WEAK, level: "none" } as const;
  const { signal } = new AbortController();
  const work = { kind: "query", bodyKind: "sql", request } as const;
  await database.query({ ...WEAK, level: "none" });
  await database.executeForwarded(work, new TextEncoder().encode("SELECT 2"), {
    from: nodeId(2),
    signal,
  });
  await database.executeForwarded(work, new TextEncoder().encode("SELECT 3"), {
    from: nodeId(2),
    signal,
  });
  deepStrictEqual(queries.items(), ["SELECT 1", "SELECT 2", "SELECT 3"]);
});

/** A quarantined node, whose database must not serve reads. */
function quarantined(options: { readonly isLeader: boolean }): RequestRouter {
  const log = new MemoryLog();
  const health = new ReplicaHealth({ cleanIndex: 0, quarantine: { index: 1, verdictIndex: 1 } });
  const { port } = new MemoryStateMachine(log);
  const node = makeTestNode({ log, stateMachine: port, clock: new FakeClock(), health });
  Object.defineProperties(node.status, {
    isLeader: { value: options.isLeader },
    leaderId: { value: 1 },
  });
  ok(!node.reads.isUnhindered, "HTTP threads may read");
  const forwarding = {
    read: ({ kind }: { readonly kind: string }) =>
      Promise.resolve({ results: `${kind} of the leader`, raftIndex: 0 }),
  } as unknown as Forwarding;
  const stateMachine = {
    readers: {
      query: (_: QueryRequest, { unified }: { readonly unified: boolean }) => {
        // The statements are classified locally, but their results are discarded.
        ok(unified, "the state was read");
        return Promise.resolve({ kind: "answer", results: "[]", index: logIndex(7) });
      },
    },
  } as unknown as QueryPort;
  const database = databaseOn(node, { stateMachine, forwarding });
  return database;
}

for (const level of ["none", "weak", "linearizable", "strong", "auto"] as const) {
  Deno.test(`Database in quarantine serves no read of level ${level} locally (V2)`, async () => {
    const follower = quarantined({ isLeader: false });
    const leader = quarantined({ isLeader: true });
    for (const way of ["query", "request"] as const) {
      const request = { ...WEAK, level };
      if (level === "none") {
        await rejects(follower[way](request), { code: "quarantined" });
      } else {
        strictEqual((await follower[way](request)).results, `${way} of the leader`);
      }
      await rejects(leader[way]({ ...request, leaderTimeoutMs: 0 }), { code: "not_leader" });
    }
  });
}

Deno.test("A leader repeats a read that was refused just before healing ended (V3)", async () => {
  const log = new MemoryLog();
  const [{ port: stateMachine }, clock] = [new MemoryStateMachine(log), new FakeClock()];
  const node = makeTestNode({ log, stateMachine, clock });
  node.start();
  await node.status.untilReady();
  const failures = [new HealingError("a")];
  stateMachine.readers.query = () =>
    failures.length > 0
      ? Promise.reject(failures.pop())
      : Promise.resolve({ kind: "answer", results: "[1]", index: node.status.appliedIndex });
  const response = await databaseOn(node, { stateMachine }).query({ ...WEAK, database: 1 });
  strictEqual(response.results, "[1]");
  await node.stop();
});

Deno.test("A sole voter executes a write during its fsync, answers after it, and reads wait for the commit (D1)", async () => {
  const log = new MemoryLog();
  const machine = new MemoryStateMachine(log);
  const stateMachine = machine.port;
  const node = makeTestNode({ log, stateMachine, clock: new FakeClock() });
  node.start();
  await node.status.untilReady();
  for (let count = 0; count < 10; count++) await node.writes.write(writePayload(), 0).then(settle);
  const events: string[] = [];
  stateMachine.readers.query = () => {
    events.push(`read at ${node.status.appliedIndex}`);
    return Promise.resolve({ kind: "answer", results: "[]", index: node.status.appliedIndex });
  };
  const database = databaseOn(node, { stateMachine });
  const index = node.status.appliedIndex + 1;
  log.hang();
  machine.commitsSlowly = true;
  const written = node.writes.write(writePayload(), 0).then(() => events.push("answered"));
  await settle();
  deepStrictEqual([machine.batches.at(-1), events], [`${index}-${index}`, []]);
  log.recover();
  await written;
  ok(!node.reads.isUnhindered);
  const read = database.query({ ...WEAK, level: "none" });
  await settle();
  machine.release();
  await read;
  deepStrictEqual(events, ["answered", `read at ${index}`]);
  ok(node.reads.isUnhindered);
  await node.stop();
});

Deno.test("RequestRouter.query() runs a read while it is confirmed, and again if it has seen too little", async () => {
  for (const [confirmedIndex, expected] of [[7, "early"], [8, "again"]] as const) {
    const confirmed = Promise.withResolvers<number>();
    const node = { isLeader: true, isQuiet: true, confirm: () => confirmed.promise };
    const answer = (results: string, index: number) => () =>
      Promise.resolve({ kind: "answer", results, index });
    const stateMachine = { readers: { queryShort: answer("early", 7), query: answer("again", 8) } };
    const database = databaseOn(node, { stateMachine });
    let results: unknown;
    const read = database.query({ ...WEAK, level: "linearizable" }).then((response) => {
      results = response.results;
    });
    await settle();
    strictEqual(results, undefined, "answered before the confirmation");
    confirmed.resolve(confirmedIndex);
    await read;
    strictEqual(results, expected);
  }
});

Deno.test("An operator cannot cancel a forwarded mixed request that the leader may run as a write", async () => {
  const cases = [["SELECT 1", "aborted"], ["SELECT 1; DELETE FROM t", undefined]] as const;
  for (const [text, expected] of cases) {
    const clock = new FakeClock();
    const node = { clock, isLeader: false, leaderId: 2, isBehind: true, stall: "network_stalled" };
    const read = (_work: unknown, _body: unknown, { signal }: { signal: AbortSignal }) =>
      new Promise((_, reject) =>
        signal.onabort = () => reject(new OperatingError("canceled", "The call has ended"))
      );
    const stateMachine = { readers: { cancelQuery: () => {} } };
    const database = databaseOn(node, { stateMachine, forwarding: { read } });
    let error: string | undefined;
    database.request({ ...WEAK, body: { kind: "sql", text } }).catch(({ message }) =>
      error = message
    );
    const outcome = database.activities.cancel(1, () => Promise.resolve());
    for (let second = 0; second < 3; second++) {
      await settle();
      clock.advance(1_000);
    }
    deepStrictEqual([await outcome, error], [expected, expected && "canceled by an operator"]);
  }
});
