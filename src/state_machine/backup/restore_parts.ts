/**
 * A database file that is too large for one request, as SQL in parts that a node takes one after the other. Each is a
 * transaction of its own, and the first empties what is there: between them the database is not whole.
 * The file is read alone, and changed by nobody meanwhile.
 */
import { OperatingError } from "../../base/errors.ts";
import { Connection } from "../../sqlite/connection.ts";
import type { Library } from "../../sqlite/library.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { checkDatabase } from "../integrity/database_check.ts";
import { DUMP_END, DUMP_HEAD, dumpDatabase } from "./sql_dump.ts";

/** Bytes of a part, about; a single larger row goes alone. A node takes twice as much unless configured otherwise. */
const PART_BYTES = 16 * 1024 * 1024;

const ENCODER = new TextEncoder();

/**
 * Looks for what would stop a restore half-way, when the database that it replaces is gone already.
 * @throws {SqliteError} @throws {OperatingError} with what is in the way.
 */
export function checkRestorable(
  library: Library,
  { path, partBytesMax }: { readonly path: string; readonly partBytesMax: number },
): void {
  checkDatabase(library, { path, origin: "foreign" });
  for (const part of restoreParts(library, { path, partBytes: partBytesMax / 2 })) {
    if (part.length <= partBytesMax) continue;
    throw new OperatingError(
      "too_large",
      `Cannot restore: a row takes ${part.length} bytes as SQL, and a node takes ${partBytesMax}; send the file to ` +
        "/db/load of one with a larger --http-max-body",
    );
  }
}

/** The bodies of the requests, in order. @throws {SqliteError} @throws {OperatingError} for what cannot be SQL. */
export function* restoreParts(
  library: Library,
  { path, partBytes = PART_BYTES }: { readonly path: string; readonly partBytes?: number },
): Generator<Uint8Array<ArrayBuffer>> {
  using connection = Connection.open(library, { path, mode: "immutable" });
  setSwitches(connection, { defensive: true, trustedSchema: false });
  let statements: Uint8Array[] = [];
  let sizeBytes = 0;
  for (const statement of dumpDatabase(connection, { tables: [], isReplacing: true })) {
    const bytes = ENCODER.encode(statement);
    const isFull = sizeBytes > 0 && sizeBytes + bytes.length > partBytes;
    if (isFull && statement !== DUMP_END) {
      yield join([...statements, ENCODER.encode(DUMP_END)]);
      statements = [ENCODER.encode(DUMP_HEAD)];
      sizeBytes = 0;
    }
    statements.push(bytes);
    sizeBytes += bytes.length;
  }
  yield join(statements);
}

function join(pieces: readonly Uint8Array[]): Uint8Array<ArrayBuffer> {
  const all = new Uint8Array(pieces.reduce((size, { length }) => size + length, 0));
  let at = 0;
  for (const piece of pieces) {
    all.set(piece, at);
    at += piece.length;
  }
  return all;
}
