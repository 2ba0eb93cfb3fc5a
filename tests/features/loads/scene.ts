/**
 * What the tests of loads (S6) share. Each load is a numbered version of one database, in which every
 * row has that number, so a mixture of two versions shows.
 */
import { deepStrictEqual, doesNotMatch, ok, strictEqual } from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import { Connection } from "../../../src/sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import type { LoadStage } from "../../../src/node/requests/load/load_progress.ts";
import {
  eventually,
  get,
  type Member,
  ramDirectoryOf,
  type TestCluster,
  untilFacts,
  values,
} from "../../support/cluster.ts";
import { handOverTo, replicaFacts } from "../../support/diverging.ts";
import { sleep } from "../../support/process.ts";

/** SQL of more than this is loaded as a file. */
const BODY_BYTES_MAX = 65_536;
const SMALL_BODIES = `--http-max-body=${BODY_BYTES_MAX}`;

/** The flags of each storage mode. */
export const MODES = {
  "in memory": [SMALL_BODIES],
  "on disk": [SMALL_BODIES, "--on-disk"],
} as const;

export const MISSED = "did not receive the file of a load";

/** Each of the two tables has this many rows of 2 kB, so a version has 4 MB. */
const ROWS = 1_000;
const SETTLED_MS_MAX = 60_000;
const CATCH_ATTEMPTS_MAX = 20;

let lastVersion = 0;

export interface Version {
  readonly number: number;
  readonly content: Uint8Array<ArrayBuffer>;
}

/** What a client was told. Status 0 means that its connection broke. */
export interface Outcome {
  readonly status: number;
  readonly text: string;
  readonly isAcknowledged: boolean;
}

function tableSql(name: string, version: number): string {
  return `DROP TABLE IF EXISTS ${name}; CREATE TABLE ${name}(version, filler);
    WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT ${ROWS})
    INSERT INTO ${name} SELECT ${version}, randomblob(2000) FROM c;\n`;
}

/** The next version as a database file. It also has an empty table `w` for other writes. */
export function newFile(): Version {
  const number = ++lastVersion;
  using folder = new TemporaryFolder();
  const path = folder.file("db");
  using connection = Connection.open(testLibrary(), { path, mode: "create" });
  connection.exec(`PRAGMA synchronous=OFF; ${tableSql("a", number)} ${tableSql("b", number)}
    CREATE TABLE w(id INTEGER PRIMARY KEY)`);
  return { number, content: Deno.readFileSync(path) };
}

/** The next version as SQL that is an ordinary write. */
export function newWrite(): Version {
  const number = ++lastVersion;
  return {
    number,
    content: new TextEncoder().encode(tableSql("a", number) + tableSql("b", number)),
  };
}

/** The next version as SQL that is too large for one entry. It counts to `steps` between the tables. */
export function newScript(steps = 500_000): Version {
  const number = ++lastVersion;
  const pause = `WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT ${steps})
    UPDATE a SET filler = (SELECT count(*) FROM c) WHERE rowid = 1;\n`;
  const padding = `-- ${"x".repeat(96)}\n`.repeat(BODY_BYTES_MAX / 50);
  const sql = tableSql("a", number) + pause + padding + tableSql("b", number);
  return { number, content: new TextEncoder().encode(sql) };
}

export async function load(
  { node }: Member,
  body: BodyInit,
  { path = "/db/load", headers = {} }: {
    readonly path?: string;
    readonly headers?: Readonly<Record<string, string>>;
  } = {},
): Promise<Outcome> {
  try {
    const response = await fetch(node.url + path, { method: "POST", headers, body });
    const { status } = response;
    const text = await response.text();
    return { status, text, isAcknowledged: status === 200 && !text.includes('"error"') };
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    return { status: 0, text: error.message, isAcknowledged: false };
  }
}

/** Loads a version, which must succeed. @returns its number. */
export async function mustLoad(member: Member, version = newFile()): Promise<number> {
  const { isAcknowledged, text } = await load(member, version.content);
  ok(isAcknowledged, text);
  return version.number;
}

/** A body that stops halfway until `resume` resolves. */
export function halting({ content }: Version, resume: Promise<void>): ReadableStream<Uint8Array> {
  return ReadableStream.from((async function* (): AsyncGenerator<Uint8Array> {
    yield content.subarray(0, content.length / 2);
    await resume;
    yield content.subarray(content.length / 2);
  })());
}

export async function stageOf(member: Member): Promise<string | undefined> {
  return /"stage":"(\w+)"/.exec(await get(member, "/status?key=store.load"))?.[1];
}

export function untilStage(member: Member, stage: LoadStage): Promise<void> {
  return eventually(async () => await stageOf(member) === stage, `${member.name} to be ${stage}`);
}

/**
 * Sends loads to `client` until `member` is seen at `stage`, which may be brief, and then runs `act`.
 * `before` is the version that the interrupted load was to replace.
 */
export async function interrupt(
  { client, member, stage }: {
    readonly client: Member;
    readonly member: Member;
    readonly stage: LoadStage;
  },
  act: () => Promise<unknown>,
): Promise<{ readonly before: number; readonly after: number; readonly outcome: Outcome }> {
  for (let attempt = 0; attempt < CATCH_ATTEMPTS_MAX; attempt++) {
    const before = await versionOn(client);
    const version = stage === "running" ? newScript() : newFile();
    const acted = Promise.withResolvers<void>();
    const body = stage === "receiving" ? halting(version, acted.promise) : version.content;
    let isAnswered = false;
    const answered = load(client, body).finally(() => isAnswered = true);
    let isCaught = false;
    while (!isCaught && !isAnswered) isCaught = await stageOf(member) === stage;
    if (isCaught) await act();
    acted.resolve();
    const outcome = await answered;
    if (isCaught) return { before, after: version.number, outcome };
    ok(outcome.isAcknowledged, outcome.text);
  }
  throw new Error(`${member.name} was never seen ${stage}`);
}

export const VERSION_SQL = `SELECT version, count(*) FROM
  (SELECT version FROM a UNION ALL SELECT version FROM b) GROUP BY version`;

/** Fails unless the result of `VERSION_SQL` shows one complete version. */
export function parseVersion(result: string): number {
  const [, version] = new RegExp(`^\\[\\[(\\d+),${2 * ROWS}\\]\\]$`).exec(result) ?? [];
  ok(version !== undefined, `not one complete version: ${result}`);
  return Number(version);
}

export async function versionOn(member: Member, level = "linearizable"): Promise<number> {
  return parseVersion(await values(member, VERSION_SQL, level));
}

/** The uploads, staged files and surplus generations in a member's data directory. */
export function leftovers({ dataDirectory }: Member): string[] {
  const list = (folder: string): string[] =>
    existsSync(`${dataDirectory}/${folder}`)
      ? readdirSync(`${dataDirectory}/${folder}`).map((name) => `${folder}/${name}`)
      : [];
  return [
    ...list("state/loads"),
    ...list("state/incoming").filter((name) => !name.endsWith("/recorded")),
    ...list("state").filter((name) => /\/\d+$/.test(name)).slice(1),
  ];
}

/**
 * Waits until no load is in progress and no file of one is left, and checks that each member's own
 * database has the same complete version. @returns that version.
 */
export async function settledVersion(members: readonly Member[]): Promise<number> {
  const unsettled = async (member: Member): Promise<readonly string[]> => {
    strictEqual(member.node.ended(), undefined, member.node.log());
    const read = await values(member, "SELECT 1");
    const { state } = await replicaFacts(member);
    const facts = [await stageOf(member), ...leftovers(member)];
    if (read !== "[[1]]") facts.push(read);
    if (state !== "ok") facts.push(String(state));
    return facts.filter((fact) => fact !== undefined).map((fact) => `${member.name}: ${fact}`);
  };
  const look = async (): Promise<readonly string[]> =>
    (await Promise.all(members.map(unsettled))).flat();
  await untilFacts(look, (facts) => facts.length === 0, SETTLED_MS_MAX);
  // A read through the leader shows whether a member has still to find out that it is behind.
  const newest = await Promise.all(members.map((member) => versionOn(member)));
  const own = (): Promise<string[]> =>
    Promise.all(members.map((member) => values(member, VERSION_SQL, "none")));
  const isCurrent = (results: string[]): boolean =>
    results.every((result) => result.startsWith("[[") && parseVersion(result) === newest[0]);
  await untilFacts(own, isCurrent, SETTLED_MS_MAX);
  strictEqual(new Set(newest).size, 1, `versions ${newest}`);
  return newest[0] ?? NaN;
}

/** Checks what an interrupted load has left against what its client was told. */
export async function assertOldOrNew(
  { members }: TestCluster,
  { before, after, outcome }: Awaited<ReturnType<typeof interrupt>>,
): Promise<void> {
  const version = await settledVersion(members);
  const isUnknown = outcome.status === 0 ||
    /either the old or the new|may still/.test(outcome.text);
  const allowed = outcome.isAcknowledged ? [after] : isUnknown ? [before, after] : [before];
  ok(allowed.includes(version), `version ${version}, not ${allowed}, after: ${outcome.text}`);
}

/** Has a new leader compare the digests of all replicas (V1), which cover the system tables too. */
export async function assertEqualReplicas(cluster: TestCluster): Promise<void> {
  const leader = await cluster.leader();
  const [heir] = cluster.others(leader);
  ok(heir !== undefined);
  const index = Number(await get(leader, "/status?key=store.raft.applied_index"));
  await handOverTo(leader, heir);
  const { alarms, diverged } = await untilFacts(
    () => replicaFacts(heir),
    (facts) =>
      Number(facts.compared_index) > index && facts.compared_members === cluster.members.length,
    SETTLED_MS_MAX,
  );
  deepStrictEqual({ alarms, diverged }, { alarms: 0, diverged: [] });
  for (const { node } of cluster.members) doesNotMatch(node.log(), /Replicas differ|differs from/);
}

/** The members of a cluster of three, by their current roles. */
export async function roles(
  cluster: TestCluster,
): Promise<{ readonly leader: Member; readonly follower: Member; readonly other: Member }> {
  const leader = await cluster.leader();
  const [follower, other] = cluster.others(leader);
  ok(follower !== undefined && other !== undefined);
  return { leader, follower, other };
}

/** Deletes what a stopped member has in memory, as a power cut does. */
export function clearMemory(member: Member): void {
  const folder = ramDirectoryOf(member);
  for (const name of readdirSync(folder)) Deno.removeSync(`${folder}/${name}`, { recursive: true });
}

/** Runs `work` while a member's process is suspended. */
export async function whilePaused<Result>(
  { node }: Member,
  work: () => Promise<Result>,
): Promise<Result> {
  Deno.kill(node.pid, "SIGSTOP");
  // The signal takes effect asynchronously.
  await sleep(50);
  try {
    return await work();
  } finally {
    if (node.ended() === undefined) Deno.kill(node.pid, "SIGCONT");
  }
}
