/**
 * Property test: a backup of a generated database, once loaded, has the same content and gives the
 * same answers, as a file and as SQL. `DUST_BACKUP_SEEDS=200` tries more seeds.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { logIndex, term } from "../../../src/base/names/ids.ts";
import { quoteName } from "../../../src/base/names/quote_name.ts";
import { runOnThread } from "../../../src/base/os/deno_worker_thread.ts";
import { Connection } from "../../../src/sqlite/connection.ts";
import { SqliteError } from "../../../src/sqlite/errors.ts";
import { ClockVfs } from "../../../src/sqlite/hooks/clock_vfs.ts";
import {
  TemporaryFolder,
  testLibrary,
  testLibraryLocation,
} from "../../../src/sqlite/testing/fixtures.ts";
import type {
  BackupJob,
  makeBackup,
} from "../../../src/state_machine/jobs/backup/backup_worker.ts";
import {
  installDeterministicMath,
  installWriterFunctions,
} from "../../../src/state_machine/shared/determinism/deterministic_functions.ts";
import { RandomSource } from "../../../src/state_machine/shared/determinism/random_source.ts";
import { copyState } from "../../../src/state_machine/jobs/files/state_file.ts";
import { restore, runOnState } from "../../../src/state_machine/testing/loads.ts";
import { contentHashes } from "./content_hash.ts";
import { encodeEntry, type GeneratedEntry, generateLog } from "./generated_log.ts";
import { MANNERS } from "./manners.ts";
import { Replica } from "./replica.ts";

const SEED_COUNT = Number(Deno.env.get("DUST_BACKUP_SEEDS") ?? 8);
const STATEMENTS = 800;

/** Queries that write, depend on the connection or the file's layout, or may not end. */
const UNREPEATABLE =
  /changes|last_insert|optimize|sqlite_|pragma_|dbstat|RECURSIVE|rtree(?:depth|node)/i;

const CLOCK = new ClockVfs(testLibrary(), "round-trip");
CLOCK.setTimeMs(Date.UTC(2024, 1, 28));

function applyLog(replica: Replica, log: readonly GeneratedEntry[]): void {
  for (const entry of log) {
    const position = { index: logIndex(replica.record.appliedIndex + 1), term: term(1) };
    const rest = { payload: encodeEntry(entry), format: 0, configuration: undefined };
    replica.apply([{ ...position, kind: "normal", ...rest }], entry.number);
  }
}

async function backUp(from: string, to: string, format: "binary" | "sql"): Promise<string> {
  copyState(testLibrary(), { from, to, isDurable: false });
  const request = { format, vacuum: false, compress: false, tables: [] };
  const job: BackupJob = { library: testLibraryLocation(), path: to, request };
  const url = new URL("../../../src/state_machine/jobs/backup/backup_worker.ts", import.meta.url);
  return await runOnThread<typeof makeBackup>(url, job);
}

/** The results of the log's own queries, and of reading the schema, each view and each virtual table. */
function answersOf(path: string, log: readonly GeneratedEntry[]): Record<string, unknown> {
  using connection = Connection.open(testLibrary(), { path, mode: "readwrite", vfs: CLOCK.name });
  const random = new RandomSource();
  installDeterministicMath(connection);
  installWriterFunctions(connection, random);
  const queries = log.flatMap(({ statements }) => statements)
    .filter(({ sql, values }) => /^SELECT [^;]*$/.test(sql) && values.length === 0)
    .map(({ sql }) => sql).filter((sql) => !UNREPEATABLE.test(sql));
  const objects = connection.query(
    "SELECT name, sql FROM sqlite_schema WHERE rootpage=0 AND type<>'trigger'",
  );
  for (const [name, sql] of objects) {
    if (UNREPEATABLE.test(String(sql))) continue;
    const table = quoteName(String(name));
    queries.push(`SELECT * FROM ${table} ORDER BY 1`);
    if (!/USING fts[345]\(/.test(String(sql))) continue;
    for (const letter of "abcdefghijklmnopqrstuvwxyz0123456789") {
      queries.push(`SELECT rowid FROM ${table} WHERE ${table} MATCH '${letter}*'`);
    }
  }
  queries.push(
    "SELECT type, name, sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite%' ORDER BY 1, 2",
    "SELECT * FROM sqlite_sequence ORDER BY 1",
    "SELECT * FROM sqlite_stat1 ORDER BY 1, 2, 3",
    ...["PRAGMA user_version", "PRAGMA application_id"],
  );
  return Object.fromEntries(queries.map((sql) => {
    random.seed(1, 2);
    try {
      return [sql, connection.query(sql)];
    } catch (error) {
      if (!(error instanceof SqliteError) || error.class !== "result") throw error;
      return [sql, error.message];
    }
  }));
}

/** Hashes of the users' tables. A dump fills virtual tables again, so their shadow tables may differ. */
function tablesOf(path: string, { hasShadows }: { readonly hasShadows: boolean }): unknown {
  using connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
  const shadows = connection.query("SELECT name FROM pragma_table_list WHERE type='shadow'").flat();
  const hashes = Object.entries(contentHashes(path)).filter(([name]) =>
    !name.startsWith("sqlite_") && (hasShadows || !shadows.includes(name))
  );
  return Object.fromEntries(hashes);
}

for (let seed = 1; seed <= SEED_COUNT; seed++) {
  Deno.test(`A loaded backup has the same content and gives the same answers (seed ${seed})`, async () => {
    using folder = new TemporaryFolder();
    const [manner] = MANNERS;
    ok(manner !== undefined);
    const log = generateLog(seed, STATEMENTS);
    using replica = new Replica({ manner, folder: folder.path, seed, told: undefined });
    applyLog(replica, log);
    const answers = answersOf(replica.path, log);
    const withRows = Object.values(answers).filter((rows) =>
      Array.isArray(rows) && rows.length > 0
    );
    ok(withRows.length > 10, `Only ${withRows.length} queries return rows`);

    const backup = await backUp(replica.path, folder.file("file"), "binary");
    const file = await restore(folder, backup);
    const dump = Deno.readFileSync(await backUp(replica.path, folder.file("dump"), "sql"));
    const { path: script, reply } = await runOnState(folder, dump);
    strictEqual(reply.kind, "prepared", reply.results);
    for (const [path, hasShadows] of [[file, true], [script, false]] as const) {
      deepStrictEqual(tablesOf(path, { hasShadows }), tablesOf(replica.path, { hasShadows }));
      const loaded = answersOf(path, log);
      for (const [sql, rows] of Object.entries(answers)) {
        deepStrictEqual({ sql, hasShadows, rows: loaded[sql] }, { sql, hasShadows, rows });
      }
    }
  });
}
