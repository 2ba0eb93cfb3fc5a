/**
 * Replays the history from the first bad write to its end, and records what each write changes. The current
 * state comes from the history too, so that planning an undo costs the cluster nothing.
 */
import { assertDefined } from "../../base/errors/assert.ts";
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import { DEFAULT_DATABASE } from "../../command/database_id.ts";
import { type ClusterHistory, gapReason } from "../../services/history/cluster_history.ts";
import type { HistoryStore } from "../../services/history/history_store.ts";
import { type ListedWrite, listedWrite } from "../../services/history/listed_write.ts";
import {
  planRestore,
  type RestorePlan,
  WrongIndexError,
} from "../../services/history/restore_plan.ts";
import type { TimedEntry } from "../../services/history/segment.ts";
import type { UndoneRange } from "../../services/history/undo_mark.ts";
import type { HistoryReplay } from "../../data_directory/recovery/history_replay.ts";
import type { Recording } from "../../state_machine/catalog/catalog.ts";
import type { UndoJob } from "./plan/undo_plan.ts";
import type { RecordedLoad } from "./recorded_changes.ts";
import { rangeOf, refusal } from "./undone_writes.ts";

const SHOWN_WRITES_MAX = 3;

/** A part of the history that has no gap. */
export interface Span {
  readonly plan: RestorePlan;
  /** The load (S6) of the default database that follows it; undefined for the last span. */
  readonly load: ListedWrite | undefined;
}

/**
 * The spans from `plan` to the end. A load of the default database leaves the named ones as they are, and
 * the default one goes on only if the load is a large undo. After any other gap, the database may be an
 * unrelated one.
 * @throws {OperatingError} a refusal.
 */
export async function spansFrom(
  plan: RestorePlan,
  source: { readonly store: HistoryStore; readonly database: string },
): Promise<readonly Span[]> {
  const isDefault = source.database === DEFAULT_NAME;
  const { history, range } = plan;
  const gap = gapReason(history, range);
  if (gap === undefined) return [{ plan, load: undefined }];
  const file = history.segments.find(({ kind, first }) =>
    kind === "load" && first === range.last + 1
  );
  const entry = file && (await source.store.readSegment(file)).entries[0];
  const load = entry && listedWrite(entry, undefined);
  const next = history.ranges.find(({ first }) => first > range.last);
  if (load === undefined || (isDefault && load.undone === undefined)) throw refusal(gap);
  if (next === undefined) throw new Error(`it has no base copy after entry ${load.index} yet`);
  const other = history.segments.find(({ kind, first }) =>
    kind === "load" && first > load.index && first <= next.first
  );
  if (isDefault && other !== undefined) {
    throw refusal(`entry ${other.first} loaded a database file`);
  }
  const target = { kind: "before", index: next.first + 1 } as const;
  return [
    { plan, load },
    ...await spansFrom(planRestore([history], { target, cluster: "" }), source),
  ];
}

/** Pass it the replay of each span, in order. */
export class StateReplay {
  readonly recording: Recording;
  /** The first few bad writes. */
  readonly shown: ListedWrite[] = [];
  readonly #bad: ReadonlySet<number>;
  readonly #unseen: Set<number>;
  readonly #undos = new Map<number, UndoneRange>();
  readonly #loads: RecordedLoad[] = [];
  readonly #started = new Set<Span>();
  #databaseId: number | undefined;
  #before: string | undefined;
  /** The load that has ended the previous span. */
  #gap: Omit<RecordedLoad, "after"> | undefined;

  constructor(bad: ReadonlySet<number>, recording: Recording) {
    this.#bad = bad;
    this.#unseen = new Set(bad);
    this.recording = recording;
  }

  async run(replay: HistoryReplay, span: Span): Promise<void> {
    const { load, plan: { history, base } } = span;
    await replay.advance(this.recording.fromIndex - 1);
    // A second attempt from an older base would record the same writes again.
    if (this.#started.has(span)) throw new Error(`${base.name} is damaged`);
    this.#started.add(span);
    if (this.#before === undefined) {
      await replay.advance(rangeOf({ bad: this.#bad }).first - 1, this.#onWrite);
      this.#before = await replay.exportFile();
      this.#databaseId = replay.databaseId;
    }
    if (this.#gap !== undefined) await this.#endGap(replay, history, this.#gap);
    await this.advance(replay, history, Infinity);
    if (load === undefined) return this.#assertAllSeen();
    if (this.#databaseId === DEFAULT_DATABASE) this.#onWrite(load);
    this.#gap = { index: load.index, before: await replay.exportFile() };
  }

  /** Applies the entries up to `last`. The load of a named database leaves no gap, but replaces its file. */
  async advance(replay: HistoryReplay, history: ClusterHistory, last: number): Promise<void> {
    const copies = [...history.databases.byLoad().values()].sort((a, b) =>
      a.fileIndex - b.fileIndex
    );
    for (const { id, fileIndex: index, index: copyIndex } of copies) {
      if (id !== this.#databaseId || index <= replay.index || index > last) continue;
      await replay.advance(index - 1, this.#onWrite);
      if (replay.index < index - 1) break;
      const before = await replay.exportFile();
      await replay.advance(copyIndex, this.#onWrite);
      if (replay.index >= index) await this.#endLoad(replay, { index, before });
    }
    await replay.advance(last, this.#onWrite);
    if (replay.databaseId !== this.#databaseId) throw refusal("its database was dropped since");
  }

  /** The files last while the replay of the last span is open. */
  result(replay: HistoryReplay): Pick<UndoJob, "writes" | "changes" | "states"> {
    const before = assertDefined(this.#before, "StateReplay: no state before the writes");
    return {
      writes: { bad: this.#bad, undos: this.#undos },
      changes: { path: this.recording.path, loads: this.#loads },
      states: { before, now: replay.livePath },
    };
  }

  /** The base after a load may be a few entries later, and those may have replaced a named database. */
  async #endGap(
    replay: HistoryReplay,
    history: ClusterHistory,
    gap: Omit<RecordedLoad, "after">,
  ): Promise<void> {
    if (replay.databaseId !== this.#databaseId) throw refusal("its database was dropped since");
    const loaded = history.databases.byLoad().values().find(({ id, fileIndex }) =>
      id === this.#databaseId && fileIndex > gap.index && fileIndex <= replay.index
    );
    if (loaded !== undefined) throw refusal(`entry ${loaded.fileIndex} loaded a database file`);
    await this.#endLoad(replay, gap);
  }

  async #endLoad(replay: HistoryReplay, load: Omit<RecordedLoad, "after">): Promise<void> {
    const isMixed = replay.index > load.index &&
      this.#bad.values().some((each) => each >= load.index && each <= replay.index);
    if (isMixed) {
      throw refusal(
        `entry ${load.index} was a load, after which the history resumes only at index ${replay.index}`,
      );
    }
    this.#loads.push({ ...load, after: await replay.exportFile() });
  }

  readonly #onWrite = (entry: TimedEntry | ListedWrite): void => {
    const write = "statements" in entry ? entry : listedWrite(entry, undefined);
    const { index, isLoad, undone } = write;
    if (undone !== undefined) this.#undos.set(index, undone);
    else if (isLoad) throw refusal(`entry ${index} loaded a database file`);
    if (this.#unseen.delete(index) && this.shown.length < SHOWN_WRITES_MAX) this.shown.push(write);
  };

  #assertAllSeen(): void {
    const [index] = this.#unseen;
    if (index === undefined) return;
    throw new WrongIndexError(
      `entry ${index} is not a write of this database (--db selects another)`,
    );
  }
}
