/**
 * The crash-loop breaker (A4b) on real processes under a supervisor. A write that crashes every
 * node that runs it is aborted on all replicas, and an acknowledged write is never aborted
 * automatically. Prints the number of restarts and the seconds until service resumes.
 */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import {
  execute,
  get,
  type Member,
  mustExecute,
  TestCluster,
  untilFacts,
  values,
} from "../../support/cluster.ts";
import { sleep } from "../../support/process.ts";
import { Supervisor } from "../../support/supervisor.ts";
import { compileExtension } from "../../support/test_extension.ts";

const RECOVERY_MS_MAX = 240_000;
const WRITERS = 4;
const WRITES_MAX = 20_000;
const ALL_ROWS = "SELECT a FROM t ORDER BY rowid";
const ABORTED = /Aborted a write that hung or crashed nodes index=\d+ statement=.*die\(/;
const UNDECIDED = /Cannot abort a write that crashes nodes.*--abort-entry=(\d+)/;

/** A cluster with the function `die(way)` and a table `t`. */
class Scene implements AsyncDisposable {
  readonly #folder: TemporaryFolder;
  readonly cluster: TestCluster;
  readonly leader: Member;

  constructor(folder: TemporaryFolder, cluster: TestCluster, leader: Member) {
    this.#folder = folder;
    this.cluster = cluster;
    this.leader = leader;
  }

  static async start(size: number, flags: readonly string[] = []): Promise<Scene> {
    const folder = new TemporaryFolder();
    const extension = ["--extensions-path", compileExtension(folder.path, "!")];
    const cluster = await TestCluster.start(size, { flags: [...extension, ...flags] });
    const leader = await cluster.leader();
    await until(
      () => execute(leader, ["CREATE TABLE IF NOT EXISTS t(a)", "SELECT die('')"]),
      (answer) => !answer.includes("error"),
    );
    return new Scene(folder, cluster, leader);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster[Symbol.asyncDispose]();
    this.#folder[Symbol.dispose]();
  }
}

/** Returns the response body, or an empty string if the node is down or dies meanwhile. */
async function orNothing(answer: Promise<string>): Promise<string> {
  try {
    return await answer;
  } catch (error) {
    if (error instanceof TypeError) return "";
    throw error;
  }
}

function until(ask: () => Promise<string>, isSo: (answer: string) => boolean): Promise<string> {
  return untilFacts(() => orNothing(ask()), isSo, RECOVERY_MS_MAX);
}

function untilLogged(logs: () => string, pattern: RegExp): Promise<string> {
  return until(() => Promise.resolve(logs()), (log) => pattern.test(log));
}

function isAcknowledged(answer: string): boolean {
  return answer.includes('"last_insert_id"') && !answer.includes("error");
}

/** Waits until every member accepts a write and all have the same rows. @returns the rows. */
async function untilEqual(members: readonly Member[]): Promise<string[]> {
  for (const member of members) {
    await until(() => execute(member, ["INSERT INTO t VALUES('probe')"]), isAcknowledged);
  }
  const rows = await untilFacts(
    () => Promise.all(members.map((member) => orNothing(values(member, ALL_ROWS, "none")))),
    (all) => all.every((each) => each.startsWith("[[") && each === all[0]),
    RECOVERY_MS_MAX,
  );
  for (const member of members) {
    doesNotMatch(await get(member, "/status"), /"state":\s*"(quarantined|undecided)"/);
  }
  return JSON.parse(rows[0] ?? "").flat().filter((row: string) => row !== "probe");
}

/** Clients that write through all members until `stop` is called. */
function startWriters(members: readonly Member[]): {
  readonly acknowledged: readonly string[];
  readonly stop: () => Promise<unknown>;
} {
  const acknowledged: string[] = [];
  let isStopped = false;
  const write = async (_: unknown, writer: number): Promise<void> => {
    for (let count = 0; count < WRITES_MAX && !isStopped; count++) {
      const row = `${writer}-${count}`;
      const member = members[(writer + count) % members.length] as Member;
      const answer = await orNothing(execute(member, [["INSERT INTO t VALUES(?)", row]]));
      if (isAcknowledged(answer)) acknowledged.push(row);
      await sleep(100);
    }
  };
  const writers = Promise.all(Array.from({ length: WRITERS }, write));
  return { acknowledged, stop: () => (isStopped = true, writers) };
}

function poison(way: string): string[] {
  return ["INSERT INTO t VALUES('poison')", `INSERT INTO t VALUES(die('${way}'))`];
}

const WAYS = [
  { way: "assertion", flags: ["--on-disk"], losesMemory: false },
  { way: "segfault", flags: [], losesMemory: true },
  // What the OOM killer does.
  { way: "kill", flags: [], losesMemory: false },
];

for (
  const { way, flags, losesMemory, size } of [1, 3].flatMap((size) =>
    WAYS.map((each) => ({ ...each, size }))
  )
) {
  Deno.test(`a write that stops nodes by '${way}' is aborted on a cluster of ${size}`, async () => {
    await using scene = await Scene.start(size, flags);
    const { members } = scene.cluster;
    await using supervisor = new Supervisor(members, { losesMemory });
    const writers = startWriters(members);
    const countAbove = (count: number): Promise<number> =>
      untilFacts(
        () => Promise.resolve(writers.acknowledged.length),
        (now) => now > count,
        RECOVERY_MS_MAX,
      );
    let seconds: number;
    try {
      await countAbove(20);
      const startedMs = performance.now();
      ok(!isAcknowledged(await orNothing(execute(scene.leader, poison(way)))));
      await untilLogged(() => members.map((member) => supervisor.log(member)).join(""), ABORTED);
      await countAbove(writers.acknowledged.length);
      seconds = (performance.now() - startedMs) / 1000;
      await countAbove(writers.acknowledged.length + 20);
    } finally {
      await writers.stop();
    }
    const rows = await untilEqual(members);
    const stored = new Set(rows);
    deepStrictEqual(writers.acknowledged.filter((row) => !stored.has(row)), []);
    strictEqual(stored.size, rows.length);
    ok(!stored.has("poison"));
    const restarts = [...supervisor.restarts.values()];
    ok(restarts.every((count) => count <= 3), `restarts: ${restarts}`);
    const figures = `${way} on ${size}: restarts ${restarts}, ${seconds.toFixed(1)} s\n`;
    await Deno.stdout.write(new TextEncoder().encode(figures));
  });
}

Deno.test("a write that crashes nodes only once it is long is aborted, and no later node runs it", async () => {
  await using scene = await Scene.start(3);
  const { cluster, leader } = scene;
  const [away, other] = cluster.others(leader) as [Member, Member];
  await away.node.stop("SIGKILL");
  {
    await using supervisor = new Supervisor([leader, other]);
    const large = "INSERT INTO t VALUES(zeroblob(40000000))";
    await orNothing(execute(leader, [large, ...poison("segfault")]));
    await untilLogged(() => supervisor.log(leader), ABORTED);
    deepStrictEqual(await untilEqual([leader, other]), []);
    for (const { dataDirectory } of [leader, other]) {
      const list = (): Promise<string[]> =>
        Array.fromAsync(Deno.readDir(`${dataDirectory}/state`), ({ name }) => name);
      await untilFacts(list, (names) => !names.includes("poison"), RECOVERY_MS_MAX);
    }
  }
  await cluster.restart(away);
  await cluster.add("n4");
  deepStrictEqual(await untilEqual(cluster.members), []);
});

Deno.test("an acknowledged write that crashes two of three nodes is kept, even while its leader is down", async () => {
  await using scene = await Scene.start(3);
  const { cluster, leader } = scene;
  const followers = cluster.others(leader);
  for (const follower of followers) {
    await follower.node.stop("SIGTERM");
    follower.environment = { FRAGILE: "1" };
    await cluster.restart(follower);
  }
  const answer = await execute(leader, [
    "INSERT INTO t VALUES('kept')",
    "SELECT die('if fragile')",
  ]);
  ok(isAcknowledged(answer), answer);
  await leader.node.stop("SIGKILL");
  await using supervisor = new Supervisor(followers);
  const logs = (): string => followers.map((follower) => supervisor.log(follower)).join("");
  await untilLogged(logs, UNDECIDED);
  await cluster.restart(leader);
  deepStrictEqual(await untilEqual(cluster.members), ["kept"]);
  doesNotMatch(logs(), ABORTED);
});

Deno.test("an acknowledged write that crashes its replay is aborted only by --abort-entry", async () => {
  await using scene = await Scene.start(1);
  const { leader: member } = scene;
  await mustExecute(member, ["INSERT INTO t VALUES('kept')", "SELECT die('if fragile')"]);
  await mustExecute(member, ["INSERT INTO t VALUES('later')"]);
  await using supervisor = new Supervisor([member], { losesMemory: true });
  const replay = async (environment: Member["environment"]): Promise<void> => {
    member.environment = environment;
    await member.node.stop("SIGKILL");
  };
  await replay({ FRAGILE: "1" });
  const log = await untilLogged(() => supervisor.log(member), UNDECIDED);
  doesNotMatch(log, ABORTED);
  match(log, /statement=.*if fragile/);
  supervisor.flags = [`--abort-entry=${UNDECIDED.exec(log)?.[1]}`];
  deepStrictEqual(await untilEqual([member]), ["later"]);
});

Deno.test("an acknowledged write that crashes its replay runs again once the cause is gone", async () => {
  await using scene = await Scene.start(1);
  const { leader: member } = scene;
  await mustExecute(member, ["INSERT INTO t VALUES('kept')", "SELECT die('if fragile')"]);
  await using supervisor = new Supervisor([member], { losesMemory: true });
  member.environment = { FRAGILE: "1" };
  await member.node.stop("SIGKILL");
  await untilLogged(() => supervisor.log(member), UNDECIDED);
  member.environment = {};
  deepStrictEqual(await untilEqual([member]), ["kept"]);
});

Deno.test("an I/O error is not blamed on the write that encounters it", async () => {
  await using scene = await Scene.start(1);
  const { leader: member } = scene;
  await using supervisor = new Supervisor([member]);
  await orNothing(execute(member, poison("ioerr")));
  const restarts = (): Promise<number> =>
    Promise.resolve(supervisor.restarts.get(member.name) ?? 0);
  await untilFacts(restarts, (count) => count > 4, RECOVERY_MS_MAX);
  doesNotMatch(supervisor.log(member), /crashed/);
});
