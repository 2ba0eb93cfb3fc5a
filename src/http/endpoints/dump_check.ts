/**
 * Checks what a client loads while it arrives: whether it is a database file, and if it is SQL, whether all of it
 * is UTF-8. Other bytes would silently become other text.
 */
import { Buffer } from "node:buffer";
import { OperatingError } from "../../base/errors.ts";
import { FILE_HEAD_BYTES, isCompressed, isDatabaseFile } from "../../command/parsing/file_head.ts";
import type { Answer } from "../../command/request.ts";

const MESSAGE =
  "Cannot load: the SQL holds bytes that are not UTF-8; write such a value by its bytes, as in " +
  "CAST(X'ff' AS TEXT)";

/** As automatic backups are. */
const COMPRESSED = "Cannot load: the file is compressed; unpack it first (gunzip)";

/** One for each body. Give it the pieces in order, then `end` it. */
export class DumpCheck {
  readonly #decoder = new TextDecoder("utf-8", { fatal: true });
  readonly #head: number[] = [];

  /** Whether it begins as a database file does. */
  get isFile(): boolean {
    return isDatabaseFile(this.#head);
  }

  /** @throws {OperatingError} `bad_request` */
  add(piece: Uint8Array): void {
    if (this.#head.length < FILE_HEAD_BYTES) {
      this.#head.push(...piece.subarray(0, FILE_HEAD_BYTES - this.#head.length));
    }
    if (this.isFile) return;
    this.#decode(piece);
  }

  /** @throws {OperatingError} `bad_request` */
  end(): void {
    if (!this.isFile) this.#decode(undefined);
  }

  #decode(piece: Uint8Array | undefined): void {
    try {
      this.#decoder.decode(piece, { stream: piece !== undefined });
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
      const message = isCompressed(this.#head) ? COMPRESSED : MESSAGE;
      throw new OperatingError("bad_request", message, { cause: error });
    }
  }
}

/** Whether a dump creates virtual tables by writing to the schema, as SQLite's shell does and Dust forbids. */
export function writesSchema(dump: Uint8Array<ArrayBuffer>): boolean {
  const { buffer, byteOffset, length } = dump;
  return Buffer.from(buffer, byteOffset, length).includes("\nPRAGMA writable_schema=ON;");
}

/** The answer to a file that was loaded as SQL. @throws {OperatingError} `internal` with the SQL's error. */
export function answerOfFile(answer: Answer): Answer {
  const results: unknown = typeof answer.results === "string" ? JSON.parse(answer.results) : [];
  const [result] = Array.isArray(results) ? results : [];
  if (typeof result?.error === "string") {
    throw new OperatingError("internal", `Cannot load database: ${result.error}`);
  }
  return { ...answer, results: "[]" };
}
