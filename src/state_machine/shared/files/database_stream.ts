/** Streams a database file that no connection has open, and fails before a damaged page (S7) leaves the node. */
import type { BackupRequest } from "../../../command/request.ts";
import type { Library } from "../../../sqlite/library.ts";
import { PageVerifier } from "../../../sqlite/page_checksums.ts";
import { fileStream, type PieceCheck } from "./file_stream.ts";

/** Whether the backup is a database file before its compression. */
export function isDatabaseBackup({ format }: BackupRequest): boolean {
  return format !== "sql" && format !== "tar";
}

/** @see fileStream. Without `library`, the file is not a database. */
export function databaseStream(
  path: string,
  onEnd: () => Promise<void>,
  library: Library | undefined,
): ReadableStream<Uint8Array<ArrayBuffer>> {
  return fileStream(path, onEnd, library && pageCheck(library));
}

function pageCheck(library: Library): PieceCheck {
  const verifier = new PageVerifier(library);
  return (piece) => piece.length === 0 ? verifier.end() : verifier.add(piece);
}
