/** What loads (S6) need from the state machine: their files, and the switch to one of them. */
import type { ResultFormat } from "../../command/request.ts";
import type { ApplyEntry, EntryResult } from "./apply.ts";
import type { SnapshotOutcome } from "./snapshots.ts";

/** A complete file that no log entry can refer to yet. It does not outlive the process. */
export interface Upload {
  /** 32 hex digits. */
  readonly id: string;
  readonly sizeBytes: number;
  /** For a prepared file: the size of its free pages, which do not count toward a quota. */
  readonly freeBytes?: number;
}

/** Controls a slow step of a load. */
export interface LoadControl {
  /** Aborts the step, which then fails with the signal's reason. */
  readonly signal: AbortSignal;
  /** Called periodically with the number of input bytes that the step has processed. */
  readonly onProgress: (doneBytes: number) => void;
}

/**
 * A staged file is durable, and is named by `stagedName` (command/load_name.ts). Errors are
 * `OperatingError`s, such as `disk_full`, and `bad_request` for invalid content.
 */
export interface LoadPort {
  /** Stores `content` as an upload, or nothing. `expectedBytes` is 0 if unknown. */
  receive(
    id: string,
    content: AsyncIterable<Uint8Array>,
    options: LoadControl & { readonly expectedBytes: number },
  ): Promise<Upload>;
  /** Checks an uploaded database file, and converts it for use as a replicated database. */
  prepare(upload: Upload, control: LoadControl): Promise<Upload>;
  /**
   * Runs uploaded SQL on a copy of the database, and prepares the result as the upload `resultId`.
   * The caller must discard that upload, even after a failure.
   */
  runScript(
    upload: Upload,
    options: ScriptOptions,
  ): Promise<ScriptOutcome>;
  /**
   * Copies a database's user data into the prepared upload `id`. The caller must discard that
   * upload, even after a failure.
   */
  copyDatabase(
    id: string,
    options: LoadControl & { readonly database: number | undefined },
  ): Promise<Upload & { readonly foreignKeys: boolean }>;
  /** Deletes an upload, if it exists. */
  discard(id: string): Promise<void>;
  /** The content of a staged file, or of the upload that is to get this name. */
  read(name: string): ReadableStream<Uint8Array>;
  /** Turns the upload that `name` was derived from into a staged file. */
  stage(name: string): Promise<void>;
  readonly stagedNames: readonly string[];
  /**
   * The size of a staged file; 0 once this node has begun to apply the load, which modifies the
   * file so that it can no longer be sent.
   */
  readableBytes(name: string): number;
  /** Deletes a staged file, if it exists. */
  remove(name: string): Promise<void>;
  /**
   * Applies a load of the default database to its staged file, which becomes a new generation: durable, but not yet
   * in use (atomic snapshot install, S2). It may be repeated, also after a crash.
   */
  install(
    entry: ApplyEntry,
    name: string,
  ): Promise<Installed>;
}

export interface Installed {
  readonly snapshot: SnapshotOutcome;
  readonly result: EntryResult | undefined;
}

export interface ScriptOptions extends LoadControl {
  readonly database?: number | undefined;
  readonly format: ResultFormat;
  readonly resultId: string;
}

/** `results` is a JSON array with the result of the script's last statement, or with its error. */
export type ScriptOutcome =
  | { readonly kind: "failed"; readonly results: string }
  | {
    readonly kind: "ran";
    readonly results: string;
    readonly sizeBytes: number;
    /** @see Upload.freeBytes */
    readonly freeBytes?: number;
    /** The last entry that had changed the database when it was copied. */
    readonly lastWriteIndex: number;
  };
