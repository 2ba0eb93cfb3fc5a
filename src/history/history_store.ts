/** Stores and reads the files of a history through a backup storage, with gzip and encryption. */
import { decrypt, encrypt, IdentityError } from "../backup/encryption.ts";
import { type BackupStorage, NotFoundError, TransientStorageError } from "../backup/storage.ts";
import { extractDatabase } from "../backup/unpacking.ts";
import { AssertionError } from "../base/assert.ts";
import { isCode } from "../base/errors.ts";
import type { Clock } from "../os/clock.ts";
import { unpack } from "../os/unpacked_stream.ts";
import { ClusterHistory } from "./cluster_history.ts";
import {
  type BaseFile,
  fileName,
  type HistoryFile,
  type NewFile,
  parseFileName,
  type SegmentFile,
} from "./history_file.ts";
import { decodeSegment, type Segment } from "./segment.ts";

/** Compressing this much takes about a millisecond, and other work runs between the pieces. */
const PIECE_BYTES = 64 * 1024;

export interface HistoryStoreOptions {
  readonly storage: BackupStorage;
  /** For bases. It must be able to save while `storage` does. */
  readonly baseStorage: BackupStorage;
  /** The location, for messages. */
  readonly place: string;
  /** The age keys to encrypt to, and to decrypt with. Either may be empty. */
  readonly recipients: readonly string[];
  readonly identities: readonly string[];
  readonly clock: Pick<Clock, "sleep">;
  readonly signal: AbortSignal;
}

/** Its methods throw the errors of `BackupStorage`. */
export class HistoryStore {
  readonly #options: HistoryStoreOptions;

  constructor(options: HistoryStoreOptions) {
    this.#options = options;
  }

  get place(): string {
    return this.#options.place;
  }

  /** The files of all clusters. */
  async list(): Promise<readonly HistoryFile[]> {
    const { storage, signal } = this.#options;
    return (await storage.list({ signal })).flatMap((name) => parseFileName(name) ?? []);
  }

  /** @param content a gzipped database. */
  saveBase(file: NewFile<BaseFile>, content: ReadableStream<Uint8Array>): Promise<HistoryFile> {
    return this.#save(file, content);
  }

  saveSegment(file: NewFile<SegmentFile>, parts: readonly Uint8Array[]): Promise<HistoryFile> {
    const pieces = ReadableStream.from(this.#pieces(parts));
    return this.#save(file, pieces.pipeThrough(new CompressionStream("gzip")));
  }

  saveLink(clusterId: string, predecessor: string): Promise<HistoryFile> {
    return this.#save({ kind: "continues", clusterId, predecessor }, new Blob(["\n"]).stream());
  }

  async remove({ name }: HistoryFile): Promise<void> {
    const { storage, signal } = this.#options;
    await storage.remove({ name, signal });
  }

  /** Passes the database of a base to `consume`. @throws {Error} that names the file. */
  async readBase(
    file: BaseFile,
    consume: (database: ReadableStream<Uint8Array>) => Promise<unknown>,
  ): Promise<void> {
    await this.#read(file, (content) => consume(extractDatabase(content)));
  }

  /**
   * A segment that the leader has merged since the listing is read from the merged file, so the
   * result may have more entries on both sides.
   * @throws {Error} that names the file.
   */
  async readSegment(file: SegmentFile): Promise<Segment> {
    try {
      return await this.#readExactly(file);
    } catch (error) {
      if (!(error instanceof NotFoundError)) throw error;
      const merged = new ClusterHistory(file.clusterId, await this.list()).segments
        .find((other) => other.first <= file.first && other.last >= file.last);
      if (merged === undefined) throw error;
      return await this.#readExactly(merged);
    }
  }

  #readExactly(file: SegmentFile): Promise<Segment> {
    return this.#read(file, async (packed) => {
      const chunks = packed.values();
      try {
        const { content } = await unpack(chunks);
        return decodeSegment(await new Response(ReadableStream.from(content)).bytes(), file);
      } finally {
        await chunks.return?.();
      }
    });
  }

  async #read<Result>(
    { name }: HistoryFile,
    consume: (content: ReadableStream<Uint8Array>) => Promise<Result>,
  ): Promise<Result> {
    const { storage, identities, signal } = this.#options;
    try {
      return await consume(await decrypt(await storage.read({ name, signal }), identities));
    } catch (error) {
      if (error instanceof NotFoundError) throw new NotFoundError(`${name} is missing`);
      if (error instanceof IdentityError) throw new IdentityError(`${name}: ${error.message}`);
      const isKept = error instanceof AssertionError || error instanceof TransientStorageError;
      if (!(error instanceof Error) || isKept || isCode(error, "disk_full")) throw error;
      throw new Error(`cannot read ${name}: ${error.message}`, { cause: error });
    }
  }

  async #save(
    file: NewFile<HistoryFile>,
    content: ReadableStream<Uint8Array>,
  ): Promise<HistoryFile> {
    const { storage, baseStorage, recipients, signal } = this.#options;
    const name = fileName(file, { isEncrypted: recipients.length > 0 });
    const stored = await encrypt(content, recipients);
    await (file.kind === "base" ? baseStorage : storage).save(stored, { name, signal });
    return { ...file, name };
  }

  async *#pieces(parts: readonly Uint8Array[]): AsyncGenerator<BufferSource> {
    let sinceBytes = 0;
    for (const part of parts) {
      for (let at = 0; at < part.length; at += PIECE_BYTES) {
        const piece = part.slice(at, at + PIECE_BYTES);
        yield piece;
        sinceBytes += piece.length;
        if (sinceBytes < PIECE_BYTES) continue;
        sinceBytes = 0;
        await this.#options.clock.sleep(0);
      }
    }
  }
}
