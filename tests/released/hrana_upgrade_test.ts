/**
 * A rolling upgrade from the last release while libSQL's client uses every node, in JSON and in Protobuf.
 * Forwarded writes and relayed streams cross between the builds in both directions.
 */
import { deepStrictEqual, doesNotMatch, ok, rejects, strictEqual } from "node:assert/strict";
import {
  BatchCond,
  type Client,
  ClosedError,
  HttpServerError,
  type InStmt,
  openHttp,
  ResponseError,
  type RowsResult,
  type Stream,
} from "@libsql/hrana-client";
import { hasCommit, LAST_RELEASE, OtherBuild } from "../support/builds.ts";
import {
  eventually,
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
  values,
} from "../support/cluster.ts";
import { handOverTo } from "../support/diverging.ts";
import { CLIENT_PAUSE_MS, sleep } from "../support/process.ts";
import { Rollout } from "../support/rolling.ts";

const RELEASE = LAST_RELEASE.commit;
const ENCODINGS = ["json", "protobuf"] as const;

/** One of each type. The text looks like the JSON around it. */
const VALUES = [-(2n ** 63n), 0.1, '"}],"error":"é\\\n😀', Uint8Array.of(0, 255).buffer, null];

/** Enough for a result of several chunks. */
const CURSOR_ROWS = 3_000;
const SERIES = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${CURSOR_ROWS})
  SELECT i FROM n`;

/** The codes that a stopping node or a change of leader may cause. */
const CLUSTER_CODE =
  /^(?:SQLITE_BUSY|NOT_LEADER|NO_LEADER|NOT_READY|OUTCOME_UNKNOWN|TIMEOUT|STREAM_EXPIRED)$/;

/** Each inserts the two parts of one tag, all or nothing, and checks the results. */
const OPERATIONS: readonly ((stream: Stream, tag: string) => Promise<void>)[] = [
  async (stream, tag) => {
    const result = await stream.query(insert(tag, 1, 2));
    checkInserted(result, 2);
    const { row } = await stream.queryRow("SELECT last_insert_rowid(), changes()");
    deepStrictEqual([row?.[0], row?.[1]], [result.lastInsertRowid, 2n]);
    await checkDuplicate(stream, tag);
  },
  (stream, tag) => runBatch(stream, tag, { usesCursor: false }),
  (stream, tag) => runBatch(stream, tag, { usesCursor: true }),
  async (stream, tag) => {
    await stream.run("BEGIN IMMEDIATE");
    checkInserted(await stream.query(insert(tag, 1)), 1);
    await checkDuplicate(stream, tag);
    const usesCursor = true;
    const cursor = stream.batch(usesCursor);
    const [last] = await Promise.all([cursor.step().query(insert(tag, 2)), cursor.execute()]);
    checkInserted(last, 1, cursorRowidFactor(tag));
    await checkStored(stream, tag);
    strictEqual(await stream.getAutocommit(), false);
    await stream.run("COMMIT");
    strictEqual(
      (await stream.queryValue("SELECT last_insert_rowid()")).value,
      last?.rows[0]?.[0],
    );
  },
  async (stream, tag) => {
    await stream.run("BEGIN");
    checkInserted(await stream.query(insert(tag, 3)), 1);
    await stream.run("ROLLBACK");
    strictEqual((await stream.run(insert(tag, 1, 2))).affectedRowCount, 2);
  },
];

function insert(tag: string, ...parts: readonly number[]): InStmt {
  const rows = parts.map((part) => `(NULL, ?1, ${part}, ?2, ?3, ?4, ?5, ?6)`);
  return [`INSERT INTO h VALUES ${rows.join()} RETURNING id, a, b, c, d, e`, [tag, ...VALUES]];
}

function checkRows({ columnNames, rows }: RowsResult, count: number): void {
  deepStrictEqual(columnNames, ["id", "a", "b", "c", "d", "e"]);
  deepStrictEqual(rows.map((row) => Array.from(row).slice(1)), Array(count).fill(VALUES));
}

/** The client reads a cursor's rowid in Protobuf as uint64. The protocol says sint64, so it doubles. */
function cursorRowidFactor(tag: string): bigint {
  return tag.includes("protobuf") ? 2n : 1n;
}

function checkInserted(result: RowsResult | undefined, count: number, rowidFactor = 1n): void {
  ok(result !== undefined);
  checkRows(result, count);
  deepStrictEqual(
    [result.affectedRowCount, result.lastInsertRowid],
    [count, rowidFactor * BigInt(`${result.rows.at(-1)?.[0]}`)],
  );
}

async function checkStored(stream: Stream, tag: string): Promise<void> {
  checkRows(await stream.query(["SELECT id, a, b, c, d, e FROM h WHERE tag = ?", [tag]]), 2);
}

function checkDuplicate(stream: Stream, tag: string): Promise<void> {
  return rejects(stream.run(insert(tag, 1)), (error) => {
    if (!(error instanceof ResponseError && error.code === "SQLITE_CONSTRAINT")) throw error;
    return error.message === "SQLite error: UNIQUE constraint failed: h.tag, h.part";
  });
}

async function runBatch(
  stream: Stream,
  tag: string,
  { usesCursor }: { readonly usesCursor: boolean },
): Promise<void> {
  const batch = stream.batch(usesCursor);
  let step = batch.step();
  const results = [step.query("BEGIN IMMEDIATE")];
  for (const statement of [insert(tag, 1), insert(tag, 2), "COMMIT", SERIES]) {
    step = batch.step().condition(BatchCond.ok(step));
    results.push(step.query(statement));
  }
  const [[, first, second, , series]] = await Promise.all([Promise.all(results), batch.execute()]);
  for (const each of [first, second]) {
    checkInserted(each, 1, usesCursor ? cursorRowidFactor(tag) : 1n);
  }
  deepStrictEqual(
    [series?.rows.length, series?.rows.at(-1)?.[0]],
    [CURSOR_ROWS, BigInt(CURSOR_ROWS)],
  );
}

/** The client can speak version 3, which has cursors, in JSON too, but has no option for that. */
function openClient(url: string, encoding: typeof ENCODINGS[number]): Client {
  const path = encoding === "json" ? "v3" : "v3-protobuf";
  const endpoint = {
    version: 3,
    encoding,
    pipelinePath: `${path}/pipeline`,
    cursorPath: `${path}/cursor`,
  };
  const client = openHttp(url, undefined, (request: Request) => {
    ok(request.url.startsWith(`${url}/${path}/`), request.url);
    return fetch(request);
  });
  client.intMode = "bigint";
  return Object.defineProperty(client, "_endpoint", { get: () => endpoint, set: () => {} });
}

function isClusterFailure(error: unknown): boolean {
  if (error instanceof ClosedError) return isClusterFailure(error.cause);
  if (error instanceof ResponseError) return CLUSTER_CODE.test(error.code ?? "");
  return error instanceof HttpServerError ? error.status === 503 : error instanceof TypeError;
}

/** One client for each node and encoding, which runs the operations in turn. */
class HranaLoad implements AsyncDisposable {
  readonly acknowledged: string[] = [];
  readonly #clients: readonly Promise<void>[];
  /** For each client, its successes since its last failure. */
  readonly #streaks = new Map<string, number>();
  #failure: Error | undefined;
  #isOver = false;

  constructor({ members }: TestCluster) {
    this.#clients = members.flatMap((member) => ENCODINGS.map((each) => this.#run(member, each)));
  }

  /** Waits until every client has begun and finished all operations in a row. */
  async untilProgress(): Promise<void> {
    this.#streaks.clear();
    const doneCount = (): number =>
      [...this.#streaks.values()].filter((count) => count > OPERATIONS.length).length;
    const isDone = (): boolean => this.#isOver || doneCount() === this.#clients.length;
    await eventually(() => Promise.resolve(isDone()), "every operation through every node");
    if (this.#failure !== undefined) throw this.#failure;
  }

  async #run(member: Member, encoding: typeof ENCODINGS[number]): Promise<void> {
    const name = `${member.name} ${encoding}`;
    for (let count = 0; !this.#isOver; count++) {
      const tag = `${name} ${count}`;
      const client = openClient(member.node.url, encoding);
      try {
        const stream = client.openStream();
        await OPERATIONS[count % OPERATIONS.length]?.(stream, tag);
        this.acknowledged.push(tag);
        await checkStored(stream, tag);
        this.#streaks.set(name, (this.#streaks.get(name) ?? 0) + 1);
      } catch (cause) {
        this.#streaks.delete(name);
        if (!isClusterFailure(cause)) {
          this.#failure ??= new Error(`${tag} failed with ${Object(cause).code}`, { cause });
          this.#isOver = true;
        }
      }
      client.close();
      await sleep(CLIENT_PAUSE_MS);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#clients);
  }
}

/** @returns the acknowledged tags. */
async function upgradeUnderLoad(
  cluster: TestCluster,
  rollout: Rollout,
): Promise<readonly string[]> {
  await using load = new HranaLoad(cluster);
  await load.untilProgress();
  for (const member of cluster.members) {
    await rollout.restartAs(member, undefined);
    for (const next of cluster.members) {
      await load.untilProgress();
      const leader = await cluster.leader();
      if (leader !== next) await handOverTo(leader, next);
    }
    await load.untilProgress();
  }
  await rollout.untilComplete();
  await load.untilProgress();
  return load.acknowledged;
}

Deno.test({
  name:
    `a cluster of ${RELEASE} is upgraded under Hrana load, with each node as the leader at each stage`,
  ignore: !hasCommit(RELEASE),
  fn: async () => {
    using release = await OtherBuild.ofRelease(RELEASE);
    await using cluster = await TestCluster.start(3, {
      program: release.program,
      flags: STEADY_LEADER,
      flagsOf: (number) => [["--http-threads=2"], ["--on-disk"]][number - 1] ?? [],
    });
    await mustExecute(await cluster.leader(), [
      "CREATE TABLE h(id INTEGER PRIMARY KEY, tag, part, a, b, c, d, e, UNIQUE(tag, part))",
    ]);
    const rollout = new Rollout(cluster);
    const acknowledged = await upgradeUnderLoad(cluster, rollout);
    const sql = "SELECT tag, group_concat(part ORDER BY part), sum(id) FROM h GROUP BY tag";
    const replicas = await Promise.all(cluster.members.map((each) => values(each, sql, "strong")));
    strictEqual(new Set(replicas).size, 1, "the replicas differ");
    const parts = new Map<string, string>(JSON.parse(replicas[0] ?? ""));
    deepStrictEqual(new Set(parts.values()), new Set(["1,2"]));
    deepStrictEqual(acknowledged.filter((tag) => !parts.has(tag)), []);
    doesNotMatch(rollout.log, /Replicas (differ|have the same data)/);
  },
});
