/**
 * Verifies a downloaded backup. The node does not check a backup that a client requests, and a proxy
 * may cut a response short or replace it.
 */
import { isDatabaseFile } from "../../command/parsing/file_head.ts";
import { findLibrary } from "../../sqlite/loader.ts";
import { DUMP_END, DUMP_HEAD } from "../../state_machine/jobs/backup/sql_dump.ts";
import { checkDatabase } from "../../state_machine/jobs/files/database_check.ts";
import { gunzip, readHead, ScratchFile, writeStream } from "./scratch_file.ts";

export interface BackupFormat {
  readonly isSql: boolean;
  readonly isCompressed: boolean;
}

/** The size of SQLite's file header, and the offset of its page size. */
const HEADER_BYTES = 100;
const PAGE_SIZE_OFFSET = 16;

/**
 * A compressed database is unpacked beside the file for the check.
 * @throws {Error} with the reason.
 */
export async function checkBackup(path: string, format: BackupFormat): Promise<void> {
  if (format.isSql) {
    return await checkDump(format.isCompressed ? gunzip(path) : Deno.openSync(path).readable);
  }
  if (!format.isCompressed) return checkFile(path);
  using unpacked = new ScratchFile(path);
  await writeStream(unpacked.path, gunzip(path));
  checkFile(unpacked.path);
}

async function checkDump(content: AsyncIterable<Uint8Array>): Promise<void> {
  const decoder = new TextDecoder();
  let [head, tail] = ["", ""];
  for await (const chunk of content) {
    head += decoder.decode(chunk.subarray(0, Math.max(0, DUMP_HEAD.length - head.length)));
    tail = (tail + decoder.decode(chunk.subarray(-DUMP_END.length))).slice(-DUMP_END.length);
  }
  if (head !== DUMP_HEAD) throw new Error("it is not an SQL dump");
  if (tail !== DUMP_END) throw new Error("it does not end with COMMIT");
}

/** The file must be in rollback mode, or SQLite leaves a -wal and a -shm file beside it. */
export function checkFile(path: string): void {
  const header = readHead(path, HEADER_BYTES);
  if (header.length < HEADER_BYTES || !isDatabaseFile(header)) {
    throw new Error("it is not an SQLite database");
  }
  // SQLite would pad an incomplete last page with zeros. The value 1 stands for 64 KiB.
  const pageSize = new DataView(header.buffer).getUint16(PAGE_SIZE_OFFSET);
  if (Deno.statSync(path).size % (pageSize === 1 ? 65_536 : pageSize) !== 0) {
    throw new Error("its last page is incomplete");
  }
  // The node's extensions are not loaded here, so indexes cannot be compared with their tables.
  checkDatabase(findLibrary().library, {
    path: Deno.realPathSync(path),
    skipsIndexes: true,
    // A load rebuilds them.
    allowsWrongIndexes: true,
  });
}
