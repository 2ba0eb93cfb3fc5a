/**
 * Frames of a `-wal` that the disk may have lost, written once more before SQLite reads them.
 *
 * After a sync that failed, the page cache shows what the disk never got, and counts it as clean (fault D7). A checkpoint
 * would bring it into the database, and sync nothing of the `-wal`. After a power cut in that moment older frames lie
 * over newer pages, and entries are applied twice.
 */
import { makeTailDurable } from "../../log/tail_repair.ts";
import type { FileSystem } from "../../os/files/file_system.ts";

const PIECE_BYTES = 4 * 1024 * 1024;

/** Makes the `-wal` of a database durable, if it has one. Nobody has the database open (rule S1). @throws {FatalError} */
export async function saveLostFrames(fileSystem: FileSystem, databasePath: string): Promise<void> {
  const path = `${databasePath}-wal`;
  if (!(await fileSystem.exists(path))) return;
  const file = fileSystem.openSync(path, "write");
  try {
    const size = file.sizeSync();
    for (let from = 0; from < size; from += PIECE_BYTES) {
      await makeTailDurable(file, { from, to: Math.min(size, from + PIECE_BYTES) });
    }
  } finally {
    file.close();
  }
}
