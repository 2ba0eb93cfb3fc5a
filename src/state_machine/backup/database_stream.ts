/** Streams a database file that no connection has open, and fails before a damaged page (S7) leaves the node. */
import type { BackupRequest } from "../../command/request.ts";
import type { Library } from "../../sqlite/library.ts";
import { isInWalMode, isMarked, PageVerifier, removeMark } from "../../sqlite/page_checksums.ts";
import { fileStream, type PieceCheck } from "./file_stream.ts";

export interface DatabaseSource {
  readonly library: Library;
  /** Whether plain SQLite may change the copy. In WAL mode, that would leave its checksums stale. */
  readonly isForClient: boolean;
}

/** Undefined for a backup that is not a database file before its compression. */
export function databaseSourceOf(
  library: Library,
  { format, isReplica }: BackupRequest,
): DatabaseSource | undefined {
  return format === "sql" || format === "tar" ? undefined : { library, isForClient: !isReplica };
}

/** @see fileStream. Without `source`, the file is not a database. */
export function databaseStream(
  path: string,
  onEnd: () => Promise<void>,
  source: DatabaseSource | undefined,
): ReadableStream<Uint8Array<ArrayBuffer>> {
  return fileStream(path, onEnd, source && pageCheck(source));
}

function pageCheck({ library, isForClient }: DatabaseSource): PieceCheck {
  const verifier = new PageVerifier(library);
  return (piece, position) => {
    if (piece.length === 0) return verifier.end();
    verifier.add(piece);
    if (position === 0 && isForClient && isMarked(library, piece) && isInWalMode(piece)) {
      removeMark(piece);
    }
  };
}
