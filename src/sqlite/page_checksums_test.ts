import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import * as fc from "fast-check";
import { crc32c } from "../base/checksums/crc32c.ts";
import { assertProperty } from "../base/testing/property.ts";
import { Backup } from "./backup.ts";
import { Connection } from "./connection.ts";
import {
  beginWithChecksums,
  hasChecksums,
  letVacuumAddChecksums,
  PageVerifier,
} from "./page_checksums.ts";
import { pinnedOnly, TemporaryFolder, testLibrary } from "./testing/fixtures.ts";
import { copyTrees } from "./tree_copy.ts";

const PAGE_BYTES = 4096;
const BAD_PAGE = { isBadPage: true, message: "a page does not match its checksum" };

function crcByBits(bytes: Uint8Array, seed: number): number {
  let crc = ~seed;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = crc >>> 1 ^ (crc & 1) * 0x82f63b78;
  }
  return ~crc >>> 0;
}

/** With an index, overflow pages, free pages, and a virtual table. */
const CONTENT = `CREATE TABLE t(a, b); CREATE INDEX i ON t(a); CREATE VIRTUAL TABLE f USING fts5(x);
  INSERT INTO t SELECT value, zeroblob(value % 7 * 1500) FROM generate_series(1, 30);
  INSERT INTO f VALUES('some words'); DELETE FROM t WHERE a % 4 = 0;`;

function open(path: string): Connection {
  return Connection.open(testLibrary(), { path, mode: "create" });
}

function create(path: string, sql = CONTENT): void {
  using connection = open(path);
  connection.exec("PRAGMA synchronous=OFF");
  beginWithChecksums(connection);
  connection.exec(`${sql}; COMMIT`);
}

/** By the documented format, with another implementation of CRC-32C. */
function wrongPages(path: string, pageBytes = PAGE_BYTES): number[] {
  const bytes = Deno.readFileSync(path);
  const view = new DataView(bytes.buffer);
  strictEqual(new TextDecoder().decode(bytes.subarray(96, 100)), "Dust");
  const numbers = Array.from({ length: bytes.length / pageBytes }, (_, at) => at + 1);
  return numbers.filter((number) => {
    const [from, to] = [(number - 1) * pageBytes, number * pageBytes - 4];
    return crcByBits(bytes.subarray(from, to), number ^ view.getUint32(88)) !== view.getUint32(to);
  });
}

function readAll(path: string): unknown {
  using connection = open(path);
  return connection.query("PRAGMA integrity_check");
}

Deno.test(
  pinnedOnly("Both CRC codes give each page of any size the documented checksum (S7)"),
  () => {
    const choose = testLibrary().symbols.dust_choose_crc_code;
    using folder = new TemporaryFolder();
    for (const isPortable of [1, 0]) {
      choose?.(isPortable);
      for (const pageBytes of [512, 4096, 8192, 65_536]) {
        const path = folder.file(`${isPortable}-${pageBytes}`);
        using connection = open(path);
        connection.exec(`PRAGMA synchronous=OFF; PRAGMA page_size=${pageBytes}; ${CONTENT}`);
        letVacuumAddChecksums(connection);
        connection.exec("VACUUM; DELETE FROM t WHERE a > 20");
        deepStrictEqual(wrongPages(path, pageBytes), []);
      }
    }
  },
);

Deno.test(pinnedOnly("crc32c() is right through the library, in any kind of buffer"), async () => {
  ok(testLibrary().symbols.dust_crc32c !== null);
  const size = 10_000;
  const buffers = [
    new ArrayBuffer(size),
    new ArrayBuffer(size, { maxByteLength: 2 * size }),
    new SharedArrayBuffer(size),
  ];
  const place = fc.nat(size - 3);
  await assertProperty(fc.property(fc.nat(2 ** 32 - 1), place, place, (seed, one, other) => {
    const [from, to] = [Math.min(one, other), Math.max(one, other)];
    for (const buffer of buffers) {
      const bytes = new Uint8Array(buffer, 3);
      bytes.set(bytes.map((_, at) => Math.imul(at + seed, 0x9e3779b1) >>> 24));
      strictEqual(crc32c(bytes, seed, from, to), crcByBits(bytes.subarray(from, to), seed));
    }
  }));
});

Deno.test(pinnedOnly("A check finds a bit in any page, zeros, and a misplaced page (S7)"), () => {
  using folder = new TemporaryFolder();
  const [path, other] = [folder.file("db"), folder.file("other")];
  for (const each of [path, other]) create(each);
  const [intact, foreign] = [Deno.readFileSync(path), Deno.readFileSync(other)];
  const damaged = (change: (bytes: Uint8Array) => unknown) => {
    const bytes = intact.slice();
    change(bytes);
    Deno.writeFileSync(path, bytes);
    return bytes;
  };
  for (let from = 0; from < intact.length; from += PAGE_BYTES) {
    const page = (source: Uint8Array, at: number) => source.subarray(at, at + PAGE_BYTES);
    const changes = [
      (bytes: Uint8Array) => bytes[from + 2000] = (bytes[from + 2000] ?? 0) ^ 1,
      (bytes: Uint8Array) => bytes.fill(0, from + PAGE_BYTES - 512, from + PAGE_BYTES),
      ...from === 0 ? [] : [
        (bytes: Uint8Array) => bytes.set(page(intact, from - PAGE_BYTES), from),
        (bytes: Uint8Array) => bytes.set(page(foreign, from), from),
      ],
    ];
    for (const change of changes) {
      const bytes = damaged(change);
      throws(() => readAll(path), BAD_PAGE);
      throws(() => new PageVerifier(testLibrary()).add(bytes), BAD_PAGE);
    }
  }
  for (let bit = 0; bit < 800; bit++) {
    damaged((bytes) => bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ 1 << bit % 8);
    throws(() => readAll(path), { isCorruption: true }, `bit ${bit} of the header`);
  }
});

Deno.test(
  pinnedOnly("Queries, virtual tables and copies fail at a damaged page, also in the WAL (S7)"),
  () => {
    using folder = new TemporaryFolder();
    const path = folder.file("db");
    create(path, "CREATE TABLE t(a); CREATE VIRTUAL TABLE f USING fts5(x)");
    using writer = open(path);
    writer.exec(`PRAGMA journal_mode=WAL; INSERT INTO t VALUES(printf('%.9000c', '.') || 'marked');
    PRAGMA wal_checkpoint(TRUNCATE); INSERT INTO f VALUES('marked')`);
    for (const file of [path, `${path}-wal`]) {
      const text = new TextDecoder("latin1").decode(Deno.readFileSync(file));
      using opened = Deno.openSync(file, { write: true });
      for (const { index } of text.matchAll(/marked/g)) {
        opened.seekSync(index, Deno.SeekMode.Start);
        opened.writeSync(Uint8Array.of(0x4d));
      }
    }
    using source = open(path);
    for (const sql of ["SELECT a FROM t", "SELECT x FROM f", "SELECT rowid FROM f('marked')"]) {
      throws(() => source.query(sql), BAD_PAGE);
    }
    using target = open(folder.file("copy"));
    using backup = new Backup({ source, target });
    throws(() => backup.step(-1), BAD_PAGE);
  },
);

Deno.test(pinnedOnly("Spilled pages, rollbacks and freed pages leave valid checksums (S7)"), () => {
  using folder = new TemporaryFolder();
  for (const mode of ["DELETE", "WAL"]) {
    const path = folder.file(mode);
    create(path);
    {
      using connection = open(path);
      const add = "INSERT INTO t SELECT value, randomblob(3000) FROM generate_series(100, 200)";
      connection.exec(`PRAGMA synchronous=OFF; PRAGMA journal_mode=${mode}; PRAGMA cache_size=5;
        BEGIN; UPDATE t SET a = -a; SAVEPOINT s; UPDATE t SET a = a - 1; ${add}; ROLLBACK TO s; COMMIT;
        BEGIN; ${add}; ROLLBACK; PRAGMA cache_size=1000; BEGIN; ${add}; DELETE FROM t WHERE a > 0; COMMIT`);
    }
    deepStrictEqual(wrongPages(path), []);
  }
});

/** Each new root takes the place of a page that the same transaction may have added. */
function schemaChanges(pageBytes: number): fc.Arbitrary<string[]> {
  const table = fc.nat(7).map((number) => `t${number}`);
  const size = fc.nat(3 * pageBytes);
  const step = fc.oneof(
    fc.tuple(table, size).map(([name, size]) =>
      `CREATE TABLE IF NOT EXISTS ${name}(a /*${"x".repeat(size)}*/)`
    ),
    fc.tuple(table, size).map(([name, size]) =>
      `CREATE TABLE IF NOT EXISTS ${name}(a); INSERT INTO ${name} VALUES(printf('%.*c', ${size}, 'x'))`
    ),
    table.map((name) => `DROP TABLE IF EXISTS ${name}`),
    fc.constantFrom(
      "PRAGMA incremental_vacuum(2)",
      "SAVEPOINT s",
      "ROLLBACK TO s",
      "COMMIT; SAVEPOINT s",
    ),
  );
  return fc.array(step, { minLength: 10, maxLength: 40 });
}

for (const journal of ["WAL", "DELETE"]) {
  Deno.test(
    pinnedOnly(`The pages that auto_vacuum moves have checksums, in ${journal} mode (S7)`),
    async () => {
      const settings = fc.constantFrom(1024, 4096).chain((pageBytes) =>
        fc.record({
          pageBytes: fc.constant(pageBytes),
          mode: fc.constantFrom("FULL", "INCREMENTAL"),
          cachePages: fc.constantFrom(1, 2000),
          steps: schemaChanges(pageBytes),
        })
      );
      await assertProperty(fc.property(settings, ({ pageBytes, mode, cachePages, steps }) => {
        using folder = new TemporaryFolder();
        const [plain, checked] = ["plain", "checked"].map((name) => {
          using connection = open(folder.file(name));
          connection.exec(
            `PRAGMA synchronous=OFF; PRAGMA page_size=${pageBytes}; PRAGMA auto_vacuum=${mode}; CREATE TABLE first(a)`,
          );
          if (name === "checked") letVacuumAddChecksums(connection);
          connection.exec(
            `VACUUM; PRAGMA journal_mode=${journal}; PRAGMA cache_size=${cachePages}`,
          );
          connection.exec(
            `SAVEPOINT s; ${steps.join(";")}; COMMIT; PRAGMA wal_checkpoint(TRUNCATE)`,
          );
          if (name === "checked") deepStrictEqual(wrongPages(folder.file(name), pageBytes), []);
          deepStrictEqual(connection.query("PRAGMA integrity_check"), [["ok"]]);
          connection.exec("VACUUM");
          return connection.query("SELECT name FROM sqlite_schema ORDER BY 1")
            .map(([table]) => [table, connection.query(`SELECT * FROM ${table}`)]);
        });
        deepStrictEqual(checked, plain);
      }));
    },
  );
}

Deno.test(pinnedOnly("A VACUUM adds checksums beside readers, and only if it may (S7)"), () => {
  using folder = new TemporaryFolder();
  using writer = open(folder.file("db"));
  writer.exec(`PRAGMA journal_mode=WAL; ${CONTENT} VACUUM; SELECT 1 FROM t`);
  ok(!hasChecksums(writer));
  using reader = open(writer.path);
  reader.exec("BEGIN; SELECT 1 FROM f");
  letVacuumAddChecksums(writer);
  writer.exec("VACUUM");
  deepStrictEqual(
    [reader.query("PRAGMA integrity_check"), hasChecksums(reader)],
    [[["ok"]], false],
  );
  reader.exec("COMMIT");
  deepStrictEqual([reader.query("PRAGMA integrity_check"), hasChecksums(reader)], [[["ok"]], true]);
  reader.exec("VACUUM; PRAGMA wal_checkpoint(TRUNCATE)");
  deepStrictEqual(wrongPages(writer.path), []);
});

Deno.test(
  pinnedOnly("copyTrees() keeps rows, rowids and settings, and nothing that was deleted"),
  () => {
    using folder = new TemporaryFolder();
    const settings = ["page_size", "auto_vacuum", "user_version", "application_id"];
    const queries = [
      ...settings.map((name) => `PRAGMA ${name}`),
      "SELECT type, name, tbl_name, sql FROM sqlite_schema",
      ...["rowid, * FROM t", "* FROM w", "* FROM sqlite_sequence", "* FROM f('words')"]
        .map((rest) => `SELECT ${rest}`),
    ];
    for (const [pageBytes, autoVacuum] of [[512, 0], [4096, 1], [4096, 2], [65_536, 0]] as const) {
      using source = open(folder.file(`from-${pageBytes}-${autoVacuum}`));
      source.exec(
        `PRAGMA synchronous=OFF; PRAGMA page_size=${pageBytes}; PRAGMA auto_vacuum=${autoVacuum};
      PRAGMA user_version=7; PRAGMA application_id=9; ${CONTENT}
      CREATE TABLE w(k TEXT COLLATE NOCASE, v UNIQUE, PRIMARY KEY(k DESC)) WITHOUT ROWID;
      INSERT INTO w SELECT hex(randomblob(8 + value % 50 * 20)), value FROM generate_series(1, 3000);
      CREATE TABLE s(id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO s VALUES(41); CREATE TABLE e(a);
      CREATE VIEW v AS SELECT 1; INSERT INTO t(rowid, a) VALUES(-5, 'low'), (1e15, 'secret');
      DELETE FROM t WHERE a = 'secret'`,
      );
      using target = open(folder.file(`to-${pageBytes}-${autoVacuum}`));
      copyTrees({ source, target }, { hasChecksums: true });
      using copy = open(target.path);
      for (const sql of queries) deepStrictEqual(copy.query(sql), source.query(sql));
      deepStrictEqual([readAll(copy.path), wrongPages(copy.path, pageBytes)], [[["ok"]], []]);
      ok(!Deno.readTextFileSync(copy.path).includes("secret"));
    }
  },
);
