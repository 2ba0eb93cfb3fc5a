/**
 * Checks the pages and indexes of a file that is being loaded, and rebuilds a wrong index where that
 * loses nothing. An index can be wrong after a bug of SQLite, or because it was built with another
 * sin() or another version of an extension.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { ResultCode, sqlFailureOf, unlessSqlFails } from "../../../sqlite/errors.ts";
import { dropAllModules } from "../../../sqlite/settings.ts";
import { contentOption, moduleOf } from "../../shared/schema/table_schema.ts";
import {
  configureForChecks,
  corruptionRefusal,
  dependentIndexes,
  FINDINGS_MAX,
  findPageDamage,
  firstDamage,
  isIndexFinding,
  refusal,
  repairAdvice,
  tablesToScan,
  wrongVirtualTables,
} from "../files/database_check.ts";
import { areIndexesProven } from "./index_comparison.ts";
import type { WorkFile } from "./work_file.ts";

const REINDEX_ADVICE =
  "either the index or a row of its table is damaged; to keep the rows as they are, run REINDEX on the file in sqlite3";
const DUPLICATES_ADVICE =
  "in sqlite3, find the duplicates with NOT INDEXED, and delete them or drop the index";

/**
 * @param trustsTables whether checksums have shown that the rows are as they were written. If not, an
 * index on plain columns may be right and its table damaged, so the file is refused.
 * @returns a note for each table whose indexes were wrong.
 * @throws {OperatingError} `bad_request` with the damage.
 */
export function checkAndRepair(
  file: WorkFile,
  { trustsTables }: { readonly trustsTables: boolean },
): readonly string[] {
  let hasWrongVirtualTable = false;
  const onWrongVirtualTable = (): void => void (hasWrongVirtualTable = true);
  const notes = isSound(file, onWrongVirtualTable)
    ? []
    : rebuildIndexes(file, { trustsTables, onWrongVirtualTable });
  return hasWrongVirtualTable ? [...notes, ...rebuildFullText(file)] : notes;
}

/** Compares no index with its table. @throws {OperatingError} `bad_request` with the damage. */
export function checkPages(file: WorkFile): void {
  using connection = file.open();
  dropAllModules(connection);
  connection.exec("PRAGMA ignore_check_constraints=ON");
  const finding = findPageDamage(connection, { allowsWrongIndexes: true });
  assertSound(finding ?? "its pages cannot be checked");
}

/** Whether the file would pass `integrity_check`, which takes longer to find that out. */
function isSound(file: WorkFile, onWrongVirtualTable: () => void): boolean {
  using connection = file.open();
  configureForChecks(connection);
  connection.exec("PRAGMA temp_store=FILE");
  const checkAll = `PRAGMA quick_check(${FINDINGS_MAX})`;
  if (firstDamage(connection, checkAll, { onWrongVirtualTable }) !== "ok") return false;
  const isIntact = (table: string): boolean =>
    areIndexesProven(connection, table) ||
    firstDamage(connection, `PRAGMA integrity_check(${quoteName(table)})`) === "ok";
  return unlessSqlFails(() => tablesToScan(connection).every(isIntact)) ?? false;
}

function rebuildIndexes(
  file: WorkFile,
  { trustsTables, onWrongVirtualTable }: {
    readonly trustsTables: boolean;
    readonly onWrongVirtualTable: () => void;
  },
): readonly string[] {
  using connection = file.open();
  configureForChecks(connection);
  const checkAll = (): string | undefined =>
    firstDamage(connection, `PRAGMA integrity_check(${FINDINGS_MAX})`, { onWrongVirtualTable });
  const finding = checkAll();
  if (finding === "ok") return [];
  checkPages(file);
  connection.exec("PRAGMA query_only=OFF; PRAGMA temp_store=FILE");
  const notes: string[] = [];
  for (const table of tablesToScan(connection)) {
    const check = (): string | undefined =>
      firstDamage(connection, `PRAGMA integrity_check(${quoteName(table)})`);
    const found = check();
    if (found === "ok") continue;
    // SQLite compares all indexes of a table or none, so the others are rebuilt in place of a check.
    const indexes = found === undefined || trustsTables
      ? indexesOf(connection, table)
      : dependentIndexes(connection, [table]);
    for (const index of indexes) reindex(connection, index);
    assertSound(check() ?? "ok");
    if (found !== undefined) notes.push(`the indexes of ${table} were rebuilt: ${found}`);
  }
  // The finding may have been about a virtual table, or have ended the check before it reached one.
  if (finding !== undefined) assertSound(checkAll() ?? "ok");
  return notes;
}

function indexesOf(connection: Connection, table: string): readonly string[] {
  return connection.query(`PRAGMA main.index_list(${quoteName(table)})`)
    .map(([, name]) => String(name));
}

/** Leaves an index unchanged if Dust cannot compute it. Writes that affect it then fail too. */
function reindex(connection: Connection, index: string): void {
  const error = sqlFailureOf(() => connection.exec(`REINDEX main.${quoteName(index)}`));
  if (error === undefined || (error.extendedCode & 0xff) !== ResultCode.CONSTRAINT) return;
  throw refusal(`its index ${index} cannot be rebuilt: ${error.message}; ${DUPLICATES_ADVICE}`);
}

/**
 * Rebuilds the FTS5 indexes that store their own texts. Any other stays as it is: it has no texts, or
 * may leave out some rows of its external content on purpose. An R-Tree has no source but itself.
 */
function rebuildFullText(file: WorkFile): readonly string[] {
  using connection = file.open();
  configureForChecks(connection);
  connection.exec("PRAGMA query_only=OFF");
  return wrongVirtualTables(connection).map((table) => {
    const hasOwnTexts = moduleOf(table) === "fts5" && contentOption(table) === undefined;
    if (!hasOwnTexts) return repairAdvice(table);
    const name = quoteName(table.name);
    connection.exec(`INSERT INTO main.${name}(${name}) VALUES('rebuild')`);
    return `the full-text index ${table.name} was wrong, and was rebuilt`;
  });
}

function assertSound(finding: string): void {
  if (finding === "ok") return;
  throw corruptionRefusal(isIndexFinding(finding) ? `${finding}; ${REINDEX_ADVICE}` : finding);
}
