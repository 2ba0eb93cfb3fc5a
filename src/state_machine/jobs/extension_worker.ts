/**
 * Worker thread that rebuilds indexes after the set of SQLite extensions has changed, because the
 * new functions and collations may give different results. It handles one request and exits.
 *
 * Indexes on plain columns with BINARY collation are skipped, since the node can neither read nor
 * write during the rebuild.
 */
import { quoteName } from "../../base/names/quote_name.ts";
import { serveJob } from "../../base/os/deno_worker_thread.ts";
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { type LibraryLocation, openLibrary } from "../../sqlite/library_location.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { checkpoint } from "../../sqlite/wal.ts";
import { configureForChecks, dependentIndexes } from "./files/database_check.ts";
import { isDiskFull } from "../shared/files/disk_full.ts";
import { textLiteral } from "../shared/schema/sql_literal.ts";
import { asRefusal } from "../shared/files/thread_errors.ts";

/** A database with a pending change of extensions. It must not be open elsewhere. */
export interface ExtensionJob {
  readonly library: LibraryLocation;
  readonly path: string;
  /** On-disk location for sort files. Checks sort in memory, but an index may not fit there. */
  readonly dataDirectory: string;
  /** True if the rebuild has crashed the process repeatedly. The change is then rejected. */
  readonly isPoison: boolean;
}

const CHANGE = `UPDATE sqlite_dust_state SET extensions=next_extensions, next_extensions=NULL,
    extensions_replaced_at=iif(extensions='', extensions_replaced_at, applied_index)`;
/**
 * Also sets `extensions_replaced_at`: the rejected entry stays in the log, and replaying it needs
 * extension files that nothing else does.
 */
const REFUSE =
  "UPDATE sqlite_dust_state SET next_extensions=NULL, extensions_replaced_at=applied_index";

const POISON_REASON = "rebuilding the indexes crashed the process repeatedly";

/** Page cache size, which bounds how much is sorted in memory at a time. */
const CACHE_KIB = 64 * 1024;

/**
 * @returns why the change was rejected, which is the same on every replica; undefined if the new
 * extensions are now in use.
 */
export function rebuildIndexes(
  { library, path, dataDirectory, isPoison }: ExtensionJob,
): string | undefined {
  using connection = Connection.open(openLibrary(library), {
    path,
    mode: "readwrite",
    noFollow: true,
  });
  setSwitches(connection, { noCheckpointOnClose: true });
  if (isPoison) {
    connection.exec(REFUSE);
    return POISON_REASON;
  }
  configureForChecks(connection);
  connection.exec(`PRAGMA query_only=OFF; PRAGMA cache_size=-${CACHE_KIB};
    PRAGMA temp_store_directory=${textLiteral(dataDirectory)}; PRAGMA temp_store=FILE`);
  // Use one transaction: an index built with other extensions than the state record lists would
  // look like corruption.
  connection.exec("BEGIN IMMEDIATE");
  try {
    for (const name of dependentIndexes(connection)) {
      // Without the schema prefix, REINDEX could take the name for a collation.
      connection.exec(`REINDEX main.${quoteName(name)}`);
    }
    connection.exec(`${CHANGE}; COMMIT`);
    return undefined;
  } catch (error) {
    if (!connection.isAutocommit) connection.exec("ROLLBACK");
    // The rolled-back pages still occupy the WAL, and the Raft log needs that space.
    if (isDiskFull(error)) checkpoint(connection, "truncate");
    if (!(error instanceof SqliteError) || error.class !== "result") throw error;
    connection.exec(REFUSE);
    return error.message;
  }
}

serveJob(rebuildIndexes, asRefusal);
