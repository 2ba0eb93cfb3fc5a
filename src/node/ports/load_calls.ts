/** The calls between nodes during a load (S6). */
import type { NodeId } from "../../base/names/ids.ts";
import type { CatalogKey, CreateDatabaseCommand } from "../../command/command.ts";
import type { DatabaseResponse, ResultFormat } from "../../command/request.ts";

/** Asks the leader to load an upload that the node `source` has. */
export interface RunLoad {
  readonly step: "run";
  readonly source: number;
  readonly uploadId: string;
  readonly sizeBytes: number;
  /** @see Upload.freeBytes */
  readonly freeBytes?: number | undefined;
  /** `file` means that the upload is a database file that has already been prepared. */
  readonly content: "file" | "sql";
  readonly database?: number | undefined;
  /** For a fork: the new database that gets the file. */
  readonly creates?:
    | Required<Pick<CreateDatabaseCommand, "name" | "foreignKeys" | "settings">> & {
      readonly request?: CatalogKey | undefined;
    }
    | undefined;
  readonly format: ResultFormat;
  /** How long SQL may run; 0 for the default. */
  readonly timeoutMs: number;
  /** `checksum` identifies the content, so that a key cannot be reused for different content. */
  readonly idempotency:
    | { readonly user: string; readonly key: string; readonly checksum: string }
    | undefined;
}

/**
 * A database that the caller lacks. A copy must include all of the database's entries up to
 * `index`.
 */
export interface Need {
  readonly database: number;
  readonly index: number;
  /**
   * The name of the staged file, if the entry at `index` is a load or a fork. That file can serve
   * in place of a copy.
   */
  readonly name?: string | undefined;
}

/** The calls of healing (V3). */
export type HealingCall =
  /** Asks whether the member has a copy. The response's results are an `Offer`, as JSON. */
  | Need & { readonly step: "find" }
  /** Fetches the copy that was offered. The response's results are its content. */
  | Omit<Need, "name"> & { readonly step: "copy"; readonly fileIndex: number };

export type LoadCall =
  | RunLoad
  | HealingCall
  /**
   * Sent by the leader: copy the file from `source`, unless the receiver has it, and make it
   * durable.
   */
  | {
    readonly step: "stage";
    readonly name: string;
    readonly source: number;
    readonly sizeBytes: number;
  }
  /** Fetches a file. The response's results are its content. */
  | { readonly step: "read"; readonly name: string }
  /**
   * Sent to the leader of the file's term. The response's `raftIndex` is 0 while the load is in
   * progress. Afterward it is an upper bound on the index of any entry that names this file.
   */
  | { readonly step: "status"; readonly name: string };

/**
 * Calls a member. `timeoutMs` applies to each part of the response.
 * @throws {OperatingError} as `LeaderCalls.forward`.
 */
export type CallMember = (
  member: NodeId,
  call: LoadCall,
  options: {
    readonly timeoutMs: number;
    readonly signal: AbortSignal;
    readonly credentials?: string | undefined;
  },
) => Promise<DatabaseResponse>;

/**
 * The timeout of a call whose duration grows with the size of a file. The call's signal can abort
 * it sooner.
 */
export const LONG_CALL_MS = 24 * 60 * 60 * 1000;

/** How long a member may be silent in any other call. */
export const SILENCE_MS_MAX = 30_000;
