/**
 * Large uploads and results on three nodes that the kernel kills if they take more than 512 MiB.
 *
 *   deno run -A tests/features/limits/memory_load.ts [--minutes 10] [--disk]
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { createClient } from "@libsql/client/ws";
import { readCampaignOptions } from "../../support/campaign_options.ts";
import { type Member, mustExecute, TestCluster, values } from "../../support/cluster.ts";
import { inMemoryGroup } from "../../support/memory_group.ts";
import { sleep } from "../../support/process.ts";

const MB = 1_000_000;
const MEMORY_BYTES = 512 * 2 ** 20;

/** Rows replace each other, so that the database stays below this many uploads. */
const ROW_COUNT = 12;
const INSERT = "REPLACE INTO t VALUES(?, ?)";

/** What a node may say instead of doing the work. A long read may meet the limit of the WAL. */
const REFUSAL =
  /\b(413|503)\b|OVERLOADED|TOO_LARGE|RESULT_LOST|Too many requests|Not enough memory|held up the write-ahead log/;

const made = new Map<string, string>();
function textOf(unit: string, count: number): string {
  return made.getOrInsertComputed(`${count} ${unit}`, () => unit.repeat(count));
}

async function post(url: string, body: string): Promise<void> {
  const headers = { "content-type": url.endsWith("/load") ? "text/plain" : "application/json" };
  const response = await fetch(url, { method: "POST", body, headers });
  const text = await response.text();
  const errorAt = text.indexOf('"error"');
  ok(response.ok && errorAt < 0, `${response.status} ${text.substr(Math.max(errorAt, 0), 500)}`);
}

const integer = (value: number) => `{"type":"integer","value":"${value}"}`;
const pipeline = (...stmts: string[]) =>
  `{"requests":[${stmts.map((stmt) => `{"type":"execute","stmt":${stmt}}`)},{"type":"close"}]}`;
const blobInsert = (id: number, bytes: number) =>
  `{"sql":"${INSERT}","args":[${integer(id)},{"type":"blob","base64":"${
    textOf("QUJD", bytes / 3)
  }"}]}`;
const blobs = (bytes: number) =>
  `SELECT zeroblob(100000) FROM generate_series(1, ${bytes / 100_000})`;

async function overSocket(url: string, sql: string, args: unknown[]): Promise<void> {
  const client = createClient({ url: url.replace("http", "ws") });
  try {
    await client.execute({ sql, args: args as string[] });
  } finally {
    client.close();
  }
}

type Job = (url: string, id: number, bytes: number) => Promise<void>;

export const UPLOADS = {
  blob: (url, id, bytes) => post(`${url}/v2/pipeline`, pipeline(blobInsert(id, bytes))),
  transaction: (url, id, bytes) =>
    post(
      `${url}/v2/pipeline`,
      pipeline('{"sql":"BEGIN IMMEDIATE"}', blobInsert(id, bytes), '{"sql":"COMMIT"}'),
    ),
  socket: (url, id, bytes) => overSocket(url, INSERT, [id, new Uint8Array(bytes)]),
  text: (url, id, bytes) =>
    post(`${url}/db/execute`, `[["${INSERT}",${id},"${textOf("x", bytes)}"]]`),
  "text beyond Latin-1": (url, id, bytes) =>
    post(`${url}/db/request`, `[["${INSERT}",${id},"数${textOf("x", bytes)}"]]`),
  "array of bytes": (url, id, bytes) =>
    post(`${url}/db/execute`, `[["${INSERT}",${id},[${textOf("123,", bytes / 4)}0]]]`),
  statements: (url, id, bytes) =>
    post(
      `${url}/db/execute?transaction`,
      `[${textOf(`["${INSERT}",0,"${"x".repeat(160)}"],`, bytes / 200)}["${INSERT}",${id},1]]`,
    ),
  script: (url, id, bytes) =>
    post(`${url}/db/load`, `REPLACE INTO t VALUES(${id}, '${textOf("x", bytes)}');`),
} satisfies Record<string, Job>;

export const RESULTS = {
  streamed: (url, _, bytes) => post(`${url}/db/query`, `["${blobs(bytes)}"]`),
  pipeline: (url, _, bytes) =>
    post(`${url}/v2/pipeline`, pipeline(`{"sql":"${blobs(bytes / 3)}"}`)),
  "socket result": (url, _, bytes) => overSocket(url, blobs(bytes / 3), []),
  sort: (url, _, bytes) =>
    post(
      `${url}/db/query`,
      `["SELECT count(*) FROM (${
        blobs(bytes).replace("(100000)", "(100000) || value")
      } ORDER BY 1 LIMIT -1 OFFSET 1)"]`,
    ),
  stored: (url, id) => post(`${url}/db/query`, `["SELECT a FROM t WHERE id = ${id}"]`),
} satisfies Record<string, Job>;

export class SmallCluster implements AsyncDisposable {
  readonly cluster: TestCluster;
  readonly counts = new Map<string, { done: number; refused: number }>();
  readonly #stack: AsyncDisposableStack;
  #count = 0;

  constructor(cluster: TestCluster, stack: AsyncDisposableStack) {
    [this.cluster, this.#stack] = [cluster, stack];
  }

  static async start(flags: readonly string[] = []): Promise<SmallCluster> {
    await using stack = new AsyncDisposableStack();
    const groups = stack.use(new DisposableStack());
    // An in-memory database counts toward the limit only on tmpfs.
    const ramFolder = Deno.makeTempDirSync({ dir: "/dev/shm" });
    stack.defer(() => Deno.remove(ramFolder, { recursive: true }));
    const under = () => inMemoryGroup(MEMORY_BYTES, groups);
    // Three nodes and their clients keep a small machine busy.
    const all = ["--raft-heartbeat-timeout=5s", ...flags];
    const cluster = stack.use(await TestCluster.start(3, { flags: all, ramFolder, under }));
    await mustExecute(await cluster.leader(), ["CREATE TABLE t(id INTEGER PRIMARY KEY, a)"]);
    return new SmallCluster(cluster, stack.move());
  }

  /** Runs one job, which must succeed or be refused. @returns whether it has succeeded. */
  async run(name: string, { node }: Member, bytes: number): Promise<boolean> {
    const job: Job = { ...UPLOADS, ...RESULTS }[name as keyof typeof UPLOADS];
    const counts = this.counts.getOrInsert(name, { done: 0, refused: 0 });
    try {
      await job(node.url, this.#count++ % ROW_COUNT + 1, bytes);
      counts.done += 1;
      return true;
    } catch (error) {
      await sleep(200);
      this.assertAlive();
      if (!REFUSAL.test(`${Object(error).code} ${error}`)) throw new Error(name, { cause: error });
      counts.refused += 1;
      return false;
    }
  }

  /** Clients of all nodes choose among all jobs and sizes. */
  async runMixed(durationMs: number): Promise<void> {
    const names = Object.keys({ ...UPLOADS, ...RESULTS });
    const untilMs = performance.now() + durationMs;
    const client = async (_: unknown, number: number) => {
      const member = this.cluster.members[number % 3] as Member;
      for (let round = number; performance.now() < untilMs; round++) {
        const bytes = [2.4, 24, 2.4, 9, 0.6][(round + number) % 5] as number * MB;
        await this.run(names[round % names.length] as string, member, bytes);
      }
    };
    await Promise.all(Array.from({ length: 12 }, client));
  }

  assertAlive(): void {
    deepStrictEqual(
      this.cluster.members.flatMap(({ name, node }) => node.ended() ? [name] : []),
      [],
    );
  }

  async assertEqual(): Promise<void> {
    const sql = "SELECT id, length(a) FROM t";
    const all = await Promise.all(this.cluster.members.map((each) => values(each, sql, "strong")));
    strictEqual(new Set(all).size, 1, all.join());
    this.assertAlive();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync();
  }
}

if (import.meta.main) {
  const options = readCampaignOptions(Deno.args, { amounts: ["minutes"], switches: ["disk"] });
  await using small = await SmallCluster.start(options.disk ? ["--on-disk"] : []);
  await small.runMixed((options.minutes ?? 10) * 60_000);
  await small.assertEqual();
  const lines = [...small.counts].map(([name, each]) => `${name}: ${JSON.stringify(each)}\n`);
  await Deno.stdout.write(new TextEncoder().encode(lines.join("")));
}
