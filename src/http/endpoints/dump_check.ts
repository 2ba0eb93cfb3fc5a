/**
 * Inspects the body of a load as it arrives: whether it is a database file and, if it is SQL,
 * whether it is valid UTF-8. Decoding would silently replace invalid bytes.
 */
import { Buffer } from "node:buffer";
import { OperatingError } from "../../base/errors.ts";
import { FILE_HEAD_BYTES, isCompressed, isDatabaseFile } from "../../command/parsing/file_head.ts";

const MESSAGE =
  "Cannot load: the SQL contains bytes that are not UTF-8; write such values in hex, as in " +
  "CAST(X'ff' AS TEXT)";

/** A likely mistake, because automatic backups are compressed. */
const COMPRESSED = "Cannot load: the file is compressed; unpack it first (gunzip)";

/** Checks one body. Call `add` with each chunk in order, then `end`. */
export class DumpCheck {
  readonly #decoder = new TextDecoder("utf-8", { fatal: true });
  readonly #head: number[] = [];

  /** Whether the body starts with the SQLite file header. */
  get isFile(): boolean {
    return isDatabaseFile(this.#head);
  }

  /** @throws {OperatingError} `bad_request` */
  add(chunk: Uint8Array): void {
    if (this.#head.length < FILE_HEAD_BYTES) {
      this.#head.push(...chunk.subarray(0, FILE_HEAD_BYTES - this.#head.length));
    }
    if (this.isFile) return;
    this.#decode(chunk);
  }

  /** @throws {OperatingError} `bad_request` */
  end(): void {
    if (!this.isFile) this.#decode(undefined);
  }

  #decode(chunk: Uint8Array | undefined): void {
    try {
      this.#decoder.decode(chunk, { stream: chunk !== undefined });
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
      const message = isCompressed(this.#head) ? COMPRESSED : MESSAGE;
      throw new OperatingError("bad_request", message, { cause: error });
    }
  }
}

/**
 * Whether a dump creates virtual tables by writing to the schema table. SQLite's shell produces
 * such dumps, and Dust forbids such writes.
 */
export function writesSchema(dump: Uint8Array<ArrayBuffer>): boolean {
  const { buffer, byteOffset, length } = dump;
  return Buffer.from(buffer, byteOffset, length).includes("\nPRAGMA writable_schema=ON;");
}
