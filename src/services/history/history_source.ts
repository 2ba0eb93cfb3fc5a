/** What the history needs from the node whose entries it stores. */
import { logIndex } from "../../base/names/ids.ts";
import type { AppliedState } from "../../node/ports/apply.ts";
import type { LogPort } from "../../node/ports/log.ts";
import type { NamedDatabase, NamedList } from "../../node/ports/named_databases.ts";
import type { CatchUpCosts } from "../../node/ports/snapshots.ts";
import type { DecisionScan } from "../../node/loop/apply/decision_scan.ts";
import type { MemberHealth } from "../../node/upkeep/status/member_health.ts";
import { type Build, isTimed, timeAfter } from "./segment.ts";

/** Thousands of entries without SQL. */
const SEARCHED_BYTES_MAX = 1024 * 1024;

/** The state after the entry at `index`. */
export interface Position {
  readonly index: number;
  /** The replicated time (T1); 0 before the first write. */
  readonly timeMs: number;
}

/** A gzipped copy of the replicated database, with its system tables. */
export interface StateCopy extends Position {
  readonly content: ReadableStream<Uint8Array>;
  /** In a cluster with named databases. They can be opened until `content` has ended. */
  readonly named?: {
    readonly catalog: Uint8Array;
    /** The ids of all in the catalog, and the highest that was ever given. */
    readonly ids: ReadonlySet<number>;
    readonly lastId: number;
    /** Those that were copied. */
    readonly databases: readonly NamedDatabase[];
    readonly unavailable: readonly NamedDatabase[];
    open(database: NamedDatabase): ReadableStream<Uint8Array>;
  };
}

export interface HistorySource {
  /** As hexadecimal digits. */
  readonly clusterId: string;
  /** The clusters from whose data this one descends, the nearest first. Only its first node knows. */
  readonly ancestors: readonly string[];
  readonly build: Build;
  readonly log: Pick<
    LogPort,
    "firstIndex" | "lastIndex" | "snapshotPoint" | "sizeBytes" | "read" | "entryChain"
  >;
  applied(): AppliedState;
  /** The size of an available named database, or else of the default one. */
  databaseBytes(id?: number): number;
  readonly costs?: CatchUpCosts;
  hasFreeSpace(): boolean;
  commitIndex(): number;
  /** Finds the aborted long writes (A4), so that a segment can state the outcome of each entry. */
  newDecisionScan(): DecisionScan;
  /** Undefined unless this node is the leader, is ready and is not quarantined. */
  leaderTerm(): number | undefined;
  /** The current replicated time (T1). */
  nowMs(): number;
  /** @param onCopied called once later writes can no longer get into the copy. */
  copyState(
    onCopied: () => void,
    isStored: (database: NamedDatabase) => boolean,
  ): Promise<StateCopy>;
  readonly named?: NamedList;
  /** Hashes and copies from before this entry may stem from a leader that had diverged (V1). */
  divergenceIndex?(): number;
  /** Copies one named database. @param onCopied as for `copyState`. */
  copyDatabase?(id: number, onCopied?: () => void): Promise<Omit<StateCopy, "timeMs">>;
  /** The history has an entry that the log of this leader lacks. @throws {OperatingError} */
  onEntryMissing?(
    entry: { readonly index: number; readonly entryChain: string | undefined },
  ): Promise<void>;
  /** The leader's report, if it has one. @throws {OperatingError} */
  askLeader(): Promise<Pick<MemberHealth, "appliedIndex" | "history"> | undefined>;
}

/** Whether this node can copy a named database. A dropped one needs no copy, and counts as available. */
export function isAvailable({ named }: HistorySource, id: number): boolean {
  return named?.hasFault(id) !== true;
}

/** The time of the first applied write after `index`, if the log has one soon after it. */
export async function nextWriteMs(
  source: HistorySource,
  index: number,
): Promise<number | undefined> {
  const [from, to] = [logIndex(index + 1), logIndex(source.applied().index + 1)];
  if (from >= to) return undefined;
  const write = (await source.log.read({ from, to, sizeBytesMax: SEARCHED_BYTES_MAX })).find(
    isTimed,
  );
  return write && timeAfter(0, write);
}
