/**
 * Deletes old timestamped backups. Each backup gets an owner mark, NAME.cluster, and only a backup
 * whose mark holds this cluster's id is ever deleted. That spares the backups of other clusters,
 * the copies made by former_backup.ts, and everything written without retention.
 *
 * A mark is written before its backup and deleted after it. A crash therefore leaves at most a mark
 * without a backup, which the next run deletes.
 */
import { assert, AssertionError } from "../../base/errors/assert.ts";
import { formatDuration } from "../../base/formats/duration.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { counter } from "../../base/telemetry/prometheus.ts";
import { inOrder, type OrderedBackup } from "./backup_order.ts";
import { markOwner, type NewOwner } from "./former_backup.ts";
import { retentionCutoff } from "./retention_cutoff.ts";
import type { RetentionSettings } from "./settings.ts";
import { type BackupStorage, NotFoundError, TransientStorageError } from "./storage.ts";
import { timeOfName } from "./timestamped_name.ts";

const MARK_SUFFIX = ".cluster";

/** Failures are logged and counted. The methods throw only when their signal aborts. */
export class Retention {
  readonly #settings: RetentionSettings;
  /** The backup name without a timestamp. */
  readonly #name: string;
  readonly #storage: BackupStorage;
  readonly #logger: Logger;
  /** By backup name, whether its mark is this cluster's. Marks do not change, so each is read once. */
  #isOwn = new Map<string, boolean>();
  #deletedCount = 0;
  #failedCount = 0;
  #lastError = "";

  constructor(options: {
    readonly settings: RetentionSettings;
    readonly name: string;
    readonly storage: BackupStorage;
    readonly logger: Logger;
  }) {
    this.#settings = options.settings;
    this.#name = options.name;
    this.#storage = options.storage;
    this.#logger = options.logger;
  }

  /** Call before a backup is saved. If this fails, that backup is never deleted. */
  async mark(owner: NewOwner): Promise<void> {
    this.#lastError = "";
    try {
      await markOwner(this.#storage, owner);
    } catch (error) {
      this.#report(error, `cannot mark ${owner.name} for later deletion`, owner.signal);
    }
  }

  /** Call once `newest` has been saved. Deletes the older backups that no rule keeps. */
  async prune(newest: NewOwner): Promise<void> {
    const { signal } = newest;
    try {
      const names = new Set(await this.#storage.list({ signal }));
      if (!names.has(newest.name)) throw new Error(`the storage does not list ${newest.name}`);
      for (const backup of await this.#findExpired(newest, names)) {
        await this.#delete(backup, { hasBackup: names.has(backup.name), signal });
      }
    } catch (error) {
      this.#report(error, "cannot delete old backups", signal);
    }
  }

  /** Fields for /status. */
  status(): { readonly [name: string]: string | number } {
    const { keepLast, keepWithinMs } = this.#settings;
    return {
      deleted: this.#deletedCount,
      failures: this.#failedCount,
      ...(keepLast === undefined ? {} : { keep_last: keepLast }),
      ...(keepWithinMs === undefined ? {} : { keep_within: formatDuration(keepWithinMs) }),
      last_error: this.#lastError,
    };
  }

  /** For /metrics. */
  metricsText(): string {
    return counter(
      "dust_auto_backups_deleted_total",
      this.#deletedCount,
      "Old automatic backups deleted by this node",
    ) + counter(
      "dust_auto_backup_retention_failures_total",
      this.#failedCount,
      "Failures to mark, list or delete automatic backups",
    );
  }

  /** @returns the backups to delete, oldest first, including those of which only the mark is left. */
  async #findExpired(newest: NewOwner, names: ReadonlySet<string>): Promise<OrderedBackup[]> {
    const { keepLast = 1, keepWithinMs: periodMs } = this.#settings;
    const newestMs = timeOfName(newest.name, this.#name);
    assert(newestMs !== undefined, "the newest backup has a timestamp");
    // A later one comes from a new leader. Counting it could displace newer data.
    const older = this.#marked(names).filter(({ wallMs }) => wallMs < newestMs);
    this.#isOwn = new Map([...this.#isOwn].filter(([name]) => names.has(name + MARK_SUFFIX)));
    const times = older.map(({ wallMs }) => wallMs).reverse();
    const cutoffMs = periodMs === undefined
      ? newestMs
      : retentionCutoff(times, { nowMs: newestMs, periodMs });
    const expired: OrderedBackup[] = [];
    let keptCount = 1;
    for (const backup of older) {
      const { name, wallMs } = backup;
      if (!(await this.#owns({ ...newest, name }))) continue;
      const isKept = keptCount < keepLast || wallMs >= cutoffMs;
      if (isKept && names.has(name)) keptCount += 1;
      else expired.push(backup);
    }
    return expired.reverse();
  }

  /** The backups that the marks among `names` belong to, newest first. */
  #marked(names: ReadonlySet<string>): readonly OrderedBackup[] {
    const marked = [...names].filter((name) => name.endsWith(MARK_SUFFIX))
      .map((mark) => mark.slice(0, -MARK_SUFFIX.length));
    return inOrder(marked, { name: this.#name, listed: names }).toReversed();
  }

  /** A backup whose mark cannot be read is neither deleted nor counted as kept. */
  async #owns({ name, clusterId, signal }: NewOwner): Promise<boolean> {
    const known = this.#isOwn.get(name);
    if (known !== undefined) return known;
    try {
      let text = "";
      for await (const chunk of await this.#storage.read({ name: name + MARK_SUFFIX, signal })) {
        text += new TextDecoder().decode(chunk);
        if (text.length > clusterId.length) break;
      }
      this.#isOwn.set(name, text === clusterId);
      return text === clusterId;
    } catch (error) {
      if (error instanceof TransientStorageError) throw error;
      // After a change of leader, the other node may have deleted it since the listing.
      if (error instanceof NotFoundError) return false;
      this.#report(error, `cannot read the owner mark of ${name}`, signal);
      return false;
    }
  }

  /** An outage ends the run. Any other failure, such as a locked object, affects only this name. */
  async #delete(
    { name, notes }: OrderedBackup,
    { hasBackup, signal }: { readonly hasBackup: boolean; readonly signal: AbortSignal },
  ): Promise<void> {
    try {
      signal.throwIfAborted();
      if (hasBackup) {
        await this.#storage.remove({ name, signal });
        this.#deletedCount += 1;
        this.#logger.info("Deleted an old backup", { name });
      }
      for (const each of [...notes, name + MARK_SUFFIX]) {
        await this.#storage.remove({ name: each, signal });
      }
    } catch (error) {
      if (error instanceof TransientStorageError) throw error;
      this.#report(error, `cannot delete ${name}`, signal);
    }
  }

  /** Logs only the first failure of each backup, since a missing permission fails every deletion. */
  #report(error: unknown, context: string, signal: AbortSignal): void {
    if (!(error instanceof Error) || error instanceof AssertionError) throw error;
    signal.throwIfAborted();
    this.#failedCount += 1;
    if (this.#lastError !== "") return;
    this.#lastError = `${context}: ${error.message}`;
    const fields = { place: this.#storage.place, reason: this.#lastError };
    this.#logger.warn("Backup retention failed; backups continue", fields);
  }
}
