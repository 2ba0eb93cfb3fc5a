/**
 * Streams the change events of some tables. The subscribers that are up to date share each read. One
 * that is behind reads the stored events by itself, at its own pace, until it has caught up.
 */
import { runInBackground } from "../../base/async/background.ts";
import { isCode, OperatingError } from "../../base/errors/errors.ts";
import { requestFailure } from "../../base/errors/internal_errors.ts";
import { ExpiredIndexError, type Message, SUCCESSOR_MARK } from "../../command/subscription.ts";
import type { Clock } from "../../base/os/clock.ts";
import { RETRY_MS } from "./limits.ts";
import type { LocalDatabase } from "./local_database.ts";
import { type Cursor, Waiters } from "./subscriber.ts";

/** The latest reads are kept, so that a subscriber that was busy for a moment can still share them. */
const RECENT_MAX = 64;
const RECENT_CHARACTERS_MAX = 256 * 1024;

/** Under load, a read takes this share of the time at most, and so covers more entries. */
const READ_SHARE = 0.25;
/** Shorter pauses add up, because a timer cannot keep them. */
const PAUSE_MS_MIN = 2;

/** The events up to `index`, for a subscriber at any index from `firstStart` to `lastStart`. */
interface Chunk extends Message {
  readonly firstStart: number;
  readonly lastStart: number;
  readonly index: number;
}

export interface ChangeTailOptions {
  readonly database: LocalDatabase;
  readonly clock: Clock;
  /** In lower case; empty for all. */
  readonly tables: readonly string[];
  /** Called when the last subscriber has left. */
  readonly onUnused: () => void;
}

export class ChangeTail {
  readonly #options: ChangeTailOptions;
  readonly #waiters = new Waiters();
  readonly #unwatch: () => void;
  readonly #recent: Chunk[] = [];
  /** The shared reads have reached `#index`, and have found no events after `#quietFrom`. */
  #index: number;
  #quietFrom: number;
  #isReading = false;
  #isDue = false;
  /** The pause that the reads so far call for, and when the last one ended. */
  #owedMs = 0;
  #readMs = 0;
  #cursorCount = 0;

  constructor(options: ChangeTailOptions) {
    const { database, tables } = this.#options = options;
    this.#index = this.#quietFrom = database.appliedIndex;
    this.#unwatch = database.watch(tables.length === 0 ? undefined : tables, () => this.advance());
  }

  /** @param first the stream's first message. */
  open(since: number, first: Message): Cursor {
    this.#cursorCount += 1;
    let position = since;
    let unsent: Message | undefined = first;
    let lastWake: (() => void) | undefined;
    const take = (chunk: Pick<Chunk, "lines" | "index">): Message | undefined => {
      position = chunk.index;
      if (chunk.lines !== "") return chunk;
      lastWake?.();
      return undefined;
    };
    return {
      poll: (wake) => {
        lastWake = wake;
        const message = unsent;
        unsent = undefined;
        if (message !== undefined) return message;
        if (position >= this.#quietFrom) return this.#wait(wake);
        const shared = this.#recent.find((each) =>
          each.firstStart <= position && position <= each.lastStart
        );
        return shared === undefined ? this.#catchUp(position).then(take) : take(shared);
      },
      heartbeat: () => {
        if (position >= this.#quietFrom) position = Math.max(position, this.#index);
        return { lines: `{"index":${position},"events":[]}` };
      },
      close: () => {
        this.#waiters.delete(lastWake);
        if (--this.#cursorCount > 0) return;
        this.#unwatch();
        this.#options.onUnused();
      },
    };
  }

  /** Reads the events that have been applied since the last read. */
  advance(): void {
    this.#isDue = this.#index < this.#options.database.appliedIndex;
    if (this.#isDue && !this.#isReading && !this.#waiters.isEmpty) {
      runInBackground(this.#follow(), requestFailure);
    }
  }

  #wait(wake: () => void): undefined {
    this.#waiters.add(wake);
    if (this.#isDue) this.advance();
  }

  async #follow(): Promise<void> {
    const { database, clock } = this.#options;
    this.#isReading = true;
    try {
      const idleMs = clock.monotonicMs() - this.#readMs;
      this.#owedMs = Math.max(0, this.#owedMs - idleMs);
      if (this.#owedMs >= PAUSE_MS_MIN) await clock.sleep(Math.min(this.#owedMs, RETRY_MS));
      if (this.#owedMs >= PAUSE_MS_MIN) this.#owedMs = 0;
      const [startedMs, untilIndex] = [clock.monotonicMs(), database.appliedIndex];
      this.#isDue = false;
      const read = await readChanges(this.#options, { afterIndex: this.#index, untilIndex });
      this.#isDue ||= read.index < untilIndex;
      this.#readMs = clock.monotonicMs();
      this.#owedMs += (this.#readMs - startedMs) * (1 / READ_SHARE - 1);
      this.#add(read);
    } catch (error) {
      // Each subscriber now reads by itself, and so learns of a cause that lasts.
      this.#index = this.#quietFrom = database.appliedIndex;
      this.#waiters.wakeAll();
      if (!(error instanceof OperatingError)) throw error;
    } finally {
      this.#isReading = false;
    }
    if (this.#isDue) this.advance();
  }

  #add({ lines, index }: Pick<Chunk, "lines" | "index">): void {
    const [firstStart, lastStart] = [this.#quietFrom, this.#index];
    this.#index = index;
    if (lines === "") return;
    const recent = this.#recent;
    recent.unshift({ lines, index, firstStart, lastStart });
    let length = 0;
    const end = recent.findIndex((each, at) =>
      (length += each.lines.length) > RECENT_CHARACTERS_MAX && at > 0 || at === RECENT_MAX
    );
    if (end > 0) recent.length = end;
    this.#quietFrom = index;
    this.#waiters.wakeAll();
  }

  /** Reads up to the shared position, and so ends where a shared read begins. */
  async #catchUp(afterIndex: number): Promise<Pick<Chunk, "lines" | "index">> {
    try {
      return await readChanges(this.#options, { afterIndex, untilIndex: this.#index });
    } catch (error) {
      const isBusy = isCode(error, "overloaded") || isCode(error, "not_ready");
      if (!isBusy) throw error;
      await this.#options.clock.sleep(RETRY_MS);
      return { lines: "", index: afterIndex };
    }
  }
}

/**
 * Reads a limited amount of events, and the index up to which they are complete. In the default
 * database, `isSuccessor` tells whether the cluster was restored or recovered from another.
 * @throws {ExpiredIndexError} @throws {OperatingError} `stale_read` if no events are kept at all.
 */
export async function readChanges(
  { database, tables }: Pick<ChangeTailOptions, "database" | "tables">,
  range: { readonly afterIndex: number; readonly untilIndex: number },
): Promise<Pick<Chunk, "lines" | "index"> & { readonly isSuccessor: boolean }> {
  const { text, index } = await database.changes({ ...range, tables });
  const headEnd = text.indexOf("\n");
  const head = headEnd < 0 ? text : text.slice(0, headEnd);
  const keptAfter: number | null = JSON.parse(head.replace(SUCCESSOR_MARK, ""));
  if (keptAfter === null) {
    throw new OperatingError(
      "stale_read",
      "Cannot stream changes: the cluster keeps none; start all nodes with -changes-retention",
    );
  }
  if (range.afterIndex < keptAfter) throw new ExpiredIndexError(range.afterIndex, keptAfter);
  const lines = headEnd < 0 ? "" : text.slice(headEnd + 1);
  return { lines, index, isSuccessor: head.endsWith(SUCCESSOR_MARK) };
}
