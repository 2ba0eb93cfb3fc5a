/** Stores and reads the files of a history through a backup storage, with gzip and encryption. */
import { createHash } from "node:crypto";
import { decrypt, encrypt, IdentityError } from "../backup/encryption.ts";
import { type BackupStorage, NotFoundError, TransientStorageError } from "../backup/storage.ts";
import { extractDatabase } from "../backup/unpacking.ts";
import { AssertionError } from "../../base/errors/assert.ts";
import { isCode, isOutOfSpace } from "../../base/errors/errors.ts";
import type { Clock } from "../../base/os/clock.ts";
import { unpack } from "../../base/os/unpacked_stream.ts";
import { pulledStream } from "../../base/async/pulled_stream.ts";
import { ClusterHistory } from "./cluster_history.ts";
import {
  type BaseFile,
  type CatalogFile,
  type DatabaseCopy,
  type DatabaseNote,
  fileName,
  type HistoryFile,
  type LinkFile,
  type NewFile,
  parseFileName,
  type RekeyFile,
  type SegmentFile,
} from "./history_file.ts";
import {
  type Build,
  decodeSegment,
  encodeHead,
  partOf,
  type Segment,
  type SegmentHead,
} from "./segment.ts";

/** Compressing this much takes about a millisecond, and other work runs between the pieces. */
const PIECE_BYTES = 64 * 1024;
/** The same for parsing names. */
const PIECE_NAMES = 1_000;

/** The copies of named databases that are uploaded at a time. In a bucket, each takes a round trip. */
export const UPLOADS_MAX = 8;

/** The bytes of a file are not what its name says. */
export class DamagedFileError extends Error {}

/** The storage or the operating system has refused a read. The file may be intact. */
export class RefusedReadError extends Error {}

/** A segment before compression. */
export interface PackedSegment {
  readonly file: NewFile<SegmentFile>;
  readonly head: SegmentHead;
  readonly parts: readonly Uint8Array[];
}

export interface HistoryStoreOptions {
  readonly storage: BackupStorage;
  /** For bases, copies and merged segments, whose slow requests must not extend the timeouts of segments. */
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
  /** The last file that stood in for a segment. It usually holds the next ones too. */
  #merged: Segment | undefined;

  constructor(options: HistoryStoreOptions) {
    this.#options = options;
  }

  get place(): string {
    return this.#options.place;
  }

  get isEncrypted(): boolean {
    return this.#options.recipients.length > 0;
  }

  /** The `build` of a new base's name. An age file does not tell its recipients, so this does. */
  baseTag({ id, options }: Build): string {
    const text = [id ?? options, ...new Set(this.#options.recipients.toSorted())].join();
    return (this.isEncrypted ? createHash("sha256").update(text).digest("hex") : text).slice(0, 8);
  }

  /** The files of all clusters. */
  async list(): Promise<readonly HistoryFile[]> {
    const { storage, signal, clock } = this.#options;
    const names = await storage.list({ signal });
    const files: HistoryFile[] = [];
    for (let at = 0; at < names.length; at += PIECE_NAMES) {
      if (at > 0) await clock.sleep(0);
      files.push(...names.slice(at, at + PIECE_NAMES).flatMap((name) => parseFileName(name) ?? []));
    }
    return files;
  }

  /** @param content a gzipped database or catalog. */
  saveBase(
    file: NewFile<BaseFile | CatalogFile | DatabaseCopy>,
    content: ReadableStream<Uint8Array>,
  ): Promise<HistoryFile> {
    return this.#save(file, content, this.#options.baseStorage);
  }

  saveSegment(
    { file, head, parts }: PackedSegment,
    { isMerged }: { readonly isMerged: boolean },
  ): Promise<HistoryFile> {
    const { storage, baseStorage } = this.#options;
    const content = ReadableStream.from(this.#pieces([encodeHead(head), ...parts]))
      .pipeThrough(new CompressionStream("gzip"));
    return this.#save(file, content, isMerged ? baseStorage : storage);
  }

  /** Stores a file of which only the name matters. */
  saveNote(file: NewFile<LinkFile | RekeyFile | DatabaseNote>): Promise<HistoryFile> {
    return this.#save(file, new Blob(["\n"]).stream(), this.#options.storage);
  }

  async remove({ name }: HistoryFile): Promise<void> {
    const { storage, signal } = this.#options;
    await storage.remove({ name, signal });
  }

  /** Passes the database of a base to `consume`. @throws {Error} that names the file. */
  async readBase(
    file: BaseFile | DatabaseCopy,
    consume: (database: ReadableStream<Uint8Array>) => Promise<unknown>,
  ): Promise<void> {
    await this.#read(file, (content) => consume(extractDatabase(content)));
  }

  /**
   * A segment that the leader has merged since the listing is cut out of the merged file.
   * @throws {Error} that names the file.
   */
  async readSegment(file: SegmentFile): Promise<Segment> {
    const holds = ({ clusterId, first, last }: Segment | SegmentFile): boolean =>
      clusterId === file.clusterId && first <= file.first && last >= file.last;
    if (this.#merged !== undefined && holds(this.#merged)) return partOf(this.#merged, file);
    try {
      return await this.#readExactly(file);
    } catch (error) {
      if (!(error instanceof NotFoundError)) throw error;
      const merged = new ClusterHistory(file.clusterId, await this.list()).segments.find(holds);
      if (merged === undefined) throw error;
      return partOf(this.#merged = await this.#readExactly(merged), file);
    }
  }

  /** @throws {Error} that names the file. */
  readCatalog(file: CatalogFile): Promise<Uint8Array> {
    return this.#read(file, unpackedBytes);
  }

  #readExactly(file: SegmentFile): Promise<Segment> {
    return this.#read(file, async (packed) => decodeSegment(await unpackedBytes(packed), file));
  }

  async #read<Result>(
    { name }: HistoryFile,
    consume: (content: ReadableStream<Uint8Array>) => Promise<Result>,
  ): Promise<Result> {
    const { storage, identities, signal } = this.#options;
    // Decryption and unpacking may replace the storage's error with one that blames the bytes.
    let storageError: unknown;
    const onFailure = (error: unknown): never => {
      throw storageError = error;
    };
    try {
      const reader = (await storage.read({ name, signal }).catch(onFailure)).getReader();
      const read = () => reader.read().then(({ value }) => value, onFailure);
      return await consume(await decrypt(pulledStream(read, () => reader.cancel()), identities));
    } catch (thrown) {
      const error = storageError ?? thrown;
      if (error instanceof NotFoundError) throw new NotFoundError(`${name} is missing`);
      if (error instanceof IdentityError) throw new IdentityError(`${name}: ${error.message}`);
      const isKept = error instanceof AssertionError || error instanceof TransientStorageError ||
        signal.aborted;
      if (!(error instanceof Error) || isKept) throw error;
      const { message } = error;
      if (isCode(error, "disk_full") || isOutOfSpace(error)) throw error;
      const isRefused = storageError !== undefined || message.includes("(os error ");
      const Failure = isRefused ? RefusedReadError : DamagedFileError;
      throw new Failure(`cannot read ${name}: ${message}`, { cause: error });
    }
  }

  async #save(
    file: NewFile<HistoryFile>,
    content: ReadableStream<Uint8Array>,
    storage: BackupStorage,
  ): Promise<HistoryFile> {
    const { recipients, signal } = this.#options;
    const name = fileName(file, this);
    await storage.save(await encrypt(content, recipients), { name, signal });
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

async function unpackedBytes(packed: ReadableStream<Uint8Array>): Promise<Uint8Array> {
  const chunks = packed.values();
  try {
    return await new Response(ReadableStream.from((await unpack(chunks)).content)).bytes();
  } finally {
    await chunks.return?.();
  }
}
