/**
 * Makes one replica diverge by writing to its live database file from another process, which
 * production never does, and waits until the cluster has detected and repaired it.
 */
import { Connection } from "../../src/sqlite/connection.ts";
import { testLibrary } from "../../src/sqlite/testing/fixtures.ts";
import {
  eventually,
  execute,
  get,
  type Member,
  ramDirectoryOf,
  type TestCluster,
  values,
} from "./cluster.ts";
import { CLIENT_PAUSE_MS, sleep } from "./process.ts";

/** Consistency checks run every 20 s and wait 15 s for reports. */
const HEALED_MS_MAX = 60_000;
const LOOK_MS = 50;

/** The log messages for entering and leaving quarantine. */
export const QUARANTINED = "serves no reads until it is re-seeded";
export const RENEWED = "This node's database was re-seeded";

/** The course of a re-seed. Times are milliseconds since the divergence. */
export interface Renewal {
  /** When the node first reported quarantine; undefined if that was too brief to observe. */
  readonly foundMs: number | undefined;
  readonly healedMs: number;
  /** The distinct responses to local reads (level none) in the meantime. */
  readonly answers: ReadonlySet<string>;
  /** The responses at the other levels, which go through the leader. */
  readonly leaderAnswers: ReadonlySet<string>;
}

/** A member's live database file. */
export async function liveFile(member: Member): Promise<string> {
  const isOnDisk = member.flags.includes("--on-disk");
  const folder = isOnDisk ? `${member.dataDirectory}/state` : ramDirectoryOf(member);
  const files = await filesNamed(folder, "db.sqlite");
  const newest = files.sort((left, right) => left.bornMs - right.bornMs).at(-1);
  if (newest === undefined) throw new Error(`liveFile: none in ${folder}`);
  return newest.path;
}

interface Found {
  readonly path: string;
  readonly bornMs: number;
}

async function filesNamed(folder: string, name: string): Promise<Found[]> {
  const found: Found[] = [];
  for await (const entry of Deno.readDir(folder)) {
    const path = `${folder}/${entry.name}`;
    if (entry.isDirectory) found.push(...await filesNamed(path, name));
    else if (entry.name === name) {
      found.push({ path, bornMs: (await Deno.stat(path)).birthtime?.getTime() ?? 0 });
    }
  }
  return found;
}

/** Runs SQL directly on a member's live file, bypassing the Raft log. */
export async function meddle(member: Member, sql: string): Promise<void> {
  const path = await liveFile(member);
  using connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
  connection.exec("PRAGMA busy_timeout = 5000");
  connection.exec(sql);
}

/** Overwrites a table's pages in a member's live file, as a disk might. No writes may be active. */
export async function damagePages(member: Member, table: string): Promise<void> {
  using pages = await leafPages(member, table);
  for (const { offset, sizeBytes } of pages.places) {
    pages.file.seekSync(offset, Deno.SeekMode.Start);
    pages.file.writeSync(new Uint8Array(sizeBytes).fill(0xff));
  }
}

/** `torn`: SQLite detects the corruption on read. `silent`: only a text value changes. */
export type PageDamage =
  | { readonly kind: "torn" }
  | { readonly kind: "silent"; readonly from: string; readonly to: string };

/** Corrupts the table page that holds `text` in a member's live file. No writes may be active. */
export async function damagePage(
  member: Member,
  { table, text, damage }: {
    readonly table: string;
    readonly text: string;
    readonly damage: PageDamage;
  },
): Promise<void> {
  using pages = await leafPages(member, table);
  const { file } = pages;
  for (const { offset, sizeBytes } of pages.places) {
    const bytes = new Uint8Array(sizeBytes);
    file.seekSync(offset, Deno.SeekMode.Start);
    file.readSync(bytes);
    // One character per byte, so that offsets match.
    const content = String.fromCharCode(...bytes);
    if (!content.includes(text)) continue;
    const { from, to } = damage.kind === "silent" ? damage : { from: text, to: "" };
    const at = content.indexOf(from, content.indexOf(text));
    if (damage.kind === "torn") bytes.fill(0xff);
    else for (let place = 0; place < to.length; place++) bytes[at + place] = to.charCodeAt(place);
    file.seekSync(offset, Deno.SeekMode.Start);
    file.writeSync(bytes);
    return;
  }
  throw new Error(`damagePage: no page of ${table} holds ${text}`);
}

interface LeafPages extends Disposable {
  readonly file: Deno.FsFile;
  readonly places: readonly { readonly offset: number; readonly sizeBytes: number }[];
}

/** The leaf pages of a table, after a checkpoint has emptied the -wal file. */
async function leafPages(member: Member, table: string): Promise<LeafPages> {
  const path = await liveFile(member);
  const connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
  connection.exec("PRAGMA busy_timeout = 5000; PRAGMA wal_checkpoint(TRUNCATE)");
  const leaves = "SELECT pageno, pgsize FROM dbstat WHERE name = ? AND pagetype = 'leaf'";
  const places = connection.query(leaves, table).map(([number, size]) => {
    return { offset: (Number(number) - 1) * Number(size), sizeBytes: Number(size) };
  });
  if (places.length === 0) throw new Error(`leafPages: ${table} has no pages`);
  const file = await Deno.open(path, { read: true, write: true });
  const dispose = (): void => {
    file.close();
    connection[Symbol.dispose]();
  };
  return { file, places, [Symbol.dispose]: dispose };
}

/** A member's replica consistency status. */
export async function replicaFacts(member: Member): Promise<Readonly<Record<string, unknown>>> {
  return JSON.parse(await get(member, "/status?key=cluster.replicas"));
}

/** Transfers leadership to `heir`. A new leader runs a consistency check immediately. */
export async function handOverTo(leader: Member, heir: Member): Promise<void> {
  // A transfer is abandoned if the target stalls for a second, as it may on a busy machine.
  await eventually(() => tryHandOver(leader, heir), `${heir.name} to lead`);
}

export async function tryHandOver({ node }: Member, heir: Member): Promise<boolean> {
  const response = await fetch(`${node.url}/leader?wait`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ id: heir.name }),
  });
  await response.body?.cancel();
  return response.ok;
}

/**
 * Waits until a member has been re-seeded, running `sql` on its local data meanwhile. `logged` is
 * the length of earlier log output to skip.
 */
export async function untilRenewed(
  member: Member,
  sql: string,
  logged = 0,
): Promise<Renewal> {
  const startedMs = performance.now();
  const answers = new Set<string>();
  const leaderAnswers = new Set<string>();
  let foundMs: number | undefined;
  for (;;) {
    const ms = Math.round(performance.now() - startedMs);
    const isQuarantined = (await replicaFacts(member)).state === "quarantined";
    if (isQuarantined) foundMs ??= ms;
    const answer = await values(member, sql, "none");
    if (isQuarantined) {
      // If it was re-seeded during the query, the response may come from the new state.
      if ((await replicaFacts(member)).state === "quarantined") answers.add(answer);
      for (const level of ["weak", "linearizable", "strong"]) {
        leaderAnswers.add(await values(member, sql, level));
      }
    }
    if (!isQuarantined && member.node.log().includes(RENEWED, logged)) {
      return { foundMs, healedMs: ms, answers, leaderAnswers };
    }
    if (ms > HEALED_MS_MAX) {
      throw new Error(`not re-seeded: ${JSON.stringify(await replicaFacts(member))}`);
    }
    await sleep(LOOK_MS);
  }
}

/** Waits for a member's process to exit by itself. @throws {Error} on timeout. */
export async function endOf({ node }: Member): Promise<Deno.CommandStatus> {
  const startedMs = performance.now();
  for (;;) {
    const status = node.ended();
    if (status !== undefined) return status;
    if (performance.now() - startedMs > HEALED_MS_MAX) throw new Error(`not ended: ${node.log()}`);
    await sleep(LOOK_MS);
  }
}

let lastId = 0;

/**
 * Writes through a member until the returned function is called, which yields the ids of the
 * acknowledged rows.
 */
export function writeOn(member: Member): () => Promise<readonly number[]> {
  let isOver = false;
  const written = (async () => {
    const ids: number[] = [];
    while (!isOver) {
      const id = ++lastId;
      const answer = await execute(member, [["INSERT INTO w VALUES(?)", id]]);
      // Other writes have an unknown outcome, for example during a leadership transfer.
      if (answer.includes('"rows_affected":1')) ids.push(id);
      await sleep(CLIENT_PAUSE_MS);
    }
    return ids;
  })();
  return () => {
    isOver = true;
    return written;
  };
}

/** Waits until all members have the same writes, including those that were `acknowledged`. */
export async function untilWritten(
  cluster: TestCluster,
  acknowledged: readonly number[],
): Promise<void> {
  const among = `id IN (SELECT value FROM json_each('${JSON.stringify(acknowledged)}'))`;
  await eventually(async () => {
    const [answer, ...others] = await everywhere(cluster, `SELECT count(*), sum(${among}) FROM w`);
    return others.length === 0 && answer?.endsWith(`,${acknowledged.length}]]`) === true;
  }, `all to have ${acknowledged.length} rows, and the same`);
}

/** The distinct results of `sql` on each member's local data. */
export async function everywhere(cluster: TestCluster, sql: string): Promise<ReadonlySet<string>> {
  const answers = cluster.members.map((member) => values(member, sql, "none"));
  return new Set(await Promise.all(answers));
}
