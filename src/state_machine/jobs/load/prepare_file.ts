/**
 * Checks an untrusted database file (fault S32) and adapts it in place.
 *
 * Invariant: a file that passes can be installed and written to. Every replica installs it, so
 * corruption or a wrong index would stop all of them. Everything else that SQLite accepts passes,
 * including a schema that names functions, collations or modules which Dust lacks. Statements that
 * need those fail with an ordinary error.
 */
import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import { isDatabaseFile } from "../../../command/parsing/file_head.ts";
import { ResultCode, SqliteError } from "../../../sqlite/errors.ts";
import { HEADER_BYTES, supportsChecksums } from "../../../sqlite/page_checksums.ts";
import { removeSystemTables } from "../files/user_copy.ts";
import { adoptVectorIndexes } from "../files/vector_indexes.ts";
import { checkForeignSchema, corruptionRefusal, refusal } from "../files/database_check.ts";
import { adoptChecksums, dropChecksums, fileHasChecksums } from "../files/file_checksums.ts";
import { rewriteFile } from "./file_rewrite.ts";
import { checkAndRepair, checkPages } from "./index_repair.ts";
import { convertToUtf8 } from "./utf8_conversion.ts";
import type { WorkFile } from "./work_file.ts";

/** Offsets in the file's header; see sqlite.org/fileformat.html. */
const HEADER = { pageSize: 16, writeVersion: 18, changes: 24, pageCount: 28, validFor: 92 };
const WRITE_VERSION_MAX = 2;

const CHANGED_FILE_ADVICE =
  "use another copy, or if the file was changed on purpose, run VACUUM on it in sqlite3 first";

/**
 * @returns what the operator should know about indexes that were wrong.
 * @throws {OperatingError} `bad_request` with the cause, `disk_full` or `canceled`.
 */
export function prepareFile(
  file: WorkFile,
  { origin }: { readonly origin: "upload" | "script" | "fork" },
): readonly string[] {
  const { library, path } = file;
  const needsChecksums = supportsChecksums(library);
  checkHeader(path);
  try {
    if (origin === "upload") adoptChecksums(library, path);
    if (!needsChecksums) dropChecksums(library, path);
    // A copy of the live database is left out: its index may be the only sign of an outdated page.
    const trustsTables = origin === "upload" && fileHasChecksums(library, path);
    const notes = file.run(() => {
      const encoding = leaveWalMode(file);
      if (encoding !== "UTF-8") {
        checkPages(file);
        convertToUtf8(file);
      }
      const repairs = checkAndRepair(file, { trustsTables });
      removeSystemTables(file.library, file.path);
      using connection = file.open();
      checkForeignSchema(connection);
      connection.exec("PRAGMA temp_store=FILE");
      adoptVectorIndexes(connection);
      return repairs;
    });
    if (origin === "fork" || needsChecksums && !fileHasChecksums(library, path)) {
      rewriteFile(file, { hasChecksums: needsChecksums, isFork: origin === "fork" });
    }
    return notes;
  } catch (error) {
    if (!(error instanceof SqliteError && error.isCorruption)) throw error;
    const isMismatch = origin === "upload" && error.extendedCode === ResultCode.IOERR_DATA;
    throw corruptionRefusal(
      isMismatch ? `${error.message}; ${CHANGED_FILE_ADVICE}` : error.message,
    );
  }
}

/** SQLite would pad an incomplete last page with zeros, and calls a shorter file only "malformed". */
function checkHeader(path: string): void {
  const header = new Uint8Array(HEADER_BYTES);
  const descriptor = openSync(path, "r");
  let sizeBytes: number;
  try {
    readSync(descriptor, header, 0, HEADER_BYTES, 0);
    sizeBytes = fstatSync(descriptor).size;
  } finally {
    closeSync(descriptor);
  }
  if (!isDatabaseFile(header)) throw refusal("it is not a SQLite database, or it is encrypted");
  if (sizeBytes < HEADER_BYTES) throw refusal("it is truncated: its header is incomplete");
  const view = new DataView(header.buffer);
  // The value 1 stands for 64 KiB.
  const pageSize = view.getUint16(HEADER.pageSize) === 1 ? 65_536 : view.getUint16(HEADER.pageSize);
  if (pageSize < 512 || !Number.isInteger(Math.log2(pageSize))) {
    throw corruptionRefusal("its header has an invalid page size");
  }
  const hasCount = view.getUint32(HEADER.changes) === view.getUint32(HEADER.validFor);
  const pageCount = hasCount ? view.getUint32(HEADER.pageCount) : 0;
  const wholeBytes = (pageCount || Math.ceil(sizeBytes / pageSize)) * pageSize;
  if (sizeBytes < wholeBytes) {
    throw refusal(`it is truncated: it has ${sizeBytes} of ${wholeBytes} bytes`);
  }
  if (view.getUint8(HEADER.writeVersion) > WRITE_VERSION_MAX) {
    throw refusal("this version of SQLite cannot write its file format");
  }
}

/** @returns the file's text encoding. */
function leaveWalMode(file: WorkFile): unknown {
  using connection = file.open();
  connection.exec("PRAGMA journal_mode=DELETE");
  return connection.query("PRAGMA encoding")[0]?.[0];
}
