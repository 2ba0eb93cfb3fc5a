/** Lists the writes of one database in a history, without a replay. */
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import type { ClusterHistory } from "../../services/history/cluster_history.ts";
import type { HistoryStore } from "../../services/history/history_store.ts";
import {
  type ListedWrite,
  listedWrite,
  statementTexts,
} from "../../services/history/listed_write.ts";
import { assertChained } from "../../services/history/segment.ts";
import { isAhead, WriteTimes } from "../../services/history/write_times.ts";
import { DatabaseEntries, type DatabaseEntry } from "./database_entries.ts";

export interface WriteFilter {
  /** What a statement must contain, in lower case. */
  readonly wanted: string;
  readonly sinceMs: number;
  readonly untilMs: number;
  /** By this machine's clock. */
  readonly nowMs: number;
}

export interface WriteListing extends WriteFilter {
  readonly store: HistoryStore;
  readonly database: string;
  /** Reports a file that cannot be read. Unless it throws, the others are still listed. */
  readonly onDamage: (error: unknown) => void;
  /** Reports a write whose time is wrong, and that may be outside the period. Unless it throws, the write is listed. */
  readonly onUnknownTime: (write: ListedWrite) => void;
  /** Gets the entries of all databases. */
  readonly follow?: ((entries: readonly DatabaseEntry[]) => Promise<void>) | undefined;
}

/** The writes that pass the filter, a segment at a time. */
export async function* writesOf(
  history: ClusterHistory,
  listing: WriteListing,
): AsyncGenerator<readonly ListedWrite[]> {
  const { store, follow, database, wanted, sinceMs, untilMs, nowMs, onDamage } = listing;
  const { segments } = history;
  // A period that begins in the future asks for the times that are stored.
  const hasPeriod = (sinceMs > -Infinity || untilMs < Infinity) && !isAhead(sinceMs, nowMs);
  // If it ends in the future, this machine's clock may be behind, and must not date any write.
  const options = { store, nowMs: untilMs >= nowMs && untilMs < Infinity ? Infinity : nowMs };
  const times = hasPeriod ? await WriteTimes.of(segments, options) : undefined;
  const needsNames = database !== DEFAULT_NAME || follow !== undefined;
  const owners = new DatabaseEntries(history, store, { needsNames });
  let listedIndex = 0;
  for (const [at, file] of segments.entries()) {
    const startMs = segments[at - 1]?.timeMs ?? 0;
    // A segment in which the time was set back (T1) may have writes of any time.
    const isOutside = startMs <= file.timeMs && (file.timeMs < sinceMs || startMs > untilMs);
    if (file.last <= listedIndex) continue;
    if (isOutside && !needsNames && !times?.endsWrong(file)) {
      times?.skip(file);
      continue;
    }
    try {
      const segment = await store.readSegment(file);
      assertChained(segment, { file, previous: segments[at - 1] });
      const { entries, aborts, last } = segment;
      const reasons = new Map(aborts.map(({ index, reason }) => [index, reason]));
      const found = await owners.select(entries.filter(({ index }) => index > listedIndex));
      await follow?.(found.filter(({ entry }) => !reasons.has(entry.index)));
      const wrong = times?.boundsIn(file, segment);
      yield found.flatMap(({ name, entry }) => {
        const { earliestMs = entry.timeMs, latestMs = entry.timeMs } = wrong?.get(entry.index) ??
          {};
        if (name !== database || latestMs < sinceMs || earliestMs > untilMs) return [];
        const write = listedWrite(entry, reasons.get(entry.index));
        if (wanted !== "" && statementTexts(write, wanted).length === 0) return [];
        if (earliestMs < sinceMs || latestMs > untilMs) listing.onUnknownTime(write);
        return [write];
      });
      listedIndex = last;
    } catch (error) {
      onDamage(error);
    }
  }
}
