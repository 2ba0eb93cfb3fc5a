/**
 * The order in which timestamped backups were taken. Their names give it, unless the replicated time
 * (T1) was set back. A leader that then finds backups with later names stores a note beside each:
 *
 *   NAME.before-TIMESTAMP   the backup NAME was taken before the one with TIMESTAMP
 *
 * Only the name of a note matters.
 */
import { AssertionError } from "../../base/errors/assert.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { type BackupStorage, TransientStorageError } from "./storage.ts";
import { timeOfName, timestampedName, timestampOf } from "./timestamped_name.ts";

const NOTE = /^(.*)\.before-(\d{14})$/s;

export interface OrderedBackup {
  readonly name: string;
  /** The time in its name, or just before the backup that a note names. */
  readonly wallMs: number;
  /** The names of its notes. */
  readonly notes: readonly string[];
}

/**
 * The backups among `candidates` that have a timestamp before `name`, oldest first.
 * @param listed everything in the storage.
 */
export function inOrder(
  candidates: Iterable<string>,
  { name, listed }: { readonly name: string; readonly listed: Iterable<string> },
): readonly OrderedBackup[] {
  const notesOf = Map.groupBy(listed, (each) => NOTE.exec(each)?.[1]);
  return [...candidates].sort().flatMap((candidate) => {
    const namedMs = timeOfName(candidate, name);
    if (namedMs === undefined) return [];
    const notes = notesOf.get(candidate) ?? [];
    const bounds = notes.map((note) => timeOfName(`${NOTE.exec(note)?.[2]}_`, "") ?? Infinity);
    return [{ name: candidate, wallMs: Math.min(namedMs, ...bounds.map((ms) => ms - 1)), notes }];
  }).sort((a, b) => a.wallMs - b.wallMs);
}

export interface NextBackup {
  readonly name: string;
  /** To be stored once the backup is. */
  readonly notes: readonly string[];
}

/** Names a leader's timestamped backups. Lists the storage once per term, and while it has later names. */
export class BackupNames {
  /** The backup name without a timestamp. */
  readonly #name: string;
  readonly #storage: Pick<BackupStorage, "list">;
  readonly #logger: Logger;
  /** The latest time in any name, as known in `#term`. */
  #latestMs = Infinity;
  #term: number | undefined;

  constructor(options: {
    readonly name: string;
    readonly storage: Pick<BackupStorage, "list">;
    readonly logger: Logger;
  }) {
    this.#name = options.name;
    this.#storage = options.storage;
    this.#logger = options.logger;
  }

  /** Call before the database is copied, so that every listed backup is older than the copy. */
  async next({ wallMs, term, signal }: {
    readonly wallMs: number;
    readonly term: number | undefined;
    readonly signal: AbortSignal;
  }): Promise<NextBackup> {
    let secondMs = wallMs - wallMs % 1000;
    if (term !== this.#term) [this.#term, this.#latestMs] = [term, Infinity];
    const stored = secondMs > this.#latestMs ? [] : await this.#list(signal);
    // A note would make the new backup an old one.
    const noted = new Set(stored.flatMap(({ name, notes }) => notes.length > 0 ? [name] : []));
    while (noted.has(timestampedName(this.#name, secondMs))) secondMs += 1000;
    this.#latestMs = Math.max(this.#latestMs, secondMs);
    return {
      name: timestampedName(this.#name, secondMs),
      notes: stored.filter((each) => each.wallMs > secondMs)
        .map(({ name }) => `${name}.before-${timestampOf(secondMs)}`),
    };
  }

  /** A failure stops no backup, because the credentials need not allow listing. */
  async #list(signal: AbortSignal): Promise<readonly OrderedBackup[]> {
    const name = this.#name;
    try {
      const listed = await this.#storage.list({ signal });
      this.#latestMs = listed.reduce((ms, each) => Math.max(ms, timeOfName(each, name) ?? 0), 0);
      return inOrder(listed, { name, listed });
    } catch (error) {
      if (!(error instanceof Error) || error instanceof AssertionError) throw error;
      signal.throwIfAborted();
      this.#latestMs = error instanceof TransientStorageError ? Infinity : 0;
      this.#logger.info("Cannot check for backups with a time in the future; backups continue", {
        reason: error.message,
      });
      return [];
    }
  }
}
