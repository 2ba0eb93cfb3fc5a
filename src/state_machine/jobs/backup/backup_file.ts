/** Writes the files of backups, on a worker thread. */
import { Buffer } from "node:buffer";
import { closeSync, openSync, rmSync, writeSync } from "node:fs";
import { parentPath } from "../../../base/os/files/file_system.ts";
import type { Library } from "../../../sqlite/library.ts";
import { BACKUP_SPACE_CHECK_BYTES } from "../../shared/limits.ts";
import { assertBackupSpace } from "../../shared/files/backup_space.ts";
import { databaseStream } from "../../shared/files/database_stream.ts";

/** Replaces a file by its gzip. `library` is set for a database. @returns the new path. */
export async function compress(path: string, library?: Library): Promise<string> {
  const compressed = `${path}.gz`;
  using file = new BackupFile(compressed);
  const pieces = databaseStream(path, () => Promise.resolve(), library).pipeThrough(
    new CompressionStream("gzip"),
  );
  for await (const piece of pieces) file.write(piece);
  rmSync(path);
  return compressed;
}

/** An output file whose writes fail when too little space would remain for the log and database. */
export class BackupFile implements Disposable {
  readonly #path: string;
  readonly #file: number;
  #uncheckedBytes = 0;

  constructor(path: string) {
    this.#path = path;
    this.#file = openSync(path, "wx", 0o600);
  }

  write(piece: string | Uint8Array): void {
    const bytes = typeof piece === "string" ? Buffer.from(piece) : piece;
    this.#uncheckedBytes += bytes.length;
    if (this.#uncheckedBytes >= BACKUP_SPACE_CHECK_BYTES) {
      assertBackupSpace(parentPath(this.#path), this.#uncheckedBytes);
      this.#uncheckedBytes = 0;
    }
    for (let at = 0; at < bytes.length;) at += writeSync(this.#file, bytes, at);
  }

  [Symbol.dispose](): void {
    closeSync(this.#file);
  }
}
