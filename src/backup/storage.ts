/**
 * Where automatic backups go, and a new cluster finds them, as an interface.
 */

/** The storage was not reached, or broke off, or is busy: it may do better in a moment. */
export class UnansweredError extends Error {}

/** The storage has confirmed that the name does not exist. No other error means that. */
export class NotFoundError extends Error {}

/**
 * Access was denied, so the name may or may not exist: S3 also gives this response for a missing key when the
 * credentials lack `s3:ListBucket`.
 */
export class AccessDeniedError extends Error {}

/** A save with `ifAbsent` found that the name exists, and changed nothing. */
export class AlreadyExistsError extends Error {}

/** Options of `BackupStorage.save`. */
export interface SaveOptions {
  readonly name: string;
  readonly signal: AbortSignal;
  /** Fail with `AlreadyExistsError` instead of overwriting. Some S3-compatible services ignore this. */
  readonly ifAbsent?: boolean;
}

/** A place for backups. */
export interface BackupStorage {
  /** For people; holds no secret. */
  readonly place: string;
  /**
   * Stores a backup under a name, in the place of what has it; that stays as it is until all of `content` is there.
   * Reads `content` to its end or cancels it.
   * @returns the size in bytes. @throws {Error} when it cannot be stored, or `signal` aborts.
   */
  save(
    content: ReadableStream<Uint8Array>,
    options: SaveOptions,
  ): Promise<number>;
  /**
   * What `save` has stored under a name. It breaks off when `signal` aborts. @throws {Error} when it cannot be had, also from
   * the stream; {UnansweredError} when it is worth another try; {NotFoundError} when the name does not exist.
   */
  read(
    options: { readonly name: string; readonly signal: AbortSignal },
  ): Promise<ReadableStream<Uint8Array>>;
}
