/**
 * The change events stored for an entry are exactly those that were not rolled back, in order.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { encodeCommand } from "../../command/command_encoder.ts";
import type { DeliveryRequest } from "../../command/request.ts";
import { tableFilter } from "../../command/table_filter.ts";
import { type ChangedValue, readChanges } from "../../sqlite/hooks/change_capture.ts";
import { Connection } from "../../sqlite/connection.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import type { ReadValue } from "../../sqlite/values.ts";
import { CHANGE_KIND } from "./cdc_store.ts";
import { CdcReader } from "../readers/cdc_reader.ts";
import { decodeReshaped } from "./reshaped_tables.ts";
import { JsonWriter } from "../results/json_writer.ts";
import { openReader } from "../readers/reader.ts";
import {
  CHANGES_BYTES_MAX,
  CHANGES_EXPIRED_AT_ONCE,
  CHANGES_KEPT_MS,
  ENTRY_CHANGES_BYTES_MAX,
} from "../shared/determinism/replicated_limits.ts";
import {
  entry,
  type EntrySettings,
  EPOCH_MS,
  keepChangesEntry,
  retainChangesEntry,
  type ShortStatement,
  TestWriter,
} from "../testing/fixtures.ts";

/** A writer with CDC capture on. */
class Setup implements Disposable {
  readonly #folder = new TemporaryFolder();
  readonly path = this.#folder.file("a.sqlite");
  writer = new TestWriter(this.path);

  constructor(schema: string, { hasEndpoint = true } = {}) {
    this.writer.run([schema]);
    if (hasEndpoint) this.keep();
  }

  /** Acts as a leader that has delivered all events so far. */
  keep(deliveredIndex = this.writer.nextIndex): void {
    this.writer.apply([keepChangesEntry(this.writer.nextIndex, deliveredIndex)]);
  }

  /** An entry's events in short form, preceded by its result if that contains an error. */
  changes(statements: readonly ShortStatement[], settings: EntrySettings = {}): string[] {
    const index = this.writer.nextIndex;
    this.writer.run(statements, settings);
    return this.kept(index);
  }

  kept(index: number): string[] {
    const [row] = this.rows(
      `SELECT content, kind FROM sqlite_dust_change WHERE raft_index=${index}`,
    );
    if (row === undefined) return [];
    const [content, kind] = row;
    if (!(content instanceof Uint8Array)) return ["?"];
    return textsOf(kind === CHANGE_KIND.reshape ? decodeReshaped(content).changes : content);
  }

  /** The JSON that would be sent for all stored events. */
  sent(request: Partial<DeliveryRequest> = {}): string {
    const session = openReader(testLibrary(), { path: this.path });
    using _connection = session.connection;
    const json = new JsonWriter();
    const whole = { afterIndex: 0, countMax: 100, tableFilter: "", rowIdsOnly: false, ...request };
    new CdcReader(session).writeDelivery(json, whole, tableFilter(whole.tableFilter));
    return json.text();
  }

  /** Acts as a leader whose subscribers need the events from the entry `firstIndex` on. */
  retain(firstIndex = 0): number {
    const index = this.writer.nextIndex;
    this.writer.apply([retainChangesEntry(index, EPOCH_MS + firstIndex * 1000)]);
    return index;
  }

  /** The index after which events are kept, and the operations of each entry after `afterIndex`. */
  streamed(afterIndex: number, tables: readonly string[] = []): readonly unknown[] {
    const session = openReader(testLibrary(), { path: this.path });
    using _connection = session.connection;
    const json = new JsonWriter();
    const untilIndex = this.writer.nextIndex - 1;
    const request = { kind: "stream", afterIndex, untilIndex, tables } as const;
    new CdcReader(session).writeStream(json, request, untilIndex);
    const [keptAfter, ...entries] = json.text().split("\n").map((line) => JSON.parse(line));
    const short = ({ index, events }: { index: number; events: { op: string }[] }): string =>
      `${index} ${events.map(({ op }) => op)}`;
    return [keptAfter, ...entries.map(short)];
  }

  rows(sql: string): ReadValue[][] {
    using connection = Connection.open(testLibrary(), { path: this.path, mode: "readwrite" });
    setSwitches(connection, { noCheckpointOnClose: true });
    return connection.query(sql);
  }

  [Symbol.dispose](): void {
    this.writer[Symbol.dispose]();
    this.#folder[Symbol.dispose]();
  }
}

/** `INSERT t 1 a=1 b='x'`, `UPDATE t 1>2 a=1>2`, `DELETE t 1 a=1`. */
function textsOf(content: Uint8Array): string[] {
  return [...readChanges(content)].map(({ operation, table, oldRowid, newRowid, columns }) => {
    const rowid = oldRowid === newRowid ? `${oldRowid ?? "-"}` : `${oldRowid}>${newRowid}`;
    const values = columns.map(({ name, before, after }) =>
      `${name}=${[before, after].filter((value) => value !== undefined).map(valueText).join(">")}`
    );
    return [operation, table, rowid, ...values].join(" ");
  });
}

function valueText(value: ChangedValue): string {
  switch (value.type) {
    case "null":
      return "null";
    case "integer":
      return String(value.value);
    case "real":
      return `${value.value}r`;
    case "text":
      return JSON.stringify(new TextDecoder().decode(value.bytes));
    case "blob":
      return `x${value.bytes.toHex()}`;
  }
}

Deno.test("inserted, updated and deleted rows are captured completely and in order", () => {
  using test = new Setup("CREATE TABLE t(a INTEGER PRIMARY KEY, b, c REAL)");
  const statements = [
    "INSERT INTO t VALUES(1, 'x', 2), (7, x'00ff', 0.5)",
    "UPDATE t SET b='y' WHERE a=1",
    "UPDATE t SET a=8 WHERE a=7",
    "DELETE FROM t",
  ];
  deepStrictEqual(test.changes(statements), [
    'INSERT t 1 a=1 b="x" c=2r',
    "INSERT t 7 a=7 b=x00ff c=0.5r",
    'UPDATE t 1 a=1>1 b="x">"y" c=2r>2r',
    "UPDATE t 7>8 a=7>8 b=x00ff>x00ff c=0.5r>0.5r",
    'DELETE t 1 a=1 b="y" c=2r',
    "DELETE t 8 a=8 b=x00ff c=0.5r",
  ]);
});

Deno.test("values are captured exactly: 64-bit integers, NUL, NULL, empty values, infinity", () => {
  using test = new Setup("CREATE TABLE t(a)");
  const values = ["9223372036854775807", "char(97, 0, 98)", "NULL", "''", "x''", "9e999", "-0.5"];
  deepStrictEqual(test.changes([`INSERT INTO t VALUES${values.map((each) => `(${each})`)}`]), [
    "INSERT t 1 a=9223372036854775807",
    'INSERT t 2 a="a\\u0000b"',
    "INSERT t 3 a=null",
    'INSERT t 4 a=""',
    "INSERT t 5 a=x",
    "INSERT t 6 a=Infinityr",
    "INSERT t 7 a=-0.5r",
  ]);
});

Deno.test("rolled-back changes are not captured", () => {
  using test = new Setup("CREATE TABLE t(a UNIQUE)");
  const one = ["INSERT t 1 a=1"];
  deepStrictEqual(test.changes(["INSERT INTO t VALUES(1)", "INSERT INTO t VALUES(2), (1)"]), one);
  const script = "BEGIN; INSERT INTO t VALUES(3); SAVEPOINT s; INSERT INTO t VALUES(4); " +
    "ROLLBACK TO s; INSERT INTO t VALUES(5); COMMIT";
  deepStrictEqual(test.changes([script]), ["INSERT t 2 a=3", "INSERT t 3 a=5"]);
  deepStrictEqual(test.changes(["BEGIN; INSERT INTO t VALUES(6); ROLLBACK"]), []);
  deepStrictEqual(test.changes(["BEGIN; INSERT INTO t VALUES(6)"]), []);
  const transaction = { transaction: true };
  deepStrictEqual(
    test.changes(["INSERT INTO t VALUES(7)", "INSERT INTO t VALUES(1)"], transaction),
    [],
  );
  deepStrictEqual(test.changes(["INSERT OR FAIL INTO t VALUES(8), (1)"]), ["INSERT t 4 a=8"]);
  // This rolls back the whole transaction, including the events captured for the previous entry.
  const last = test.changes(["INSERT INTO t VALUES(9)", "INSERT OR ROLLBACK INTO t VALUES(1)"]);
  deepStrictEqual(last, ["INSERT t 5 a=9"]);
});

Deno.test("changes by triggers, foreign keys, REPLACE and upserts are captured", () => {
  using test = new Setup(`CREATE TABLE p(a INTEGER PRIMARY KEY, b UNIQUE); CREATE TABLE log(x);
    CREATE TABLE c(p REFERENCES p ON DELETE CASCADE);
    CREATE TRIGGER r AFTER INSERT ON p BEGIN INSERT INTO log VALUES(new.a); END`);
  test.writer.run(["PRAGMA default_foreign_keys=ON"]);
  deepStrictEqual(test.changes(["INSERT INTO p VALUES(1, 'x')", "INSERT INTO c VALUES(1)"]), [
    'INSERT p 1 a=1 b="x"',
    "INSERT log 1 x=1",
    "INSERT c 1 p=1",
  ]);
  deepStrictEqual(test.changes(["REPLACE INTO p VALUES(2, 'x')"]), [
    'DELETE p 1 a=1 b="x"',
    "DELETE c 1 p=1",
    'INSERT p 2 a=2 b="x"',
    "INSERT log 2 x=2",
  ]);
  const upsert = "INSERT INTO p VALUES(2, 'z') ON CONFLICT DO UPDATE SET b=excluded.b";
  deepStrictEqual(test.changes([upsert]), ['UPDATE p 2 a=2>2 b="x">"z"']);
});

Deno.test("WITHOUT ROWID tables have no rowid; generated columns are captured if they are stored", () => {
  using test = new Setup(`CREATE TABLE w(a, b, c AS (b+1), d AS (b+2) STORED, PRIMARY KEY(b))
    WITHOUT ROWID; CREATE TABLE v(a, b, PRIMARY KEY(b)) WITHOUT ROWID; CREATE TABLE s(a, b);
    CREATE TABLE d(a, b); INSERT INTO s VALUES(1, 2); INSERT INTO v VALUES(3, 4);
    CREATE TABLE u(a, b, PRIMARY KEY(b)) WITHOUT ROWID`);
  deepStrictEqual(
    test.changes(["INSERT INTO w VALUES('x', 1)", "UPDATE w SET a='y'", "UPDATE w SET b=5"]),
    [
      'INSERT w - a="x" b=1 d=3',
      'UPDATE w - a="x">"y" b=1>1 d=3>3',
      'UPDATE w - a="y">"y" b=1>5 d=3>7',
    ],
  );
  // SQLite copies these rows without decoding their values.
  deepStrictEqual(
    test.changes(["INSERT INTO d SELECT * FROM s", "INSERT INTO u SELECT * FROM v"]),
    [
      "INSERT d 1 a=1 b=2",
      "INSERT u - a=3 b=4",
    ],
  );
  deepStrictEqual(test.changes(["REPLACE INTO v VALUES(9, 4)"]), [
    "DELETE v - a=3 b=4",
    "INSERT v - a=9 b=4",
  ]);
  deepStrictEqual(test.changes(["DELETE FROM w"]), ['DELETE w - a="y" b=5 d=7']);
});

Deno.test("events have the columns that the table had at the time", () => {
  using test = new Setup("CREATE TABLE t(a); INSERT INTO t VALUES(1)");
  const statements = [
    "ALTER TABLE t ADD COLUMN b DEFAULT 'new'",
    "UPDATE t SET a=2",
    "ALTER TABLE t ADD COLUMN c DEFAULT (- -3)",
    "ALTER TABLE t ADD COLUMN d REAL DEFAULT true",
    "ALTER TABLE t ADD COLUMN e",
    "UPDATE t SET a=2",
    "ALTER TABLE t DROP COLUMN c",
    "ALTER TABLE t DROP COLUMN d",
    "ALTER TABLE t DROP COLUMN e",
    "ALTER TABLE t RENAME COLUMN a TO z",
    "ALTER TABLE t RENAME TO u",
    "INSERT INTO u VALUES(3, 4)",
    "ALTER TABLE u DROP COLUMN z",
    "DELETE FROM u WHERE b=4",
    "DROP TABLE u",
  ];
  deepStrictEqual(test.changes(statements), [
    'UPDATE t 1 a=1>2 b="new">"new"',
    'UPDATE t 1 a=2>2 b="new">"new" c=3>3 d=1r>1r e=null>null',
    "INSERT u 2 z=3 b=4",
    "DELETE u 2 b=4",
  ]);
});

Deno.test("SQLite's own tables and the shadow tables of full-text and spatial indexes are not captured", () => {
  using test = new Setup("CREATE TABLE t(a INTEGER PRIMARY KEY AUTOINCREMENT, b)");
  const statements = [
    "CREATE VIRTUAL TABLE f USING fts5(x)",
    "INSERT INTO f VALUES('word')",
    "CREATE VIRTUAL TABLE r USING rtree(id, x, y)",
    "INSERT INTO r VALUES(1, 2, 3)",
    "INSERT INTO t(b) VALUES(1)",
    "ANALYZE",
    "DELETE FROM f",
  ];
  deepStrictEqual(test.changes(statements), ["INSERT t 1 a=1 b=1"]);
});

Deno.test("events are deleted once delivered, and are not kept without a consumer", () => {
  using test = new Setup("CREATE TABLE t(a)");
  const first = test.writer.nextIndex;
  for (const value of [1, 2, 3]) test.writer.run([`INSERT INTO t VALUES(${value})`]);
  test.keep(first + 1);
  const indexes = (): unknown => test.rows("SELECT raft_index FROM sqlite_dust_change").flat();
  deepStrictEqual(indexes(), [first + 2]);
  const elapsedMs = 10_000;
  for (let ms = elapsedMs; ms < CHANGES_KEPT_MS; ms += elapsedMs) {
    test.writer.run([], { elapsedMs });
  }
  deepStrictEqual(indexes(), [first + 2]);
  const end = test.writer.nextIndex;
  test.writer.run(["INSERT INTO t VALUES(4)"], { elapsedMs });
  deepStrictEqual(test.rows("SELECT raft_index, kind FROM sqlite_dust_change"), [
    [end, CHANGE_KIND.dropped],
  ]);
  strictEqual(test.writer.writer.record.changesUntilMs, 0);
  // A later consumer is told that events are missing, including those since capture stopped.
  test.writer.run(["INSERT INTO t VALUES(5)"]);
  test.keep();
  test.writer.run(["INSERT INTO t VALUES(6)"]);
  match(
    test.sent(),
    new RegExp(
      `^\\{"index":${end + 2},[^[]*\\[\\{"error":"changes up to this[^}]*\\}\\]\\},` +
        `\\{"index":${end + 3},.*"after":\\{"a":6\\}\\}\\]\\}$`,
    ),
  );
});

Deno.test("expired events are deleted a few at a time, so that writes do not stall", () => {
  using test = new Setup("CREATE TABLE t(a)");
  for (let count = 0; count <= 2 * CHANGES_EXPIRED_AT_ONCE; count++) {
    test.writer.run(["INSERT INTO t VALUES(1)"]);
  }
  const elapsedMs = 10_000;
  for (let ms = elapsedMs; ms < CHANGES_KEPT_MS; ms += elapsedMs) {
    test.writer.run([], { elapsedMs });
  }
  const left = [];
  while (test.writer.writer.record.changesUntilMs > 0) {
    test.writer.run([], { elapsedMs });
    left.push(...test.rows("SELECT count(*) FROM sqlite_dust_change").flat());
  }
  deepStrictEqual(left, [CHANGES_EXPIRED_AT_ONCE + 1, 1, 1]);
});

Deno.test("events are sent as JSON, except for tables that are filtered out", () => {
  using test = new Setup("CREATE TABLE t(a, b); CREATE TABLE u(c)");
  const first = test.writer.nextIndex;
  test.writer.run([
    "INSERT INTO t VALUES(9223372036854775807, x'01')",
    "INSERT INTO u VALUES('<')",
  ]);
  test.writer.run(["UPDATE u SET c=0.5"]);
  const time = (index: number): string => `"commit_timestamp":${(EPOCH_MS + index * 1000) * 1000}`;
  const event = '{"op":"INSERT","table":"t","new_row_id":1';
  strictEqual(
    test.sent({ tableFilter: "^t$" }),
    `{"index":${first},${time(first)},"events":[${event},` +
      '"after":{"a":9223372036854775807,"b":"AQ=="}}]}',
  );
  const whole = test.sent();
  match(
    whole,
    /"after":\{"c":"\\u003c"\}\}\]\},\{"index":\d+,.*"before":\{"c":"\\u003c"\},"after":\{"c":0.5\}/,
  );
  ok(test.sent({ countMax: 1, rowIdsOnly: true }).includes(`${event}}`));
  strictEqual(test.sent({ afterIndex: first + 1 }), "");
});

for (const applyVersion of [7, 8]) {
  Deno.test(`a dropped table is ${applyVersion < 8 ? "not " : ""}reported at apply version ${applyVersion} (F3)`, () => {
    using test = new Setup("CREATE TABLE t(a)");
    test.writer.run(["DROP TABLE t"], { applyVersion });
    match(test.sent(), applyVersion < 8 ? /^$/ : /"events":\[\{"table":"t","error":"[^"]+"\}\]/);
  });
}

Deno.test("an entry with too many changes is reported, unless they are rolled back", () => {
  using test = new Setup("CREATE TABLE t(a)");
  const large = `INSERT INTO t VALUES(zeroblob(${ENTRY_CHANGES_BYTES_MAX}))`;
  const script = `BEGIN; INSERT INTO t VALUES(1); SAVEPOINT s; ${large}; INSERT INTO t VALUES(2);
    ROLLBACK TO s; INSERT INTO t VALUES(3); COMMIT`;
  deepStrictEqual(test.changes([script]), ["INSERT t 1 a=1", "INSERT t 2 a=3"]);
  test.keep();
  test.writer.run([large, "INSERT INTO t VALUES(4)"]);
  match(
    test.sent(),
    /^\{[^[]*"events":\[\{"error":"the changes of this entry are missing: [^"]*"\}\]\}$/,
  );
});

Deno.test("at the size limit the oldest events are dropped, and the consumer is told", () => {
  using test = new Setup("CREATE TABLE t(a)");
  const first = test.writer.nextIndex;
  for (const value of [1, 2, 3]) test.writer.run([`INSERT INTO t VALUES(${value})`]);
  // As if the first two were large.
  test.rows(`UPDATE sqlite_dust_change SET size_bytes=size_bytes + ${CHANGES_BYTES_MAX / 2},
    total_bytes=total_bytes + ${CHANGES_BYTES_MAX / 2} * min(raft_index - ${first} + 1, 2)
    WHERE raft_index < ${first + 2}`);
  test.rows(`UPDATE sqlite_dust_change SET total_bytes=total_bytes + ${CHANGES_BYTES_MAX}
    WHERE raft_index = ${first + 2}`);
  test.writer.run(["INSERT INTO t VALUES(4)"]);
  const dropped = new RegExp(
    `^\\{"index":${first},[^[]*"events":\\[\\{"error":"changes up to this`,
  );
  match(test.sent(), dropped);
  deepStrictEqual([first + 1, first + 3].map((index) => test.kept(index)), [
    ["INSERT t 2 a=2"],
    ["INSERT t 4 a=4"],
  ]);
  test.writer.run(["INSERT INTO t VALUES(5)"]);
  match(test.sent(), dropped);
});

Deno.test("subscribers get the events of their tables, schema changes and losses", () => {
  using test = new Setup("CREATE TABLE t(a); CREATE TABLE u(b)", { hasEndpoint: false });
  deepStrictEqual(test.streamed(0), [null]);
  const start = test.retain();
  test.writer.run(["INSERT INTO t VALUES(1)", "INSERT INTO u VALUES(1)"]);
  test.writer.run(["DELETE FROM u"]);
  test.writer.run(["ALTER TABLE t ADD c", "UPDATE t SET c = 2"]);
  test.writer.run(["CREATE TABLE IF NOT EXISTS t(a)"]);
  test.writer.run(["BEGIN; DROP TABLE u; ROLLBACK"]);
  test.writer.run([`INSERT INTO u VALUES(zeroblob(${ENTRY_CHANGES_BYTES_MAX}))`]);
  deepStrictEqual(test.streamed(start, ["t"]), [
    ...[start, `${start + 1} INSERT`, `${start + 3} UPDATE,SCHEMA`, `${start + 6} LOST`],
  ]);
  deepStrictEqual(test.streamed(start - 1), [start]);
  strictEqual(test.sent(), "");
});

Deno.test("events stay until they are both delivered and too old for subscribers", () => {
  using test = new Setup("CREATE TABLE t(a)");
  const start = test.retain();
  for (const value of [1, 2, 3]) test.writer.run([`INSERT INTO t VALUES(${value})`]);
  const sent = (): unknown => JSON.parse(`[${test.sent()}]`).map(({ index = 0 }) => index - start);
  test.keep(start + 1);
  deepStrictEqual([sent(), test.streamed(start).length], [[2, 3], 4]);
  test.retain(start + 3);
  deepStrictEqual(sent(), [2, 3]);
  deepStrictEqual(test.streamed(start + 1), [
    start + 1,
    `${start + 2} INSERT`,
    `${start + 3} INSERT`,
  ]);
  test.keep(start + 3);
  test.retain(start + 3);
  deepStrictEqual([sent(), test.streamed(start + 2)], [[], [start + 2, `${start + 3} INSERT`]]);
});

for (const level of [6, 7]) {
  Deno.test(`an event with a future time ${level < 7 ? "keeps" : "expires with"} the later ones at feature level ${level}`, () => {
    using test = new Setup("CREATE TABLE t(a)", { hasEndpoint: false });
    const { writer } = test;
    const apply = (command: Parameters<typeof encodeCommand>[0]): unknown =>
      writer.apply([{ ...entry(writer.nextIndex, []), payload: encodeCommand(command) }]);
    apply({ kind: "raise_level", level });
    const start = test.retain();
    writer.run(["INSERT INTO t VALUES(1)"], { nowMs: EPOCH_MS + 365 * 86_400_000 });
    apply({ kind: "set_time", nowMs: EPOCH_MS });
    for (const value of [3, 4]) writer.run([`INSERT INTO t VALUES(${value})`]);
    const keptAfter = (firstIndex: number): unknown => {
      test.retain(firstIndex);
      return test.streamed(start + 4)[0];
    };
    strictEqual(keptAfter(start + 3), start);
    strictEqual(keptAfter(start + 4), level < 7 ? start : start + 3);
  });
}

Deno.test("an endpoint that is added later gets no earlier events, and no gap", () => {
  using test = new Setup("CREATE TABLE t(a)", { hasEndpoint: false });
  test.retain();
  test.writer.run(["INSERT INTO t VALUES(1)"]);
  test.keep(0);
  test.writer.run(["INSERT INTO t VALUES(2)"]);
  match(test.sent(), /^\{[^[]*\[\{[^}]*"after":\{"a":2\}\}\]\}$/);
});
