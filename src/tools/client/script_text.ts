/** Decodes a file of SQL. */
import { decodeText } from "../../base/formats/file_text.ts";
import { ClientError } from "./client_error.ts";

/** @throws {ClientError} for invalid bytes, which would be stored in the database as U+FFFD. */
export function decodeScript(bytes: Uint8Array, file: string): string {
  if (bytes[0] === 0x1f && bytes[1] === 0x8b) {
    throw new ClientError(`${file} is compressed; load it with .restore`);
  }
  const { text, fault } = decodeText(bytes);
  if (fault !== undefined) throw new ClientError(`${file} ${fault}`);
  return text;
}
