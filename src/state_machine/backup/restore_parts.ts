/**
 * Splits a database file that is too large for one request into SQL scripts that a node runs in
 * order. Each part is a separate transaction and the first one empties the database, so the
 * database is incomplete between parts. Only the main file is read, and it must not change
 * meanwhile.
 */
import { OperatingError } from "../../base/errors.ts";
import { Connection } from "../../sqlite/connection.ts";
import type { Library } from "../../sqlite/library.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { checkDatabase } from "../integrity/database_check.ts";
import { DUMP_END, DUMP_HEAD, dumpDatabase } from "./sql_dump.ts";

/**
 * Approximate size of a part; a larger row gets its own part. By default a node accepts request
 * bodies of twice this size.
 */
const PART_BYTES = 16 * 1024 * 1024;

const ENCODER = new TextEncoder();

/**
 * Checks in advance for anything that would stop a restore halfway, after the old database has
 * already been dropped.
 * @throws {SqliteError}
 * @throws {OperatingError} describing the problem.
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
      `Cannot restore: a row takes ${part.length} bytes as SQL, and the node accepts ${partBytesMax}; send the file to ` +
        "/db/load on a node with a larger --http-max-body",
    );
  }
}

/**
 * Yields the request bodies in order.
 * @throws {SqliteError}
 * @throws {OperatingError} if a table cannot be dumped as SQL.
 */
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
