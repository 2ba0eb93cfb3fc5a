/**
 * Replays the history to the states before a write, after it and now. The current state comes from the
 * history too, so that planning an undo costs the cluster nothing.
 */
import { assertDefined } from "../base/assert.ts";
import { DEFAULT_DATABASE } from "../command/database_id.ts";
import { gapReason } from "../history/cluster_history.ts";
import type { HistoryStore } from "../history/history_store.ts";
import { planRestore, type RestorePlan, WrongIndexError } from "../history/restore_plan.ts";
import type { WrittenTables } from "../node/ports.ts";
import type { HistoryReplay } from "../recovery/history_replay.ts";
import { firstKeyword } from "../sql_text/statements.ts";
import { type ListedWrite, listedWrite } from "../history/listed_write.ts";
import { type LaterWrites, noLaterWrites, noteSql } from "./plan/later_writes.ts";
import { refusal, type StatePaths } from "./plan/states.ts";

/** A part of the history that has no gap. */
export interface Span {
  readonly plan: RestorePlan;
  /** The large undo that follows it, as a load (S6); undefined for the last span. */
  readonly load: ListedWrite | undefined;
}

export interface ReplayedStates {
  readonly write: ListedWrite;
  readonly states: StatePaths;
  readonly written: WrittenTables;
  readonly later: LaterWrites;
}

/**
 * The spans from `plan` to the end. After any other gap, the database may be an unrelated one.
 * @throws {OperatingError} a refusal.
 */
export async function spansFrom(plan: RestorePlan, store: HistoryStore): Promise<readonly Span[]> {
  const { history, range } = plan;
  const gap = gapReason(history, range);
  if (gap === undefined) return [{ plan, load: undefined }];
  const file = history.segments.find(({ kind, first }) =>
    kind === "load" && first === range.last + 1
  );
  const entry = file && (await store.readSegment(file)).entries[0];
  const load = entry && listedWrite(entry, undefined);
  const next = history.ranges.find(({ first }) => first > range.last);
  if (load?.undoneIndex === undefined) throw refusal(gap);
  if (next === undefined) throw new Error(`it has no base copy after entry ${load.index} yet`);
  const other = history.segments.find(({ kind, first }) =>
    kind === "load" && first > load.index && first <= next.first
  );
  if (other !== undefined) throw refusal(`entry ${other.first} loaded a database file`);
  const target = { kind: "before", index: next.first + 1 } as const;
  return [
    { plan, load },
    ...await spansFrom(planRestore([history], { target, cluster: "" }), store),
  ];
}

/** Pass it the replay of each span, in order. */
export class StateReplay {
  readonly #index: number;
  readonly #later = noLaterWrites();
  #databaseId = DEFAULT_DATABASE;
  #before: string | undefined;
  #after: string | undefined;
  #write: ListedWrite | undefined;
  #written: WrittenTables = "schema";

  constructor(index: number) {
    this.#index = index;
  }

  async run(replay: HistoryReplay, { plan: { base }, load }: Span): Promise<void> {
    const index = this.#index;
    if (this.#before === undefined) {
      await replay.advance(index - 1);
      this.#before = await replay.exportFile();
      replay.takeWritten();
      this.#databaseId = replay.databaseId;
      if (load?.index === index && this.#databaseId === DEFAULT_DATABASE) {
        this.#write = load;
        return;
      }
      await replay.advance(index, (entry) => this.#write = listedWrite(entry, undefined));
      this.#written = replay.takeWritten();
    }
    if (this.#write === undefined) {
      throw new WrongIndexError(
        `entry ${index} is not a write of this database (--db selects another)`,
      );
    }
    assertNoLoad(this.#write);
    if (this.#after === undefined && base.index > index) {
      throw refusal(`it was a load, after which the history resumes only at index ${base.index}`);
    }
    this.#after ??= await replay.exportFile();
    await replay.advance(Infinity, (entry) => this.#noteLater(listedWrite(entry, undefined)));
    if (replay.databaseId !== this.#databaseId) throw refusal("its database was dropped since");
    if (load !== undefined) this.#noteLater(load);
  }

  /** The files last while the replay of the last span is open. */
  result(replay: HistoryReplay): ReplayedStates {
    const write = assertDefined(this.#write, "StateReplay: no write");
    const before = assertDefined(this.#before, "StateReplay: no state before the write");
    const after = assertDefined(this.#after, "StateReplay: no state after the write");
    // The rows that it has renumbered would look changed.
    const isVacuum = write.statements.every(({ sql }) => firstKeyword(sql) === "VACUUM") &&
      !write.isLoad;
    const states = { before, after, now: replay.livePath };
    return { write, states, written: isVacuum ? [] : this.#written, later: this.#later };
  }

  #noteLater(write: ListedWrite): void {
    assertNoLoad(write);
    for (const { sql } of write.statements) noteSql(this.#later, sql);
    if (!write.isLoad || write.undoneIndex === undefined) return;
    this.#later.undone.add(write.undoneIndex);
    this.#later.mayRenumber = true;
  }
}

/** Except for a large undo. The load of a named database leaves no gap that would show it. */
function assertNoLoad({ isLoad, undoneIndex, index }: ListedWrite): void {
  if (isLoad && undoneIndex === undefined) throw refusal(`entry ${index} loaded a database file`);
}
