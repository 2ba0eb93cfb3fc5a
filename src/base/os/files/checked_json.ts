/** A line of JSON with a checksum. That is one more property, so releases without checksums still read it. */
import { crc32c } from "../../checksums/crc32c.ts";
import { FatalError, isDiskFailure } from "../../errors/errors.ts";
import type { FileSystem } from "./file_system.ts";
import { readSmallFile } from "./small_file.ts";

export function checkedJson(record: object): string {
  return `${JSON.stringify({ ...record, crc32c: checksumOf(record) })}\n`;
}

/** @returns undefined if the file does not exist. A record without a checksum passes. @throws {FatalError} */
export async function readCheckedJson(
  fileSystem: FileSystem,
  path: string,
): Promise<Record<string, unknown> | "damaged" | undefined> {
  try {
    const text = await readSmallFile(fileSystem, path);
    if (text === undefined) return undefined;
    const { crc32c: checksum, ...record } = Object(JSON.parse(text));
    return checksum === undefined || checksum === checksumOf(record) ? record : "damaged";
  } catch (error) {
    const isUnreadable = error instanceof FatalError && isDiskFailure(error.cause);
    if (isUnreadable || error instanceof SyntaxError) return "damaged";
    throw error;
  }
}

function checksumOf(record: object): number {
  return crc32c(new TextEncoder().encode(JSON.stringify(record)));
}
