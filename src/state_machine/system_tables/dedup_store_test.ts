import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { FORMAT } from "../../command/request.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import { anyPositionOf, type DedupId } from "../../command/deduplication.ts";
import { logIndex, term } from "../../base/names/ids.ts";
import { WriterSteps } from "../../node/requests/transaction/writer_steps.ts";
import { Connection } from "../../sqlite/connection.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import {
  ID_GENERATION,
  KEPT_ANSWER_BYTES_MAX,
  KEY_AGE_MS_MAX,
  KEYS_BYTES_MAX,
  KEYS_COUNT_MAX,
  KEYS_EXPIRED_AT_ONCE,
  SESSION_OUTSTANDING_MAX,
  SESSIONS_MAX,
} from "../shared/determinism/replicated_limits.ts";
import {
  contentOf,
  entry,
  type EntrySettings,
  type ShortStatement,
  TestWriter,
} from "../testing/fixtures.ts";
import { runStatement, stepsOn } from "../testing/transactions.ts";

const ENTRY_ELAPSED_MS = 10_000;
const INSERT: readonly ShortStatement[] = ["INSERT INTO t(v) VALUES('a')"];

function keyed(key: string, more: { readonly user?: string; readonly format?: number } = {}): {
  readonly retry: DedupId;
} {
  return { retry: { kind: "key", user: more.user ?? "", key, format: more.format ?? 0 } };
}

function session(
  sequence: number,
  more: { readonly lowest?: number; readonly bootNonce?: bigint } = {},
): { readonly retry: DedupId } {
  const { lowest: lowestOutstanding = 0, bootNonce = 7n } = more;
  return {
    retry: { kind: "session", nodeId: 3, bootNonce, sequence, lowestOutstanding, format: 0 },
  };
}

/** A writer with a table `t`. */
class Setup implements Disposable {
  readonly folder = new TemporaryFolder();
  readonly path = this.folder.file("a.sqlite");
  writer = new TestWriter(this.path);

  constructor() {
    this.writer.run(["CREATE TABLE t(id INTEGER PRIMARY KEY, v)"]);
  }

  run(statements: readonly ShortStatement[], settings: EntrySettings = {}): string {
    return this.writer.run(statements, settings);
  }

  open(nodeId: number, bootNonce: bigint, seenIndex: number): string {
    const payload = encodeCommand({ kind: "open_session", nodeId, bootNonce, seenIndex });
    const { answers } = this.writer.apply([{
      ...entry(this.writer.nextIndex, []),
      index: logIndex(this.writer.nextIndex),
      term: term(1),
      payload,
    }]);
    return JSON.stringify(answers[0]);
  }

  count(): string {
    return this.writer.rows("SELECT count(*) FROM t");
  }

  /** Reads or changes the system tables, and restarts the writer. */
  secretly(sql: string): string {
    this.reopen();
    using connection = Connection.open(testLibrary(), { path: this.path, mode: "readwrite" });
    setSwitches(connection, { noCheckpointOnClose: true });
    return JSON.stringify(
      connection.query(sql),
      (_, value) => typeof value === "bigint" ? Number(value) : value,
    );
  }

  reopen(): void {
    this.writer[Symbol.dispose]();
    this.writer = TestWriter.reopen(this.path);
  }

  [Symbol.dispose](): void {
    this.writer[Symbol.dispose]();
    this.folder[Symbol.dispose]();
  }
}

Deno.test("a key's second write does not run, and returns the first result with its index", () => {
  using test = new Setup();
  const index = test.writer.nextIndex;
  const first = test.run(INSERT, keyed("k"));
  strictEqual(first, '[{"last_insert_id":1,"rows_affected":1}]');
  strictEqual(test.run(INSERT, keyed("k")), `=${index} ${first}`);
  test.reopen();
  strictEqual(
    test.run(INSERT, { ...keyed("k"), nowMs: 5, seed: 9n, timeoutMs: 77 }),
    `=${index} ${first}`,
  );
  strictEqual(test.count(), "[[1]]");
});

Deno.test("a key's second write does not run in the same batch either", () => {
  using test = new Setup();
  const index = test.writer.nextIndex;
  const entries = [0, 1, 2].map((at) => entry(index + at, INSERT, keyed("k")));
  const { answers } = test.writer.apply(entries);
  const results = '[{"last_insert_id":1,"rows_affected":1}]';
  deepStrictEqual(answers, [results, { results, index }, { results, index }]);
  strictEqual(test.count(), "[[1]]");
});

Deno.test("keys of different users, and different keys of one user, are independent", () => {
  using test = new Setup();
  for (const user of ["", "bob", "é"]) {
    for (const key of ["k", "l"]) test.run(INSERT, keyed(key, { user }));
  }
  strictEqual(test.count(), "[[6]]");
});

Deno.test("a different request with the same key is rejected: SQL, values, options, result format", () => {
  using test = new Setup();
  const first: readonly ShortStatement[] = [["INSERT INTO t(v) VALUES(?)", 1]];
  test.run(first, keyed("k"));
  const others: [readonly ShortStatement[], EntrySettings][] = [
    [[["INSERT INTO t(v) VALUES(?)", 2]], keyed("k")],
    [[["INSERT INTO t(v) VALUES(?) ", 1]], keyed("k")],
    [[...first, ...first], keyed("k")],
    [first, { ...keyed("k"), transaction: true }],
    [first, { ...keyed("k"), rows: true }],
    [first, keyed("k", { format: FORMAT.associative })],
  ];
  for (const [statements, settings] of others) {
    match(
      test.run(statements, settings),
      /^!Idempotency-Key was used before, with another request$/,
    );
  }
  strictEqual(test.count(), "[[1]]");
});

Deno.test("a result is stored whether or not a client waits, including errors, rows and VACUUM", () => {
  using test = new Setup();
  test.run([
    "CREATE TABLE d(p REFERENCES t(id) DEFERRABLE INITIALLY DEFERRED)",
    "PRAGMA foreign_keys=ON",
  ]);
  const cases: [readonly ShortStatement[], EntrySettings][] = [
    [["INSERT INTO t(id) VALUES(1)", "INSERT INTO t(id) VALUES(1)", "nonsense"], {}],
    [["INSERT INTO t(v) VALUES('x') RETURNING id, v", "SELECT 1 AS one"], { rows: true }],
    [["INSERT INTO d VALUES(99)"], { transaction: true }],
    [["INSERT OR ROLLBACK INTO t(id) VALUES(1)"], {}],
    [["VACUUM"], {}],
    [["DROP TABLE d"], {}],
  ];
  cases.forEach(([statements, settings], at) => {
    const nobody = { ...settings, ...keyed(`k${at}`), format: undefined };
    strictEqual(test.run(statements, nobody), "");
    const again = test.run(statements, { ...settings, ...keyed(`k${at}`) });
    const plain = again.replace(/^=\d+ /, "");
    using fresh = new Setup();
    fresh.run([
      "CREATE TABLE d(p REFERENCES t(id) DEFERRABLE INITIALLY DEFERRED)",
      "PRAGMA foreign_keys=ON",
    ]);
    cases.slice(0, at).forEach(([before, how]) => fresh.run(before, how));
    strictEqual(plain, fresh.run(statements, settings));
  });
});

Deno.test("a result with timings is stored and returned without statement times", () => {
  using test = new Setup();
  const named = { ...keyed("k", { format: FORMAT.timings }), format: FORMAT.timings };
  const first = test.run(INSERT, named);
  strictEqual(first, '[{"last_insert_id":1,"rows_affected":1}]');
  strictEqual(test.run(INSERT, named), `=3 ${first}`);
});

Deno.test("a result over 64 KiB is not stored: a retry does not run and returns an error", () => {
  using test = new Setup();
  const text = (
    bytes: number,
  ): ShortStatement => ["INSERT INTO t(v) VALUES(?) RETURNING v", "x".repeat(bytes)];
  const overhead = '[{"columns":["v"],"types":["text"],"values":[[""]]}]'.length;
  const fits = [text(KEPT_ANSWER_BYTES_MAX - overhead)];
  const first = test.run(fits, keyed("fits"));
  strictEqual(first.length, KEPT_ANSWER_BYTES_MAX);
  strictEqual(test.run(fits, keyed("fits")), `=3 ${first}`);
  const over = [text(KEPT_ANSWER_BYTES_MAX - overhead + 1)];
  test.run(over, keyed("over"));
  match(
    test.run(over, keyed("over")),
    /^!Cannot repeat the answer of entry 5: its answer, over 65536/,
  );
  const wide: readonly ShortStatement[] = [[
    "INSERT INTO t(v) VALUES(?) RETURNING v",
    "é".repeat(KEPT_ANSWER_BYTES_MAX / 2),
  ]];
  test.run(wide, keyed("wide"));
  match(test.run(wide, keyed("wide")), /^!Cannot repeat the answer/);
  strictEqual(test.count(), "[[3]]");
});

Deno.test("a node without a client encodes less, but stores the same result", () => {
  const rows = (count: number, letter = "x") =>
    `SELECT printf('%.*c', 1000, '${letter}') FROM generate_series(1, ${count})`;
  const fail = "INSERT INTO t(id) VALUES('text')";
  const NOT_KEPT = /^!Cannot repeat the answer/;
  const requests: readonly [readonly ShortStatement[], RegExp][] = [
    [[...INSERT, rows(60)], /^=.*xxx/],
    [[...INSERT, rows(500)], NOT_KEPT],
    [[rows(40), rows(40)], NOT_KEPT],
    // It has fewer characters than can be stored, but more bytes.
    [["BEGIN", rows(30, "数"), fail, "COMMIT"], NOT_KEPT],
    [["BEGIN", rows(40), rows(40), fail, "COMMIT"], NOT_KEPT],
    [["BEGIN", rows(40), fail, "COMMIT"], /^=.*rolled back/],
    [[`${rows(500)}; SELECT 'last'`], /^=.*last/],
    [[`${rows(500)} UNION ALL SELECT json('{')`], /^=.*malformed JSON/],
  ];
  const [withClient, without] = [0, undefined].map((format) => {
    using test = new Setup();
    for (const [at, [statements, repeated]] of requests.entries()) {
      const settings = { ...keyed(`${at}`), rows: true };
      const first = test.run(statements, { ...settings, format });
      match(first, format === undefined ? /^$/ : /^\[/);
      match(test.run(statements, settings), repeated);
    }
    return contentOf(test.path);
  });
  strictEqual(withClient, without);
});

Deno.test("a key expires by the log clock, regardless of the wall clock, and never early", () => {
  using test = new Setup();
  test.run(INSERT, { ...keyed("k"), nowMs: 1 });
  const entries = KEY_AGE_MS_MAX / ENTRY_ELAPSED_MS;
  const later = { elapsedMs: ENTRY_ELAPSED_MS, nowMs: Date.UTC(2400, 0, 1) };
  for (let at = 1; at < entries; at++) test.run(["SELECT 1"], later);
  // A retry does not extend the key's lifetime.
  match(test.run(INSERT, { ...keyed("k"), elapsedMs: ENTRY_ELAPSED_MS - 1 }), /^=/);
  test.run(INSERT, { ...keyed("other"), elapsedMs: 0 });
  match(test.run(INSERT, keyed("k")), /^=/);
  test.run(INSERT, { ...keyed("one"), elapsedMs: 1 });
  strictEqual(test.run(INSERT, keyed("k")), '[{"last_insert_id":4,"rows_affected":1}]');
});

Deno.test("one entry advances the log clock by at most 10 seconds", () => {
  using test = new Setup();
  const payload = entry(test.writer.nextIndex, INSERT, {}).payload.slice();
  payload[14] = 0xff;
  payload[15] = 0xff;
  test.writer.apply([{ ...entry(test.writer.nextIndex, INSERT), payload }]);
  strictEqual(test.writer.writer.record.logClockMs, ENTRY_ELAPSED_MS);
});

Deno.test("a few keys expire with each new one, oldest first", () => {
  using test = new Setup();
  for (let at = 0; at < 20; at++) test.run(INSERT, keyed(`k${at}`));
  test.secretly(`UPDATE sqlite_dust_key_age SET clock_ms = -${KEY_AGE_MS_MAX} WHERE number <= 10`);
  test.run(INSERT, keyed("new"));
  strictEqual(
    test.secretly("SELECT min(number), count(*) FROM sqlite_dust_key_age"),
    `[[${KEYS_EXPIRED_AT_ONCE + 1},${21 - KEYS_EXPIRED_AT_ONCE}]]`,
  );
  test.run(INSERT, keyed("newer"));
  strictEqual(test.secretly("SELECT min(number), count(*) FROM sqlite_dust_key_age"), "[[11,12]]");
  strictEqual(test.secretly("SELECT count(*) FROM sqlite_dust_key"), "[[12]]");
});

Deno.test("a full table rejects new keys, by count and by bytes, until the oldest key has expired", () => {
  const changes = [
    [
      `UPDATE sqlite_dust_key_age SET number = number - ${KEYS_COUNT_MAX - 3} WHERE number = 1`,
      "SELECT 'with the third it is full'",
    ],
    [
      `UPDATE sqlite_dust_key_age SET total_bytes = ${KEYS_BYTES_MAX - 1} WHERE number = 2`,
      `UPDATE sqlite_dust_key_age SET total_bytes = ${KEYS_BYTES_MAX} WHERE number = 2`,
    ],
  ] as const;
  for (const [below, full] of changes) {
    using test = new Setup();
    test.run(INSERT, keyed("a"));
    test.run(INSERT, keyed("b"));
    test.secretly(below);
    test.reopen();
    match(test.run(INSERT, keyed("c")), /^\[/);
    test.secretly(full);
    const before = test.count();
    match(
      test.run(INSERT, keyed("d")),
      /^!Cannot take another Idempotency-Key: \d+ are remembered/,
    );
    match(test.run(INSERT, keyed("c")), /^=/);
    match(test.run(INSERT), /^\[/);
    strictEqual(test.count(), before.replace("3", "4"));
    test.secretly("UPDATE sqlite_dust_key_age SET clock_ms = clock_ms - 1e9 WHERE number < 2");
    match(test.run(INSERT, keyed("d")), /^\[/);
  }
});

Deno.test("keys of a rolled-back batch do not count toward the limits", () => {
  using test = new Setup();
  test.run(["CREATE TABLE rb(x UNIQUE ON CONFLICT ROLLBACK)", "INSERT INTO rb VALUES(1)"]);
  const next = test.writer.nextIndex;
  test.writer.apply([
    entry(next, INSERT, keyed("a")),
    entry(next + 1, ["INSERT INTO rb VALUES(1)"], keyed("b")),
    entry(next + 2, INSERT, keyed("c")),
  ]);
  strictEqual(
    test.secretly("SELECT number, key FROM sqlite_dust_key_age"),
    '[[1,"a"],[2,"b"],[3,"c"]]',
  );
});

Deno.test("a write without a key or session touches no deduplication table", () => {
  using test = new Setup();
  const counts =
    `SELECT (SELECT count(*) FROM sqlite_dust_key), (SELECT count(*) FROM sqlite_dust_key_age),
    (SELECT count(*) FROM sqlite_dust_session), (SELECT count(*) FROM sqlite_dust_answer)`;
  for (let at = 0; at < 10; at++) test.run(INSERT);
  strictEqual(test.secretly(counts), "[[0,0,0,0]]");
});

Deno.test("deduplication does not affect the counters of later entries (Q6)", () => {
  using test = new Setup();
  test.run(INSERT, keyed("k"));
  const shown = ["SELECT changes(), total_changes(), last_insert_rowid()"];
  match(test.run(shown, { rows: true, applyVersion: 7 }), /"values":\[\[0,0,1\]\]/);
  strictEqual(
    test.run(["CREATE TABLE u(x)"], { applyVersion: 8 }),
    '[{"last_insert_id":1,"rows_affected":1}]',
  );
  const { lastWriteIndex } = test.writer.writer.record;
  test.run(INSERT, keyed("k"));
  test.run(["SELECT 1"], { rows: true, ...keyed("read") });
  strictEqual(test.writer.writer.record.lastWriteIndex, lastWriteIndex);
});

Deno.test("clients cannot read, write or list the deduplication tables", () => {
  using test = new Setup();
  for (const name of ["key", "key_age", "session", "answer"]) {
    match(
      test.run([`SELECT * FROM sqlite_dust_${name}`], { rows: true }),
      /prohibited|not authorized/,
    );
    match(test.run([`DELETE FROM sqlite_dust_${name}`]), /not authorized/);
  }
  strictEqual(test.writer.rows("SELECT name FROM sqlite_schema"), '[["t"]]');
  strictEqual(
    test.writer.rows("SELECT sql FROM sqlite_schema WHERE type='index'"),
    '[{"columns":["sql"],"types":["text"]}]',
  );
});

Deno.test("a forwarded write runs once; its result is stored until the sender no longer needs it (X1)", () => {
  using test = new Setup();
  strictEqual(test.open(3, 7n, 0), '"[]"');
  const index = test.writer.nextIndex;
  const first = test.run(INSERT, session(0));
  test.reopen();
  strictEqual(test.run(INSERT, session(0)), `=${index} ${first}`);
  strictEqual(test.run(INSERT, session(2)), '[{"last_insert_id":2,"rows_affected":1}]');
  strictEqual(test.run(INSERT, session(1)), '[{"last_insert_id":3,"rows_affected":1}]');
  match(test.run(INSERT, session(2)), /^=/);
  test.run(INSERT, session(3, { lowest: 2 }));
  strictEqual(test.secretly("SELECT sequence FROM sqlite_dust_answer"), "[[2],[3]]");
  match(test.run(INSERT, session(1)), /^!Cannot apply forwarded write: its sender has given it up/);
  match(test.run(INSERT, session(2)), /^=/);
  strictEqual(test.count(), "[[4]]");
});

Deno.test("a forwarded write from an unknown session or an exited process is rejected (X1)", () => {
  using test = new Setup();
  match(test.run(INSERT, session(0)), /^!Cannot apply forwarded write: its session is not known/);
  test.open(3, 7n, 0);
  test.run(INSERT, session(0));
  strictEqual(test.open(3, 8n, test.writer.writer.record.appliedIndex), '"[]"');
  match(test.run(INSERT, session(0)), /its session is not known/);
  match(test.run(INSERT, session(1)), /its session is not known/);
  match(test.run(INSERT, session(0, { bootNonce: 8n })), /^\[/);
  strictEqual(test.count(), "[[2]]");
});

Deno.test("a duplicate or late session opening does not restore an earlier session", () => {
  using test = new Setup();
  const seenIndex = test.writer.writer.record.appliedIndex;
  test.open(3, 7n, seenIndex);
  test.run(INSERT, session(0));
  strictEqual(test.open(3, 7n, seenIndex), '"[]"');
  match(test.run(INSERT, session(0)), /^=/);
  test.open(3, 8n, test.writer.writer.record.appliedIndex);
  match(test.open(3, 7n, seenIndex), /its node has a later one.*session_refused/);
  match(test.run(INSERT, session(0)), /its session is not known/);
  strictEqual(test.count(), "[[1]]");
});

Deno.test("sessions and their outstanding writes are bounded", () => {
  using test = new Setup();
  test.open(3, 7n, 0);
  match(test.run(INSERT, session(SESSION_OUTSTANDING_MAX)), /^!.*too many that are not answered/);
  match(test.run(INSERT, session(SESSION_OUTSTANDING_MAX - 1)), /^\[/);
  match(test.run(INSERT, session(SESSION_OUTSTANDING_MAX, { lowest: 1 })), /^\[/);
  for (let node = 10; node < 10 + SESSIONS_MAX - 1; node++) test.open(node, 1n, 0);
  test.run(INSERT, session(SESSION_OUTSTANDING_MAX + 1, { lowest: 9 }));
  test.open(5000, 1n, 0);
  strictEqual(
    test.secretly("SELECT count(*), min(node_id) FROM sqlite_dust_session"),
    `[[${SESSIONS_MAX},3]]`,
  );
  strictEqual(test.secretly("SELECT count(*) FROM sqlite_dust_session WHERE node_id=10"), "[[0]]");
});

/** Writes with request ids, at a time that the test advances. */
class IdSetup extends Setup {
  nowMs = 1_900_000_000_000;
  #count = 0;

  send(id: string, { sinceMs = this.nowMs, statements = INSERT, elapsedMs = 0, note = "" } = {}) {
    this.nowMs += elapsedMs;
    const retry = { kind: "request", id, sinceMs, note, format: 0 } as const;
    const seed = BigInt(this.#count++);
    return this.run(statements, { retry, nowMs: this.nowMs, elapsedMs, seed, rows: true });
  }

  /** Each second has a write. */
  pass(seconds: number): void {
    for (let at = 0; at < seconds; at++) {
      this.send(`other-${this.#count}`, { elapsedMs: 1000, statements: ["UPDATE t SET v = v"] });
    }
  }
}

Deno.test("a request id is remembered for a minute, and a later repeat is refused (X3)", () => {
  using test = new IdSetup();
  test.pass(59);
  const [sinceMs, index] = [test.nowMs, test.writer.nextIndex];
  const first = test.send("a");
  test.pass(60);
  test.reopen();
  strictEqual(test.send("a", { sinceMs }), `=${index} ${first}`);
  test.pass(65);
  match(test.send("a", { sinceMs }), /too old to tell/);
  match(test.send("never sent", { sinceMs }), /too old to tell/);
  strictEqual(test.count(), "[[1]]");
});

Deno.test("a transaction's entry has no effect if its rollback has come first (X3)", async () => {
  for (const isRolledBack of [false, true]) {
    using test = new IdSetup();
    const transaction = new WriterSteps({
      ...{ id: 1, stateMachine: stepsOn(test.writer.writer), hasLock: true, sizeBytesMax: 1e6 },
      ...{ start: { nowMs: test.nowMs, seed: [1, 0] }, connection: undefined, rowids: undefined },
      commitId: () => ({ id: "a", sinceMs: test.nowMs }),
    });
    for (const sql of ["BEGIN", "INSERT INTO t(v) VALUES(1)"]) {
      await runStatement(transaction, { sql, positional: [], named: [] });
    }
    const payload = transaction.entry() as Uint8Array;
    transaction.close();
    // Without a note, the lookup only asks.
    test.send("a", { statements: [], note: isRolledBack ? "rolled back" : "" });
    test.writer.apply([{ ...entry(test.writer.nextIndex, []), payload }]);
    strictEqual(test.count(), isRolledBack ? "[[0]]" : "[[1]]");
  }
});

Deno.test("request ids take no more space after an hour than after five minutes (X3)", () => {
  using test = new IdSetup();
  test.pass(3600);
  const [[count]] = JSON.parse(test.secretly("SELECT count(*) FROM sqlite_dust_key"));
  ok(count > 60 && count < 200, String(count));
});

Deno.test("large results end a generation of request ids early, and are not kept beyond its size (X3)", () => {
  using test = new IdSetup();
  const statements = ["INSERT INTO t(v) VALUES(1) RETURNING printf('%.60000c', 'x')"];
  const count = Math.ceil(ID_GENERATION.bytesMax / 60_000) + 1;
  for (let at = 0; at < count; at++) test.send(`id-${at}`, { statements });
  match(test.send("id-0", { statements }), /xxx/);
  match(test.send(`id-${count - 1}`, { statements }), /was not kept/);
  strictEqual(test.count(), `[[${count}]]`);
  test.pass(16);
  test.send("next", { statements });
  match(test.send("next", { statements }), /xxx/);
});

Deno.test("a lookup with a note decides against a write that comes later, but not one that came before (X3)", () => {
  using test = new IdSetup();
  test.send("early");
  for (const id of ["early", "late"]) test.send(id, { statements: [], note: "rolled back" });
  match(test.send("early"), /"last_insert_id":1/);
  match(test.send("late"), /rolled back/);
  strictEqual(test.count(), "[[1]]");
});

Deno.test("an id from the future is refused, since it would be forgotten before it counts as old (X3)", () => {
  using test = new IdSetup();
  match(test.send("a", { sinceMs: test.nowMs + 1 }), /ahead of the cluster/);
  strictEqual(test.count(), "[[0]]");
});

Deno.test("a lookup of any position finds the attempts of its own key only, or gives the time (X3)", () => {
  using test = new IdSetup();
  const lookUp = (key: string): string => test.send(anyPositionOf(key), { statements: [] });
  for (const id of ["piped,3.0:ann", "plain:ann", "key-12:ann"]) test.send(id);
  for (const key of ["piped", "plain"]) match(lookUp(key), /^=\d+ a/);
  strictEqual(lookUp("key-1"), `n${test.nowMs}`);
});

Deno.test("an id without a time finds the key that Dust 0.8 has stored (X2)", () => {
  using test = new IdSetup();
  const index = test.writer.nextIndex;
  const retry = { kind: "key", user: "ann", key: "order:1", format: 0 } as const;
  const first = test.run(INSERT, { retry, nowMs: test.nowMs, rows: true });
  strictEqual(test.send("order:1:ann", { sinceMs: 0 }), `=${index} ${first}`);
  test.send("order:1:bob", { sinceMs: 0 });
  strictEqual(test.count(), "[[2]]");
});
