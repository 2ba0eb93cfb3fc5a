/**
 * Records a release for data_test.ts, history_test.ts and interface_test.ts:
 *
 *   deno run -A tests/released/make_fixtures.ts CHECKOUT RELEASE
 *
 * runs the build in CHECKOUT (after `deno task sqlite` there) and writes tests/released/RELEASE/.
 * Files that exist are kept, so a new scenario can be added to an old release. Before recording a
 * release, add its new kinds of log entries to workload.ts and its new routes to
 * interface_routes.ts.
 */
import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { ChangeReceiver } from "../support/fakes/change_receiver.ts";
import { eventually, STEADY_LEADER } from "../support/cluster.ts";
import { freePort, startNode, type TestNode } from "../support/process.ts";
import { nodePaths, pack } from "./archive.ts";
import {
  type Call,
  checkFixture,
  type Fixture,
  type FixtureNode,
  nodeFlags,
  post,
  readContents,
  READY_MS_MAX,
  temporaryRoot,
} from "./fixture.ts";
import { recordInterface } from "./interface.ts";
import { listCommands, listFlags } from "./interface_commands.ts";
import { HISTORY_KINDS, makeHistory, makeNamedHistory } from "./make_history.ts";
import { NamedWorkload, readNamed } from "./named_workload.ts";
import { releaseFolder } from "./releases.ts";
import { Workload } from "./workload.ts";

/**
 * A loopback address that other servers do not use, so that a test can occupy the stored addresses.
 */
const RAFT_HOST = "127.68.0.1";

interface Scenario {
  readonly name: string;
  /** For each node, whether it runs with --on-disk. */
  readonly onDisk: readonly boolean[];
  readonly end: "SIGTERM" | "SIGKILL" | "power cut" | "crash loop";
  readonly hasDatabases?: true;
}

const SCENARIOS: readonly Scenario[] = [
  { name: "memory_crash_loop", onDisk: [false], end: "crash loop" },
  { name: "disk_crash_loop", onDisk: [true], end: "crash loop" },
  { name: "disk_power_cut", onDisk: [true], end: "power cut" },
  { name: "memory_stopped", onDisk: [false], end: "SIGTERM" },
  { name: "memory_killed", onDisk: [false], end: "SIGKILL" },
  { name: "disk_stopped", onDisk: [true], end: "SIGTERM" },
  { name: "disk_killed", onDisk: [true], end: "SIGKILL" },
  { name: "cluster_killed", onDisk: [false, true, false], end: "SIGKILL" },
  { name: "databases_memory_killed", onDisk: [false], end: "SIGKILL", hasDatabases: true },
  { name: "databases_disk_stopped", onDisk: [true], end: "SIGTERM", hasDatabases: true },
  { name: "databases_cluster", onDisk: [true, false, false], end: "SIGKILL", hasDatabases: true },
];

/**
 * Aborted inside FTS5 while a WAL checkpoint is due: release 25382b2 exits, also at every restart.
 */
const CRASHING_WRITE: Call = {
  path: "/db/execute?db_timeout=100ms",
  body: [
    "INSERT INTO b VALUES(zeroblob(15000000))",
    "INSERT INTO f VALUES(replace(hex(zeroblob(2000000)), '00', 'a '))",
  ],
};

/** The files of a fixture. */
type Files = Record<string, Uint8Array | string>;

/** Running nodes that have taken a snapshot, and whose CDC endpoint, if any, has failed since. */
interface Prepared {
  readonly root: string;
  readonly members: readonly FixtureNode[];
  readonly nodes: readonly TestNode[];
  /** The node that gets the writes. In a cluster it is a follower, so they are forwarded. */
  readonly target: TestNode;
  readonly workload: Workload;
  readonly named: NamedWorkload | undefined;
  readonly deliveredIndex: number;
  /** Starts a member and waits until it is ready. */
  readonly start: (member: FixtureNode) => Promise<TestNode>;
}

async function prepare(
  stack: AsyncDisposableStack,
  scenario: Scenario,
  program: string,
): Promise<Prepared> {
  const root = temporaryRoot(stack);
  // With CDC on, `CRASHING_WRITE` does not crash the node.
  const receiver = scenario.end === "crash loop" ? undefined : stack.use(new ChangeReceiver());
  const members: FixtureNode[] = scenario.onDisk.map((onDisk, at) => (
    { id: `n${at + 1}`, onDisk, raftAddress: `${RAFT_HOST}:${freePort()}` }
  ));
  const retention = receiver !== undefined && await hasFlag(program, "--changes-retention")
    ? ["--changes-retention", "1h"]
    : [];
  const history = `${root}/history`;
  const features = [...retention, ...scenario.hasDatabases ? ["--history", history] : []];
  const start = async (member: FixtureNode): Promise<TestNode> => {
    const join = member === members[0] ? [] : ["--join", members[0]?.raftAddress ?? ""];
    return stack.use(
      await startNode({
        nodeId: member.id,
        dataDirectory: nodePaths(root, member.id).dataDirectory,
        at: { httpAddress: `127.0.0.1:${freePort()}`, raftAddress: member.raftAddress },
        flags: [...nodeFlags(root, member, receiver), ...STEADY_LEADER, ...features, ...join],
        readyMsMax: READY_MS_MAX,
        program,
      }),
    );
  };
  const nodes: TestNode[] = [];
  for (const member of members) nodes.push(await start(member));
  const target = nodes.at(-1);
  ok(target !== undefined);
  const workload = new Workload(target, program);
  const named = scenario.hasDatabases && new NamedWorkload(target, { history, program });
  await named?.writeBeforeSnapshot();
  await workload.writeBeforeSnapshot();
  const deliveredIndex = receiver === undefined ? 0 : workload.lastIndex;
  if (receiver !== undefined) {
    const isDelivered = (): boolean => receiver.entries.at(-1)?.index === deliveredIndex;
    await eventually(() => Promise.resolve(isDelivered()), "CDC delivery");
    receiver.status = 503;
  }
  for (const node of nodes) await takeSnapshot(node, workload.lastIndex);
  return { root, members, nodes, target, workload, named, deliveredIndex, start };
}

async function makeFixture(scenario: Scenario, program: string): Promise<Files> {
  await using stack = new AsyncDisposableStack();
  const prepared = await prepare(stack, scenario, program);
  if (scenario.end === "crash loop") return await makeCrashLoop(scenario.name, prepared);
  const { root, members, nodes, target, workload, named } = prepared;
  const dropUnsynced = scenario.end === "power cut" ? markSyncedWal(target) : undefined;
  // A load syncs a new database, which would leave a power cut nothing to drop.
  if (dropUnsynced === undefined) await workload.loadFile();
  for (const node of nodes) {
    await post(node, { path: "/db/query?level=strong", body: ["SELECT 1"] });
  }
  // The second member misses the tail, and has to get it from a log that the release wrote.
  await nodes[1]?.stop("SIGKILL");
  await named?.writeTail();
  await workload.writeTail();
  const recorded = await record(prepared);
  for (const node of nodes) {
    const { success } = await node.stop(scenario.end === "SIGTERM" ? "SIGTERM" : "SIGKILL");
    strictEqual(success, scenario.end === "SIGTERM", node.log());
  }
  dropUnsynced?.();
  const archive = pack(root, members.map(({ id }) => id));
  const pendingChanges = await checkFixture(archive, recorded, { ramLost: [], program });
  strictEqual(pendingChanges.at(-1)?.index, workload.lastIndex);
  return fixtureFiles(scenario.name, archive, { ...recorded, pendingChanges });
}

/** Returns no files for a release that survives `CRASHING_WRITE`. */
async function makeCrashLoop(name: string, prepared: Prepared): Promise<Files> {
  const { root, members: [member], target, workload, start } = prepared;
  ok(member !== undefined);
  await workload.accepted(["CREATE TABLE b(x)", "CREATE VIRTUAL TABLE f USING fts5(x)"]);
  // The write is never acknowledged: it may be applied or not, but not in part.
  const isAtomic = "SELECT (SELECT count(*) FROM b) = (SELECT count(*) FROM f) AS is_atomic";
  const recorded = await record(prepared, [isAtomic]);
  try {
    await post(target, CRASHING_WRITE);
    if (
      (await post(target, { path: "/db/query?level=strong", body: ["SELECT 1"] })).status === 200
    ) {
      await Deno.stderr.write(
        new TextEncoder().encode(`Skipped ${name}: the node does not crash\n`),
      );
      return {};
    }
  } catch (error) {
    // The connection closes when the node exits.
    if (!(error instanceof TypeError)) throw error;
  }
  await eventually(() => Promise.resolve(target.ended() !== undefined), "the node to exit");
  strictEqual(target.ended()?.code, 74, target.log());
  await rejects(start(member), /status 74/);
  return fixtureFiles(name, pack(root, [member.id]), { ...recorded, pendingChanges: [] });
}

async function record(
  { members, target, workload, named, deliveredIndex }: Prepared,
  extraQueries: readonly string[] = [],
): Promise<Omit<Fixture, "pendingChanges">> {
  const { keyedWrites, lastIndex: acknowledgedIndex } = workload;
  const contents = await workload.contents(extraQueries);
  const databases = named && { databases: await readNamed(target) };
  return { nodes: members, contents, ...databases, keyedWrites, deliveredIndex, acknowledgedIndex };
}

/**
 * Call after a snapshot of an --on-disk node, the last time that its WAL is synced. The returned
 * function cuts the WAL back to that point, as a power cut can, so that the log has to be replayed.
 */
function markSyncedWal(node: TestNode): () => void {
  const path = `${node.dataDirectory}/state/1/db.sqlite-wal`;
  const synced = Deno.readFileSync(path);
  return () => {
    const wal = Deno.readFileSync(path);
    ok(wal.length > synced.length, "The WAL has not grown since the snapshot");
    deepStrictEqual(wal.subarray(0, synced.length), synced, "The WAL was restarted meanwhile");
    Deno.truncateSync(path, synced.length);
  };
}

async function takeSnapshot(node: TestNode, index: number): Promise<void> {
  await readContents(node, ["SELECT 1"], index);
  const reply = await post(node, { path: "/snapshot", body: undefined });
  strictEqual(reply.status, 200, reply.body);
}

async function hasFlag(program: string, name: string): Promise<boolean> {
  return (await listFlags(dirname(program), "serve")).some((flag) => flag.startsWith(`${name} `));
}

function fixtureFiles(name: string, archive: Uint8Array, fixture: object): Files {
  return { [`${name}.tar.gz`]: archive, [`${name}.json`]: JSON.stringify(fixture, null, 2) };
}

async function main([checkout, release, ...rest]: readonly string[]): Promise<void> {
  if (checkout === undefined || release === undefined || rest.length > 0) {
    throw new Error("Usage: make_fixtures.ts CHECKOUT RELEASE");
  }
  ok(/^\w[\w.-]*$/.test(release), `Release name ${release} is not usable as a folder name`);
  const folder = releaseFolder(release);
  const project = Deno.realPathSync(checkout);
  const files: Files = {};
  if (!existsSync(`${folder}/interface.json`)) {
    files["interface.json"] = JSON.stringify(await recordInterface(project), null, 2);
  }
  const hasDatabases = (await listCommands(project)).includes("db create");
  for (const scenario of SCENARIOS) {
    if (scenario.hasDatabases && !hasDatabases) continue;
    if (existsSync(`${folder}/${scenario.name}.json`)) continue;
    Object.assign(files, await makeFixture(scenario, `${project}/main.ts`));
  }
  for (const kind of await hasFlag(`${project}/main.ts`, "--history") ? HISTORY_KINDS : []) {
    if (existsSync(`${folder}/history/${kind}.json`)) continue;
    const { archive, fixture } = await makeHistory(project, kind);
    Object.assign(files, fixtureFiles(`history/${kind}`, archive, fixture));
  }
  if (hasDatabases && !existsSync(`${folder}/history/databases.json`)) {
    const { archive, fixture, backup, backupOfAll } = await makeNamedHistory(project);
    Object.assign(files, fixtureFiles("history/databases", archive, fixture));
    files["history/databases_backup.tar.gz"] = backup;
    if (backupOfAll !== undefined) files["history/databases_all.tar.gz"] = backupOfAll;
  }
  for (const [name, content] of Object.entries(files)) {
    const bytes = typeof content === "string" ? new TextEncoder().encode(content) : content;
    Deno.mkdirSync(dirname(`${folder}/${name}`), { recursive: true });
    Deno.writeFileSync(`${folder}/${name}`, bytes);
  }
  const format = await new Deno.Command(Deno.execPath(), { args: ["fmt", folder] }).output();
  ok(format.success, new TextDecoder().decode(format.stderr));
}

if (import.meta.main) await main(Deno.args);
