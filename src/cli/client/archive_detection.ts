/** Tells the tar file of all databases from the files that a node loads itself. */
import { isCode } from "../../base/errors/errors.ts";
import { ARCHIVE_FOLDER, isArchiveHead } from "../../command/parsing/file_head.ts";
import { isCompressed, unpack } from "../../base/os/unpacked_stream.ts";
import { fileError, withFile } from "../../tools/client/client_error.ts";
import type { RestoredFile } from "./restored_file.ts";

/** Enough gzip for the header of the first part. */
const PACKED_HEAD_BYTES = 4096;

/** @returns the file to read from now on, because the start of a pipe is consumed. @throws {ClientError} */
export async function detectArchive(
  file: RestoredFile,
): Promise<RestoredFile & { readonly isArchive: boolean }> {
  const input = withFile(file.name, file.open);
  const buffer = new Uint8Array(PACKED_HEAD_BYTES);
  let head = buffer.subarray(0, 0);
  while (head.length < (isCompressed(head) ? buffer.length : ARCHIVE_FOLDER.length)) {
    const count = await input.read(buffer.subarray(head.length)).catch((error) => {
      throw fileError(file.name, error);
    });
    if (count === null) break;
    head = buffer.subarray(0, head.length + count);
  }
  const isArchive = await beginsArchive(head);
  if (file.kind !== "pipe") {
    input.close();
    return { ...file, isArchive };
  }
  const read = (into: Uint8Array): Promise<number | null> => {
    if (head.length === 0) return input.read(into);
    const part = head.subarray(0, into.length);
    into.set(part);
    head = head.subarray(part.length);
    return Promise.resolve(part.length);
  };
  return { ...file, isArchive, open: () => ({ read, close: () => input.close() }) };
}

async function beginsArchive(head: Uint8Array): Promise<boolean> {
  try {
    return isArchiveHead((await unpack(ReadableStream.from([head]).values())).head);
  } catch (error) {
    // The node reports corrupt gzip.
    if (isCode(error, "bad_request")) return false;
    throw error;
  }
}
