/**
 * A thread that makes indexes of a state anew, with the extensions of SQLite that are loaded now: what they compute, and
 * how they compare, may be something else than before. One request, one reply, and the thread has ended.
 *
 * Indexes on plain columns that compare byte by byte stay as they are: nobody can read or write meanwhile.
 */
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { type LibraryLocation, openLibrary } from "../../sqlite/library_location.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { checkpoint } from "../../sqlite/wal.ts";
import { type FailedReply, failedReply } from "../thread_call.ts";
import { dependentIndexes, freezeForChecks } from "../integrity/database_check.ts";
import { isDiskFull } from "../disk_full.ts";
import { quoteName, textLiteral } from "../backup/sql_literal.ts";

/** A state that nobody has open, which has others to come. */
export interface ExtensionJob {
  readonly library: LibraryLocation;
  readonly path: string;
  /** On a disk: an index may be larger than the memory, in which checks sort. */
  readonly dataDirectory: string;
  /** Whether it has ended several processes: then all stays as it was. */
  readonly isGivenUp: boolean;
}

/** `refusal`: why it keeps those that it had, the same on every replica; undefined when it has the others now. */
export type ExtensionReply =
  | { readonly kind: "settled"; readonly refusal: string | undefined }
  | FailedReply;

const CHANGE = `UPDATE sqlite_dust_state SET extensions=next_extensions, next_extensions=NULL,
    extensions_replaced_at=iif(extensions='', extensions_replaced_at, applied_index)`;
/** The entry stays in the log, and wants files that nobody needs otherwise. */
const REFUSE =
  "UPDATE sqlite_dust_state SET next_extensions=NULL, extensions_replaced_at=applied_index";

const GIVEN_UP = "making its indexes anew has ended the process again and again";

/** What is sorted at a time. */
const CACHE_KIB = 64 * 1024;

function carryOut({ library, path, dataDirectory, isGivenUp }: ExtensionJob): ExtensionReply {
  using connection = Connection.open(openLibrary(library), {
    path,
    mode: "readwrite",
    noFollow: true,
  });
  setSwitches(connection, { noCheckpointOnClose: true });
  if (isGivenUp) {
    connection.exec(REFUSE);
    return { kind: "settled", refusal: GIVEN_UP };
  }
  freezeForChecks(connection);
  connection.exec(`PRAGMA query_only=OFF; PRAGMA cache_size=-${CACHE_KIB};
    PRAGMA temp_store_directory=${textLiteral(dataDirectory)}; PRAGMA temp_store=FILE`);
  // One transaction: an index that is made with other functions than the state says would pass for damage.
  connection.exec("BEGIN IMMEDIATE");
  try {
    for (const name of dependentIndexes(connection)) {
      // Without the schema it could be the name of a collation.
      connection.exec(`REINDEX main.${quoteName(name)}`);
    }
    connection.exec(`${CHANGE}; COMMIT`);
    return { kind: "settled", refusal: undefined };
  } catch (error) {
    if (!connection.isAutocommit) connection.exec("ROLLBACK");
    // What it wrote lies in the `-wal`: the log needs that room.
    if (isDiskFull(error)) checkpoint(connection, "truncate");
    if (!(error instanceof SqliteError) || error.class !== "result") throw error;
    connection.exec(REFUSE);
    return { kind: "settled", refusal: error.message };
  }
}

self.onmessage = ({ data }: MessageEvent<ExtensionJob>) => {
  let reply: ExtensionReply;
  try {
    reply = carryOut(data);
  } catch (error) {
    reply = failedReply(error);
  }
  self.postMessage(reply);
  self.close();
};
