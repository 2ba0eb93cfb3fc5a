/**
 * The writes that go into a fixture: a part before the snapshot, and a log tail with every kind of
 * entry whose replay could differ in a later build. Each step checks that it had the intended
 * outcome.
 */
import { doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { HranaStream } from "../support/hrana_stream.ts";
import { dustCommand, type TestNode } from "../support/process.ts";
import { hasLevel } from "./releases.ts";
import { type Call, type Fixture, post, readContents, type Reply } from "./fixture.ts";
import { CODED_QUERY, CODED_SCHEMA, INSERT_CODED } from "./vector_workload.ts";

const SCHEMA = [
  "CREATE TABLE item(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE, value)",
  "CREATE TABLE account(name TEXT PRIMARY KEY, balance INTEGER CHECK(balance >= 0)) WITHOUT ROWID",
  "CREATE TABLE audit(name TEXT, at DEFAULT CURRENT_TIMESTAMP, token DEFAULT (random()))",
  "CREATE TRIGGER audited AFTER UPDATE ON account BEGIN INSERT INTO audit(name) VALUES(new.name); END",
  "CREATE INDEX item_lower ON item(lower(name))",
  "CREATE VIEW total AS SELECT sum(balance) AS balance FROM account",
  "CREATE VIRTUAL TABLE note USING fts5(text)",
  "PRAGMA user_version=7",
];

const QUERIES = [
  "SELECT type, name, sql FROM sqlite_master WHERE name NOT LIKE 'sqlite%' ORDER BY name",
  "SELECT id, name, quote(value) FROM item ORDER BY id",
  "SELECT * FROM account ORDER BY name",
  "SELECT rowid, * FROM audit ORDER BY rowid",
  "SELECT * FROM total",
  "SELECT rowid, text FROM note WHERE note MATCH 'snapshot OR tail' ORDER BY rowid",
  "SELECT * FROM sqlite_sequence",
  "PRAGMA user_version",
  "PRAGMA integrity_check",
];

const ENDLESS =
  "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n";

/** Needs 150 MB, more than a replica may use without the leader's decision, but little CPU time. */
const LARGE = "SELECT length(hex(zeroblob(50000000)))";

/** SQL that a later release may accept. If this one refuses it, so must every replay. */
const UNKNOWN_SQL = [
  "vector32('[1]')",
  "'a' REGEXP 'a'",
  "uuid4()",
  "md5('a')",
  "soundex('a')",
  "SELECT median(id) FROM item",
  "SELECT count(*) FROM generate_series(1, 3)",
  "reverse('abc') || (SELECT var_pop(id) FROM item)",
];

/** Requests whose outcome changed with apply version 8. A replay must give the earlier one. */
const CARELESS_REQUESTS: readonly (readonly unknown[])[] = [
  ["CREATE TABLE careless(id INTEGER PRIMARY KEY, text TEXT, n CHECK(n >= 0))"],
  ["INSERT INTO careless(n) VALUES(1), (2)"],
  ['DELETE FROM careless WHERE "gone_at" IS NOT NULL AND n = 1'],
  ["BEGIN", "UPDATE careless SET n = -1", "INSERT INTO careless(n) VALUES(3)", "COMMIT"],
  [["INSERT INTO careless(text) VALUES(:email)", { e_mail: "a" }]],
  [["INSERT INTO careless(text) VALUES(?)", "x'41'"]],
  ["INSERT INTO careless(n) VALUES(last_insert_rowid())"],
  ["PRAGMA secure_delete=ON", "INSERT INTO careless(text) VALUES(datetime(0, 'localtime'))"],
  ["CREATE TABLE child(parent REFERENCES careless ON DELETE CASCADE)"],
  ["PRAGMA foreign_keys=ON"],
  ["INSERT INTO child VALUES(-1)"],
  ["PRAGMA foreign_keys=OFF"],
  ["INSERT INTO child VALUES(-2)"],
];

function insert(name: string, expression: string): string {
  return `INSERT INTO item(name, value) VALUES('${name}', (${expression}))`;
}

/** Sends the workload to one node, and keeps what a fixture records of it. */
export class Workload {
  readonly keyedWrites: Fixture["keyedWrites"][number][] = [];
  /** The log index of the last write. */
  lastIndex = 0;
  readonly #node: TestNode;
  readonly #program: string | undefined;
  readonly #queries = [...QUERIES];

  /** `program` is the main.ts of the node's build; this build's by default. */
  constructor(node: TestNode, program?: string) {
    this.#program = program;
    this.#node = node;
  }

  async writeBeforeSnapshot(): Promise<void> {
    await this.accepted(SCHEMA);
    await this.accepted([
      insert("largest integer", "9223372036854775807"),
      insert("real", "0.1 + 0.2"),
      insert("blob", "x'00ff10'"),
      insert("null", "NULL"),
      ["INSERT INTO item(name, value) VALUES(?, ?)", "text", "größer 💾"],
      "INSERT INTO account VALUES('ann', 100), ('bob', 0)",
      "UPDATE account SET balance = 5 WHERE name = 'bob'",
      "INSERT INTO note VALUES('in the snapshot')",
    ]);
    await this.accepted([insert("key in snapshot", "random()") + " RETURNING *"], "snapshot-key");
    if (!await hasLevel(this.#node, 6)) return;
    await this.accepted([...CODED_SCHEMA, INSERT_CODED]);
    this.#queries.push(CODED_QUERY);
  }

  /** Replaces the database with its own backup, as a file beside the log (S6). */
  async loadFile(): Promise<void> {
    if (!await hasLevel(this.#node, 2)) return;
    const backup = await (await fetch(`${this.#node.url}/db/backup`)).bytes();
    await this.accepted([insert("replaced by the load", "1")]);
    await this.#load(backup);
  }

  async writeTail(): Promise<void> {
    await this.accepted([
      insert("random", "random()"),
      insert("randomblob", "randomblob(16)"),
      insert("now", "strftime('%Y-%m-%d %H:%M:%f', 'now')"),
      insert("julianday", "julianday('now')"),
      insert("real as text", "CAST(0.1 + 0.2 AS TEXT) || concat(' ', exp(1))"),
      insert("last rowid", "last_insert_rowid()"),
      ["INSERT INTO item(name, value) VALUES(:name, :value)", { name: "named", value: 1.5 }],
      "INSERT INTO note VALUES('in the tail')",
      "DELETE FROM item WHERE name = 'null'",
      "ALTER TABLE audit ADD COLUMN reason TEXT DEFAULT 'none'",
    ]);
    await this.#writeRefused();
    await this.#writeDecided();
    await this.#writeHrana();
    await this.#writeOnConnection();
    await this.#writeVectors();
    await this.#writeConcurrently();
    await this.#migrate();
    await this.#writeWithQuotes();
    for (const sql of UNKNOWN_SQL) {
      await this.#send({ path: "/db/execute", body: [insert(sql.replaceAll("'", ""), sql)] });
    }
    await this.#writeCarelessly();
    await this.#writeWithRequestIds();
    const keyed = "UPDATE account SET balance = balance + 1 RETURNING name, balance, random()";
    await this.accepted([keyed], "tail-key");
    await this.#load(`BEGIN; ${insert("loaded", "random()")}; COMMIT;`);
    await this.accepted([insert("last", "random()")]);
  }

  /** Returns the responses to its own queries and to `extraQueries`. */
  async contents(extraQueries: readonly string[] = []): Promise<Record<string, string>> {
    const contents = await readContents(
      this.#node,
      [...this.#queries, ...extraQueries],
      this.lastIndex,
    );
    for (const body of Object.values(contents)) match(body, /"values"/);
    return contents;
  }

  /** Executes statements that must all succeed. */
  async accepted(body: readonly unknown[], idempotencyKey?: string): Promise<void> {
    const key = idempotencyKey === undefined ? {} : { idempotencyKey };
    doesNotMatch((await this.#send({ path: "/db/execute", body, ...key })).body, /"error"/);
  }

  async #writeRefused(): Promise<void> {
    const path = "/db/execute";
    const calls: readonly Call[] = [
      {
        path,
        body: [insert("before error", "1"), insert("blob", "2"), insert("after error", "3")],
      },
      { path, body: ["INSERT INTO missing VALUES(1)", "INSERT INTO item SYNTAX"] },
      { path, body: ["CREATE TEMP TABLE scratch(x)", insert("too large", "zeroblob(200000000)")] },
      { path, body: ["INSERT OR ROLLBACK INTO item(name) VALUES('or rollback'), ('blob')"] },
      { path, body: [insert("blob", "4")], idempotencyKey: "refused-key" },
      {
        path: `${path}?transaction`,
        body: [insert("rolled back", "5"), "UPDATE account SET balance = -1"],
      },
    ];
    for (const call of calls) match((await this.#send(call)).body, /"error"/);
  }

  /**
   * Writes past a soft limit: the log holds the leader's decision to abort one and to run the
   * other.
   */
  async #writeDecided(): Promise<void> {
    const aborted = await this.#send({
      path: "/db/execute?db_timeout=100ms",
      body: [insert("before abort", "6"), insert("aborted", ENDLESS)],
    });
    match(aborted.body, /execute timeout/);
    await this.accepted([insert("large", LARGE), insert("after large", "random()")]);
  }

  /**
   * Two interactive transactions that read the same row: the first commits, the second conflicts.
   * With a write lock it fails at its first write. Without one it fails at its commit.
   */
  async #writeHrana(): Promise<void> {
    const pipeline = async (baton: string | null, ...sqls: string[]): Promise<string> => {
      const requests = sqls.map((sql) => ({ type: "execute", stmt: { sql } }));
      return (await post(this.#node, { path: "/v3/pipeline", body: { baton, requests } })).body;
    };
    const batonOf = (response: string): string => {
      doesNotMatch(response, /"error"/);
      return JSON.parse(response).baton;
    };
    const begin = async (): Promise<string> =>
      batonOf(await pipeline(null, "BEGIN", "SELECT balance FROM account WHERE name = 'ann'"));
    const write = (baton: string, name: string): Promise<string> =>
      pipeline(
        baton,
        "UPDATE account SET balance = balance - 10 WHERE name = 'ann'",
        insert(name, "random() || ' ' || datetime('now')") + " RETURNING value",
      );
    const hasWriteLock = await hasLevel(this.#node, 2);
    const winner = batonOf(await write(await begin(), "hrana committed"));
    let loser = await begin();
    if (!hasWriteLock) loser = batonOf(await write(loser, "hrana conflict"));
    doesNotMatch(await pipeline(winner, "COMMIT"), /"error"/);
    const conflict = hasWriteLock ? write(loser, "hrana conflict") : pipeline(loser, "COMMIT");
    match(await conflict, /SQLITE_BUSY/);
    doesNotMatch(await pipeline(null, insert("hrana autocommit", "random()")), /"error"/);
  }

  /** Entries that carry a connection's pragmas and counters (F4). */
  async #writeOnConnection(): Promise<void> {
    if (!await hasLevel(this.#node, 2)) return;
    const stream = new HranaStream(this.#node);
    await stream.run("PRAGMA recursive_triggers=ON", insert("on a connection", "random()"));
    await stream.run(insert("its counters", "last_insert_rowid() || ' ' || total_changes()"));
    await stream.run("BEGIN IMMEDIATE", "CREATE TEMP TABLE kept AS SELECT random() AS value");
    match(await stream.attempt(insert("blob", "7")), /UNIQUE constraint failed/);
    await stream.run(insert("from a temporary table", "SELECT value FROM kept"), "COMMIT");
    await stream.run("ALTER TABLE audit ALTER COLUMN reason TO reason TEXT DEFAULT 'altered'");
  }

  async #writeVectors(): Promise<void> {
    if (!await hasLevel(this.#node, 3)) return;
    await this.accepted([
      "CREATE TABLE point(at F32_BLOB(2))",
      "CREATE INDEX near ON point(libsql_vector_idx(at))",
      "INSERT INTO point VALUES(vector32('[1, 0]')), (vector32('[0.1, 0.9]'))",
      insert("nearest", "SELECT id FROM vector_top_k('near', '[0, 1]', 1)"),
      insert("distance", "SELECT sum(vector_distance_cos(at, '[1, 2]')) FROM point"),
      insert("uuid7", "uuid7()"),
    ]);
    if (!await hasLevel(this.#node, 6)) return;
    await this.accepted([
      INSERT_CODED,
      "DELETE FROM embedding WHERE id % 7 = 0",
      "CREATE INDEX by_l2 ON embedding(libsql_vector_idx(at, 'metric=l2', 'search=approximate'))",
      insert("nearest by codes", CODED_QUERY),
    ]);
  }

  /** Transactions that others overtake (F6). Releases differ in which of them commit, and how. */
  async #writeConcurrently(): Promise<void> {
    if (!await hasLevel(this.#node, 4)) return;
    await this.accepted([
      "CREATE TABLE ledger(id INTEGER PRIMARY KEY, balance, at DEFAULT (unixepoch('subsec')))",
      "INSERT INTO ledger(balance) VALUES(100)",
    ]);
    this.#queries.push("SELECT * FROM ledger ORDER BY id");
    const writes = [
      "INSERT INTO ledger(balance) VALUES(random() % 1000) RETURNING *",
      "INSERT INTO ledger(balance) SELECT balance - 10 FROM ledger ORDER BY id DESC LIMIT 1",
      "UPDATE account SET balance = balance + 1 WHERE name = 'bob'",
      "INSERT OR IGNORE INTO item(name) VALUES(random()), ('blob'), (random())",
      "INSERT INTO note VALUES('tail ' || random())",
    ];
    for (const sql of writes) {
      const [early, late] = [new HranaStream(this.#node), new HranaStream(this.#node)];
      await early.run("BEGIN CONCURRENT", sql);
      await late.run("BEGIN CONCURRENT", sql);
      await late.run("COMMIT");
      await this.accepted([sql]);
      await late.run("BEGIN IMMEDIATE", sql);
      await late.run("COMMIT");
      match(await early.attempt("COMMIT"), sql === writes[0] ? /"ok"/ : /"ok"|conflict/);
    }
  }

  async #migrate(): Promise<void> {
    if (!await hasLevel(this.#node, 4)) return;
    using folder = new TemporaryFolder();
    Deno.writeTextFileSync(folder.file("1_pet.sql"), "CREATE TABLE pet(name);\n");
    Deno.writeTextFileSync(folder.file("2_rex.sql"), "INSERT INTO pet VALUES('Rex');\n");
    const [command, ...start] = dustCommand(this.#program);
    const args = [...start, "migrate", "-H", this.#node.url, folder.path];
    const { success, stderr } = await new Deno.Command(command, { args }).output();
    ok(success, new TextDecoder().decode(stderr));
    this.#queries.push("SELECT * FROM _dust_migrations ORDER BY name", "SELECT * FROM pet");
  }

  /** A view with a string in double quotes, on connections with and without strict quotes. */
  async #writeWithQuotes(): Promise<void> {
    if (!await hasLevel(this.#node, 5)) return;
    await this.accepted(['CREATE VIEW quoted AS SELECT "text" AS value']);
    const stream = new HranaStream(this.#node);
    const columns = "SELECT count(*) FROM pragma_table_info('quoted')";
    await stream.run("PRAGMA strict_quotes=OFF", insert("lax quotes", columns));
    await stream.run("PRAGMA strict_quotes=ON");
    if (await hasLevel(this.#node, 8)) await stream.run(insert("strict quotes", columns));
    else match(await stream.attempt(insert("strict quotes", columns)), /no such column/);
    await this.accepted(["DROP VIEW quoted"]);
  }

  async #writeCarelessly(): Promise<void> {
    // Since level 8, some are refused before they reach the log.
    for (const body of CARELESS_REQUESTS) await post(this.#node, { path: "/db/execute", body });
    this.#queries.push(
      "SELECT id, quote(text), n FROM careless",
      "SELECT count(*), sum(parent) FROM child",
    );
  }

  /** Entries with request ids (X3), and stored results whose form a later release may change. */
  async #writeWithRequestIds(): Promise<void> {
    if (!await hasLevel(this.#node, 8)) return;
    const health = await fetch(`${this.#node.url}/health`);
    await health.body?.cancel();
    const key = (name: string): string => `dust-${health.headers.get("dust-time")}-${name}`;
    const pipeline = (...sqls: string[]): unknown => ({
      requests: sqls.map((sql) => ({ type: "execute", stmt: { sql } })),
    });
    const like = "SELECT 'a' LIKE 'A'";
    const calls: readonly Call[] = [
      { path: "/db/execute", body: [insert("request id", "random()")], idempotencyKey: key("a") },
      {
        path: "/v3/pipeline",
        body: pipeline("BEGIN IMMEDIATE", insert("keyed transaction", "random()"), "COMMIT"),
        idempotencyKey: key("b"),
      },
      {
        path: "/v3/pipeline",
        body: pipeline("PRAGMA case_sensitive_like=ON", "PRAGMA busy_timeout=9", insert("a", like)),
      },
    ];
    for (const call of calls) doesNotMatch((await post(this.#node, call)).body, /"error"/);
    await this.accepted([
      insert("infinite", "9e999") + " RETURNING value, -value",
      insert("before a change of the schema", "1"),
      "CREATE TABLE after_an_insert(x)",
      "UPDATE after_an_insert SET x = 1",
    ], "counters-key");
  }

  async #load(body: BodyInit): Promise<void> {
    const response = await fetch(`${this.#node.url}/db/load`, { method: "POST", body });
    doesNotMatch(await response.text(), /error/);
    strictEqual(response.status, 200);
  }

  async #send(call: Call): Promise<Reply> {
    const reply = await post(this.#node, call);
    strictEqual(reply.status, 200, reply.body);
    ok(reply.index > this.lastIndex, `Not a log entry: ${JSON.stringify(call.body)}`);
    this.lastIndex = reply.index;
    if (call.idempotencyKey !== undefined) this.keyedWrites.push({ call, reply });
    return reply;
  }
}
