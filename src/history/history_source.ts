/** What the history needs from the node whose entries it stores. */
import type { AppliedState, LogPort } from "../node/ports.ts";
import type { MemberHealth } from "../node/status/member_health.ts";
import type { Build } from "./segment.ts";

/** The state after the entry at `index`. */
export interface Position {
  readonly index: number;
  readonly timeMs: number;
}

/** A gzipped copy of the replicated database, with its system tables. */
export interface StateCopy extends Position {
  readonly content: ReadableStream<Uint8Array>;
}

export interface HistorySource {
  /** As hexadecimal digits. */
  readonly clusterId: string;
  /** The cluster with whose data this process has just created this one, if any. */
  readonly predecessor: string | undefined;
  readonly build: Build;
  readonly log: Pick<
    LogPort,
    "firstIndex" | "lastIndex" | "snapshotPoint" | "sizeBytes" | "read" | "entryChain"
  >;
  applied(): AppliedState;
  databaseBytes(): number;
  hasFreeSpace(): boolean;
  /** Undefined unless this node is the leader, is ready and is not quarantined. */
  leadership(): { readonly term: number; readonly commitIndex: number } | undefined;
  /** @param onCopied called once later writes can no longer get into the copy. */
  copyState(onCopied: () => void): Promise<StateCopy>;
  /** The leader's report, if it has one. @throws {OperatingError} */
  askLeader(): Promise<Pick<MemberHealth, "appliedIndex" | "history"> | undefined>;
}
