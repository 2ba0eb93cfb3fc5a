/**
 * Scripts for coincidences that few seeds reach, each under the name of the planted bug that it finds.
 * `deno run -A rare_cases.ts NAME` runs one.
 */
import { deepStrictEqual, match, ok, throws } from "node:assert/strict";
import { rmSync } from "node:fs";
import { Caller } from "../../../src/api/hrana/stream/caller.ts";
import { attemptAt } from "../../../src/command/request.ts";
import type { OpenDatabases } from "./databases/open_databases.ts";
import { Tenants } from "./databases/tenants.ts";
import type { ModelDatabase } from "./model_database.ts";
import { encodeModelCommand } from "./model_state.ts";
import { pipelineOf, replyOf } from "./repeats.ts";
import { runScenario, type Scenario } from "./scenario.ts";
import type { SimProcess } from "./sim_process.ts";
import { bodyOf } from "./transactions.ts";

type Request = Parameters<Scenario["send"]>[1];

const SQLITE = { isSqlite: true, ramShare: 1, lostCallMs: 3_000 };
const DATABASES = { ...SQLITE, hasDatabases: true };

const write = (id: number): Request => (_, node) =>
  node.writes.write(encodeModelCommand({ key: 0, id, weight: "light", fails: false }, 100), 0);

const execute = (sql: string): Request => ({ database }) =>
  database.execute({ body: bodyOf([sql]), transaction: false, format: 0, timeoutMs: 0 });

const load = (id: number): Request => ({ loads }) =>
  loads.load({
    ...{ kind: "file", expectedBytes: 0, format: 0, timeoutMs: 0 },
    content: ReadableStream.from([new TextEncoder().encode(String(id))]),
    signal: new AbortController().signal,
  });

/** Creates a database. @returns its id, and a maker of requests to it. */
function createDatabase(scenario: Scenario) {
  const [tenants, [leader]] = [new Tenants(scenario.world), scenario.roles];
  scenario.complete(leader, () => tenants.request(leader, "create", 0));
  const id = parseInt(scenario.world.reference.listAt()[0] ?? "");
  const request = (process: SimProcess, kind: "write" | "file"): Request => async () => {
    const error = await tenants.request(process, kind, id);
    if (error !== undefined) throw error;
  };
  return { id, request };
}

function takeLock(scenario: Scenario, leader: SimProcess, database = 0) {
  const ticket = leader.node?.writes.locks.of(database).lock.acquire(() => {});
  ok(ticket);
  scenario.complete(leader, () => ticket.granted);
  return ticket;
}

function assertConverges(scenario: Scenario): void {
  scenario.pass(20_000);
  const { commitMax } = scenario.world.judge.history;
  const indexes = scenario.roles.map(({ node }) => node?.status.appliedIndex);
  ok(indexes.every((index) => index === commitMax), `${indexes} of ${commitMax} are applied`);
}

export const RARE_CASES: Readonly<Record<string, () => Promise<void>>> = {
  batches_joined_without_replacing: () =>
    runScenario({ voters: 5 }, (scenario) => {
      const [leader, follower] = scenario.roles;
      follower.machine.sickness = "log_stalled";
      // The first write is being synced, the second waits, and the third waits and is replaced.
      for (const id of [1, 2]) scenario.complete(leader, write(id));
      scenario.isolate(leader, follower);
      scenario.send(leader, write(3));
      scenario.pass(3_000);
      scenario.world.network.healAll();
      scenario.pass(1_000);
      follower.machine.sickness = undefined;
      assertConverges(scenario);
    }),

  data_is_as_old_as_its_log: () =>
    runScenario({}, (scenario) => {
      const [leader, follower] = scenario.roles;
      follower.machine.sickness = "log_stalled";
      scenario.complete(leader, write(1));
      scenario.pass(1_500);
      const freshness = { freshnessMs: 1_000, freshnessStrict: true };
      throws(() => follower.node?.reads.assertFresh(freshness), /stale read/);
    }),

  /** A follower applies in one batch what it has missed, and `VACUUM` interrupts that. */
  sql_prefix_of_a_batch_lost: () =>
    runScenario(SQLITE, (scenario) => {
      const [leader, follower] = scenario.roles;
      scenario.switchOff(follower);
      for (const sql of ["CREATE TABLE t(x)", "VACUUM"]) scenario.complete(leader, execute(sql));
      scenario.switchOn(follower);
      assertConverges(scenario);
    }),

  answers_forgotten_too_early: () =>
    runScenario(SQLITE, (scenario) => {
      const [, follower] = scenario.roles;
      scenario.complete(follower, execute("CREATE TABLE t(x)"));
      const unanswered = scenario.send(follower, execute("INSERT INTO t VALUES(1)"));
      scenario.isolate(follower);
      scenario.pass(50);
      scenario.world.network.healAll();
      scenario.complete(follower, execute("INSERT INTO t VALUES(2)"));
      scenario.pass(5_000);
      match(unanswered(), /^done$/);
    }),

  /** A deposed leader, whose stream has expired, logs a ROLLBACK after its successor has continued. */
  commit_after_its_rollback: () =>
    runScenario({ ...SQLITE, lostCallMs: 100 }, (scenario) => {
      const [deposed] = scenario.roles;
      let baton: string | undefined;
      const send = (...statements: string[]): Request => async ({ pipelines }, { writes }) => {
        const attempt = attemptAt(writes.timeMs, statements.join(), true);
        const caller = new Caller({ credentials: undefined, mayWrite: true, attempt });
        const reply = replyOf(await pipelines.run(pipelineOf(baton, statements), caller));
        if (reply.code !== undefined) throw reply;
        baton = reply.baton;
      };
      scenario.complete(deposed, execute("CREATE TABLE t(x)"));
      scenario.complete(deposed, send("BEGIN CONCURRENT", "INSERT INTO t VALUES(1)"));
      const expired = baton;
      scenario.isolate(deposed);
      scenario.pass(3_000);
      const [successor] = scenario.roles;
      scenario.complete(successor, send("SELECT 1"));
      const continued = baton;
      scenario.world.network.healAll();
      scenario.pass(200);
      baton = expired;
      scenario.complete(deposed, send("ROLLBACK"));
      baton = continued;
      const committed = scenario.send(successor, send("COMMIT"));
      scenario.pass(1_000);
      match(committed(), /Cannot continue the transaction: it was idle/);
    }),

  load_outwaits_its_majority: () =>
    runScenario({ loadMs: 1 }, (scenario) => {
      const [leader, holder, other] = scenario.roles;
      scenario.world.missingLoads.add(other.machine.id);
      const ticket = takeLock(scenario, leader);
      const loaded = scenario.send(leader, load(1));
      scenario.pass(1_000);
      scenario.complete(leader, (_, node) =>
        node.writes.changeMembers({
          ...{ form: "joint", transition: "auto", context: new Uint8Array(0) },
          changes: [{ type: "remove", nodeId: holder.machine.id }],
        }));
      leader.enter(ticket.release);
      scenario.pass(1_000);
      match(loaded(), /a majority must store the file/);
    }),

  /** The lease rests on the candidate's promise alone, and both followers take the leader for dead. */
  candidate_ignores_its_promise: () =>
    runScenario({}, (scenario) => {
      const [leader, candidate, voter] = scenario.roles;
      scenario.isolate(voter);
      scenario.pass(700);
      scenario.world.network.healAll();
      scenario.isolate(leader);
      for (const each of [candidate, voter]) each.enter(({ loop }) => loop.raft.forgetLeader());
      candidate.enter(({ loop }) => loop.raft.campaign());
      scenario.pass(500);
      ok(candidate.node?.status.isLeader, "the candidate is not elected after its promise");
    }),

  /** Each follower waits for a file that the other has staged. */
  staged_file_not_offered: () =>
    runScenario({ loadMs: 1 }, (scenario) => {
      const [{ world }, [leader, ...followers]] = [scenario, scenario.roles];
      world.isHealingSlow = true;
      for (const [at, { machine }] of followers.entries()) {
        world.missingLoads.add(machine.id);
        scenario.complete(leader, load(at + 1), 5_000);
        world.missingLoads.clear();
      }
      scenario.pass(1_000);
      scenario.switchOff(leader);
      world.isHealingSlow = false;
      scenario.pass(20_000);
      assertConverges(scenario);
    }),

  /** Only the follower that has missed a load has the newest log, and it cannot apply a change of the members. */
  only_a_leader_reseeds: () =>
    runScenario({ loadMs: 1 }, (scenario) => {
      const [{ world }, [leader, holder, other]] = [scenario, scenario.roles];
      world.isHealingSlow = true;
      world.missingLoads.add(other.machine.id);
      scenario.complete(leader, load(1), 5_000);
      scenario.complete(leader, (_, node) =>
        node.writes.changeMembers({
          ...{ form: "joint", transition: "auto", context: new Uint8Array(0) },
          changes: [{ type: "add_learner", nodeId: world.addMachine(undefined).id }],
        }), 5_000);
      scenario.pass(2_000);
      scenario.switchOff(holder);
      scenario.complete(leader, write(2));
      scenario.switchOff(leader);
      world.isHealingSlow = false;
      scenario.switchOn(holder);
      scenario.pass(20_000);
      assertConverges(scenario);
    }),

  a_copy_is_a_witness: () =>
    runScenario({ divergenceMs: 1, segmentSizeBytes: 4096 }, (scenario) => {
      const [leader, copy] = scenario.roles;
      scenario.isolate(copy);
      // These fill a segment of the log, which can then be deleted.
      for (let id = 1; id <= 60; id++) scenario.complete(leader, write(id));
      scenario.world.hasDiverged = true;
      (leader.database as ModelDatabase).taint(1);
      scenario.complete(leader, (_, node) => node.compaction.dropApplied());
      scenario.world.network.healAll();
      scenario.pass(500);
      deepStrictEqual(copy.database?.state.taint, 1);
      scenario.complete(leader, write(0));
      scenario.pass(20_000);
    }),

  old_wal_beside_a_healed_file: () =>
    runScenario(DATABASES, (scenario) => {
      const [{ id, request }, [leader, follower]] = [createDatabase(scenario), scenario.roles];
      scenario.complete(leader, request(leader, "write"));
      scenario.complete(follower, (_, node) => node.compaction.snapshotOnRequest(0));
      scenario.complete(leader, request(leader, "write"));
      scenario.pass(100);
      const path = (follower.database as OpenDatabases).paths.get(id) as string;
      scenario.switchOff(follower);
      scenario.world.reference.damagedPaths.add(path);
      rmSync(path);
      scenario.complete(leader, request(leader, "write"));
      scenario.switchOn(follower);
      assertConverges(scenario);
      ok((follower.machine.process?.database as OpenDatabases).isIntact(id));
    }),

  /** The client's node gives up at each moment of a load. */
  upload_discarded_while_staged: () =>
    runScenario(DATABASES, (scenario) => {
      const [{ request }, [, follower]] = [createDatabase(scenario), scenario.roles];
      for (let lostCallMs = 1; lostCallMs < 20; lostCallMs++) {
        Object.assign(scenario.world.options, { lostCallMs });
        scenario.send(follower, request(follower, "file"));
        scenario.pass(1_000);
      }
    }),

  /** A handover refuses the staged load, and then fails. */
  load_staged_twice: () =>
    runScenario(DATABASES, (scenario) => {
      const [{ id, request }, [leader, follower, heir]] = [
        createDatabase(scenario),
        scenario.roles,
      ];
      takeLock(scenario, leader, id);
      const loaded = scenario.send(follower, request(follower, "file"));
      scenario.pass(200);
      scenario.isolate(heir);
      leader.enter((node) => node.loop.raft.transferLeadership(heir.machine.id));
      scenario.pass(5_000);
      match(loaded(), /nothing was loaded/);
    }),
};

export function checkRareCase(bug: string): Promise<void> {
  return (RARE_CASES[bug] as () => Promise<void>)();
}

if (import.meta.main) await checkRareCase(Deno.args[0] ?? "");
