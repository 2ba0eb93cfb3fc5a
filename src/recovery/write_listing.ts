/** Lists the writes of one database in a history, without a replay. */
import { DEFAULT_NAME } from "../base/named_database.ts";
import type { ClusterHistory } from "../history/cluster_history.ts";
import type { HistoryStore } from "../history/history_store.ts";
import { type ListedWrite, listedWrite, statementTexts } from "../history/listed_write.ts";
import { assertChained } from "../history/segment.ts";
import { DatabaseEntries, type DatabaseEntry } from "./database_entries.ts";

export interface WriteFilter {
  /** What a statement must contain, in lower case. */
  readonly wanted: string;
  readonly sinceMs: number;
  readonly untilMs: number;
}

export interface WriteListing extends WriteFilter {
  readonly store: HistoryStore;
  readonly database: string;
  /** Reports a file that cannot be read. Unless it throws, the others are still listed. */
  readonly onDamage: (error: unknown) => void;
  /** Gets the entries of all databases. */
  readonly follow?: ((entries: readonly DatabaseEntry[]) => Promise<void>) | undefined;
}

/** The writes that pass the filter, a segment at a time. */
export async function* writesOf(
  history: ClusterHistory,
  { store, follow, database, wanted, sinceMs, untilMs, onDamage }: WriteListing,
): AsyncGenerator<readonly ListedWrite[]> {
  const { segments } = history;
  const needsNames = database !== DEFAULT_NAME || follow !== undefined;
  const owners = new DatabaseEntries(history, store, { needsNames });
  let listedIndex = 0;
  for (const [at, file] of segments.entries()) {
    const startMs = segments[at - 1]?.timeMs ?? 0;
    // A segment in which the time was set back (T1) may have writes of any time.
    const isOutside = startMs <= file.timeMs && (file.timeMs < sinceMs || startMs > untilMs);
    if (isOutside && !needsNames || file.last <= listedIndex) continue;
    try {
      const segment = await store.readSegment(file);
      assertChained(segment, { file, previous: segments[at - 1] });
      const { entries, aborts, last } = segment;
      const reasons = new Map(aborts.map(({ index, reason }) => [index, reason]));
      const found = await owners.select(entries.filter(({ index }) => index > listedIndex));
      await follow?.(found.filter(({ entry }) => !reasons.has(entry.index)));
      yield found.filter(({ name, entry }) =>
        name === database && entry.timeMs >= sinceMs && entry.timeMs <= untilMs
      ).map(({ entry }) => listedWrite(entry, reasons.get(entry.index)))
        .filter((write) => wanted === "" || statementTexts(write, wanted).length > 0);
      listedIndex = last;
    } catch (error) {
      onDamage(error);
    }
  }
}
