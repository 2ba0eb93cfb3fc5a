/**
 * Commands: the contents of log entries (command format, F2). An entry of kind "normal" with an
 * empty payload is the leader's no-op. Every other normal entry holds one `Command`, encoded as
 * described in command_format.ts.
 *
 * Commands are deterministic: from a command and the preceding state, every replica computes the
 * same new state. A command therefore carries the proposer's time and a random seed. Both are at
 * fixed offsets, because the leader sets them at the moment it proposes: replicated time (T1).
 */
import type { EntryChain } from "../base/checksums/entry_chain.ts";
import { reasonText } from "../base/errors/error_reasons.ts";
import type { DatabaseSettings } from "../base/names/named_database.ts";
import type { CheckPlan } from "./check_plan.ts";
import type { ConnectionState } from "./connection_state.ts";
import type { DedupId } from "./deduplication.ts";
import type { NamedValue, Value } from "./value.ts";

/** One SQL string, which may contain several statements, and its bound parameters. */
export interface Statement {
  readonly sql: string;
  readonly positional: readonly Value[];
  readonly named: readonly NamedValue[];
  /** The SQL of a load: all of it takes effect or none, and an error names its line. */
  readonly isScript?: boolean;
}

/** Client SQL: the statements of one request, in order. */
export interface ExecuteCommand {
  readonly kind: "execute";
  readonly options: ExecuteOptions;
  /** Proposed Unix time in milliseconds. Apply clamps it: replicated time (T1). */
  readonly nowMs: number;
  /**
   * Milliseconds on the proposer's monotonic clock since its previous proposal, at most
   * `ELAPSED_MS_MAX`. Advances the log clock: replicated time (T1).
   */
  readonly elapsedMs: number;
  /** Seeds `random()` and `randomblob()` of this entry. */
  readonly seed: bigint;
  readonly statements: readonly Statement[];
  /**
   * Makes a retried write apply once: forwarded-write deduplication (X1), idempotency keys (X2).
   */
  readonly retry?: DedupId;
}

/** How the statements of an `ExecuteCommand` run. All options affect results and are replicated. */
export interface ExecuteOptions {
  /** One transaction around all statements: the first error rolls back and stops. */
  readonly transaction: boolean;
  /** Read-only statements return rows (`/db/request`) rather than counters (`/db/execute`). */
  readonly rows: boolean;
  /**
   * The client's `db_timeout` in milliseconds, 0 for none. The leader proposes to abort the entry
   * once it has run for that long: long writes (A4). A replica never aborts a
   * statement by its own clock.
   */
  readonly timeoutMs: number;
  /** Precondition (command format, F2): apply only if the last write's index is at most this. */
  readonly lastWriteIndexMax?: number | undefined;
  /** Set when the statements are an interactive transaction whose results the client has seen. */
  readonly replay?: Replay;
  /** Set when the client has a connection, whose state the statements begin with (F4). */
  readonly connection?: ConnectionState | undefined;
  /** The name of a file that replaces the database (loads, S6). The statements then do not run. */
  readonly loadedFile?: string;
}

/** Makes an interactive transaction commit with the results that its client saw, or not at all. */
export interface Replay {
  /** The Unix time in milliseconds that its statements see; or `TIME_OF_ENTRY`. */
  readonly nowMs: number;
  /** As in `ExecuteCommand`, but as two 32-bit halves. */
  readonly seed: readonly [low: number, high: number];
  /** The digest of all results that the client has seen. */
  readonly digest: EntryChain;
}

/** An entry without SQL that strong reads wait for: the strong-read barrier (A5). */
export interface BarrierCommand {
  readonly kind: "barrier";
}

/** Decides whether to run or abort the entry at `index`, a long write (A4). */
export interface DecisionCommand {
  readonly kind: "decision";
  readonly index: number;
  readonly decision: "run" | "abort";
  /** The error that an aborted entry returns, for example `execute timeout`. */
  readonly reason: string;
}

/**
 * The abort reason of the crash-loop breaker (A4b). The text is part of the log format: only an
 * abort with exactly this reason overrides an earlier `run`.
 */
export const CRASH_REASON = reasonText("crashed");

/**
 * Opens the session of a node's process for forwarded-write deduplication (X1), replacing that of
 * an earlier process. `seenIndex` is an index that the node knew to be committed. It keeps a
 * long-delayed open command from replacing a newer session.
 */
export interface OpenSessionCommand {
  readonly kind: "open_session";
  readonly nodeId: number;
  /** Unsigned 64 bits. */
  readonly bootNonce: bigint;
  readonly seenIndex: number;
}

/** Starts a consistency check (V1): every replica hashes its database right after this entry. */
export interface CompareCommand {
  readonly kind: "compare";
  /** From feature level 4 on. */
  readonly plan?: CheckPlan | undefined;
}

/** One member's report in a consistency check. */
export interface MemberDigest {
  readonly nodeId: number;
  /** The digest of the member's database contents, as text. */
  readonly digest: string;
}

/**
 * The result of the consistency check (V1) started at `index`: the digests that members reported.
 */
export interface CheckResultCommand {
  readonly kind: "check_result";
  readonly index: number;
  readonly digests: readonly MemberDigest[];
}

/**
 * Sets the replicated time (T1) to `nowMs`. This is the only command that can move it backward.
 * The leader or an operator uses it after the cluster's clocks have been far ahead.
 */
export interface SetTimeCommand {
  readonly kind: "set_time";
  /** As in `ExecuteCommand`; stamped by the leader. */
  readonly nowMs: number;
}

/** Raises the feature level (F1). Proposed once every member's build supports `level`. */
export interface RaiseLevelCommand {
  readonly kind: "raise_level";
  readonly level: number;
}

/**
 * Turns on change data capture: every replica retains change events from this entry on, until no
 * leader has repeated the command for a while. Events of entries up to `deliveredIndex` have been
 * delivered and are deleted.
 */
export interface KeepChangesCommand {
  readonly kind: "keep_changes";
  /** 0 for none. */
  readonly deliveredIndex: number;
}

/**
 * Like `KeepChangesCommand`, for subscribers: events are kept by their age, and those from before
 * `sinceMs` are deleted. Needs feature level 3.
 */
export interface RetainChangesCommand {
  readonly kind: "retain_changes";
  /** Unix time in milliseconds. */
  readonly sinceMs: number;
}

/**
 * From this entry on, every database connection loads exactly these SQLite extensions
 * (extension_list.ts). Every member has confirmed that it has them. Earlier reads count as
 * invalidated, since the same query may now return other results.
 */
export interface UseExtensionsCommand {
  readonly kind: "use_extensions";
  readonly extensions: string;
}

/** A client's idempotency key (X2) for a change of the catalog. */
export interface CatalogKey {
  /** A hash of the user and the key. */
  readonly id: string;
  /** A hash of the request, which a retry must repeat. */
  readonly hash: string;
}

/** Makes a change of the catalog apply once. Needs feature level 6. The names are keys in the log. */
export type CatalogRequestId =
  /** With `isLookup`, the command only asks for the key's stored result. */
  | CatalogKey & { readonly isLookup?: boolean }
  /** A node's own id (X1). No entry up to `afterIndex` has it. */
  | { readonly id: string; readonly afterIndex: number };

export type CatalogCommand = CreateDatabaseCommand | ConfigureDatabaseCommand | DropDatabaseCommand;

/** Creates a named database, which gets the next id. Needs feature level 5. */
export interface CreateDatabaseCommand {
  readonly kind: "create_database";
  readonly request?: CatalogRequestId | undefined;
  readonly name: string;
  /** A random value. A retry has the same, and succeeds although the name is taken. */
  readonly nonce: string;
  /** As `--fk` for the default database. */
  readonly foreignKeys: boolean;
  /** Without them: the initial ones, with the nonce as the epoch. */
  readonly settings?: DatabaseSettings;
  /** For a fork: the name of the file with its content (loads, S6). */
  readonly loadedFile?: string;
  /**
   * Restores the damaged database with this id, which keeps its name and settings. Unlike a load, it needs
   * nothing of the old file. Needs feature level 6.
   */
  readonly replaces?: number;
}

export interface ConfigureDatabaseCommand {
  readonly kind: "configure_database";
  readonly request?: CatalogRequestId | undefined;
  readonly id: number;
  readonly settings: Partial<DatabaseSettings>;
}

/** Later commands for this database fail, except a repeat of this one. Needs feature level 5. */
export interface DropDatabaseCommand {
  readonly kind: "drop_database";
  readonly request?: CatalogRequestId | undefined;
  readonly id: number;
}

export type Command =
  | CreateDatabaseCommand
  | ConfigureDatabaseCommand
  | DropDatabaseCommand
  | ExecuteCommand
  | BarrierCommand
  | DecisionCommand
  | OpenSessionCommand
  | CompareCommand
  | CheckResultCommand
  | SetTimeCommand
  | RaiseLevelCommand
  | KeepChangesCommand
  | RetainChangesCommand
  | UseExtensionsCommand;
