/**
 * Automatic backups (`--auto-backup`). After each interval, the leader takes a backup if the
 * database has changed since the last one. A failed backup is retried, and never stops the node.
 *
 * A backup that lacks an unavailable database is stored, but counts as failed. It expires no other
 * backup, and overwrites none that may have that database.
 */
import { AssertionError } from "../../base/errors/assert.ts";
import { formatDuration } from "../../base/formats/duration.ts";
import { isCode, notLeader } from "../../base/errors/errors.ts";
import { databasesText } from "../../base/names/named_database.ts";
import type { Backup, BackupRequest } from "../../command/request.ts";
import { type Clock, sleepOrStop } from "../../base/os/clock.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { BackupNames } from "./backup_order.ts";
import { encrypt } from "./encryption.ts";
import {
  type FormerBackup,
  keepFormerBackup,
  keepOwnBackup,
  markOwner,
  type NewOwner,
} from "./former_backup.ts";
import { Retention } from "./retention.ts";
import { backupName, type BackupSettings } from "./settings.ts";
import { type BackupStorage, TransientStorageError } from "./storage.ts";
import { timestampedName } from "./timestamped_name.ts";
import { gauge, metricText, outcomeSamples } from "../../base/telemetry/prometheus.ts";
import { EXPVAR } from "../../base/telemetry/expvar.ts";

/** Delay before retrying a failed backup, unless the interval is shorter. */
const RETRY_MS = 60_000;

/** How often at most the leader of an idle cluster checks that its last backup still exists. */
const CHECK_MS = 60_000;

/** Long intervals are slept in steps, because a timer cannot wait for a month. */
const SLEEP_MS_MAX = 86_400_000;

/** The database that is backed up. */
export interface BackupSource {
  /** As hexadecimal digits. */
  readonly clusterId: string;
  /**
   * Index of the last entry that changed the database; undefined if another node takes the backups.
   * The internal entries that nodes append regularly do not count.
   * @throws {Error} if the index cannot be determined at the moment.
   */
  writtenIndex(): Promise<number | undefined>;
  /** The replicated time (T1), which names backups: this node's clock may be wrong. */
  nowMs(): number;
  /** @throws {Error} if no backup can be taken at the moment. */
  backup(request: BackupRequest): Promise<Backup>;
  /** The Raft term. Within one term, no other node stores a backup. */
  term?(): number;
  /** The names of the databases that this node cannot copy at the moment. */
  unavailable?(): readonly string[];
}

/** Runs the backup schedule. One per process. */
export class AutoBackup {
  readonly #settings: BackupSettings;
  readonly #storage: BackupStorage;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #retention: Retention | undefined;
  readonly #names: BackupNames;
  /**
   * Index of the last saved backup. It starts at 0, so that the empty database of a recreated
   * cluster does not replace the lost cluster's backup.
   */
  #savedIndex = 0;
  /** That backup, and when it was last known to exist. Undefined if it cannot be checked. */
  #saved: { readonly name: string; readonly checkedMs: number } | undefined;
  /** Whether writing the owner mark last failed. Credentials may cover only the backup's name. */
  #lacksMark = false;
  /** Set if the last backup that this node has saved lacks databases. */
  #partial: {
    readonly names: ReadonlySet<string>;
    readonly term: number | undefined;
    readonly error: string;
  } | undefined;
  #savedCount = 0;
  #failedCount = 0;
  #lastBytes = 0;
  #lastMs = 0;
  #lastDurationMs = 0;
  #lastError = "";

  constructor(options: {
    readonly settings: BackupSettings;
    readonly storage: BackupStorage;
    readonly clock: Clock;
    readonly logger: Logger;
  }) {
    this.#settings = options.settings;
    this.#storage = options.storage;
    this.#clock = options.clock;
    this.#logger = options.logger.forComponent("backup");
    const { retention, storage } = options.settings;
    const place = { name: backupName(storage), storage: this.#storage, logger: this.#logger };
    this.#retention = retention && new Retention({ ...place, settings: retention });
    this.#names = new BackupNames(place);
  }

  /** Runs until `stop` aborts. */
  async run(source: BackupSource, stop: AbortSignal): Promise<void> {
    const { intervalMs } = this.#settings;
    while (!stop.aborted) {
      const isStored = this.#lastError === "" || this.#lastError === this.#partial?.error;
      const pauseMs = isStored ? intervalMs : Math.min(intervalMs, RETRY_MS);
      await this.#sleep(pauseMs, stop);
      if (!stop.aborted) await this.#save(source, stop);
    }
  }

  /** Fields for /status, named as in rqlite, which has no `retention`. */
  status(): {
    readonly [name: string]: string | number | boolean | ReturnType<Retention["status"]>;
  } {
    const { intervalMs, compress } = this.#settings;
    return {
      compress,
      last_error: this.#lastError,
      last_upload_bytes: this.#lastBytes,
      last_upload_duration: formatDuration(this.#lastDurationMs),
      last_upload_time: this.#lastMs === 0 ? "" : new Date(this.#lastMs).toISOString(),
      ...(this.#retention === undefined ? {} : { retention: this.#retention.status() }),
      upload_destination: this.#storage.place,
      upload_interval: formatDuration(intervalMs),
    };
  }

  /** For /metrics. */
  metricsText(): string {
    const counts = { saved: this.#savedCount, failed: this.#failedCount };
    return metricText({
      name: "dust_auto_backups_total",
      type: "counter",
      help: "Automatic backups attempted by this node",
      samples: outcomeSamples(counts),
    }) +
      gauge(
        "dust_auto_backup_last_time_seconds",
        this.#lastMs / 1000,
        "Unix time of this node's last automatic backup; 0 if there was none",
      ) +
      gauge(
        "dust_auto_backup_failing",
        this.#lastError === "" ? 0 : 1,
        "Whether this node's last attempt at an automatic backup failed",
      ) + (this.#retention?.metricsText() ?? "");
  }

  async #sleep(durationMs: number, stop: AbortSignal): Promise<void> {
    for (let leftMs = durationMs; leftMs > 0 && !stop.aborted; leftMs -= SLEEP_MS_MAX) {
      await sleepOrStop(this.#clock, Math.min(leftMs, SLEEP_MS_MAX), stop);
    }
  }

  async #save(source: BackupSource, signal: AbortSignal): Promise<void> {
    const { compress, vacuum, recipients } = this.#settings;
    const startedMs = this.#clock.monotonicMs();
    try {
      const writtenIndex = await source.writtenIndex();
      if (writtenIndex !== undefined) EXPVAR.store.num_provider_checks += 1;
      if (this.#partial?.names.isSubsetOf(new Set(source.unavailable?.())) === false) {
        this.#savedIndex = 0;
      }
      if (writtenIndex !== undefined && writtenIndex <= this.#savedIndex) {
        await this.#checkSaved(signal);
      }
      if ((writtenIndex ?? 0) <= this.#savedIndex) {
        if (writtenIndex !== undefined) EXPVAR.uploader.num_uploads_skipped += 1;
        // Clear any earlier error: there is nothing to save, or another node now takes the backups.
        this.#lastError = writtenIndex === undefined ? "" : this.#partial?.error ?? "";
        return;
      }
      const [wallMs, term] = [source.nowMs(), source.term?.()];
      const { name, notes } = this.#settings.timestamp
        ? await this.#names.next({ wallMs, term, signal })
        : { name: backupName(this.#settings.storage), notes: [] };
      // Check its integrity: this backup replaces a good one, and may become the only copy.
      const checked = { tables: [], isChecked: true } as const;
      const request = { format: "delete", vacuum, compress, ...checked } as const;
      const { content, stateIndex, unavailable = [] } = await source.backup(request).catch(
        (error) => {
          EXPVAR.store.num_provider_provides_fail += 1;
          throw error;
        },
      );
      EXPVAR.store.num_provider_provides += 1;
      const owner = { name, clusterId: source.clusterId, signal };
      const lacked = this.#partial?.term === term ? this.#partial?.names : undefined;
      const lost = unavailable.filter((each) => lacked?.has(each) !== true);
      // A save that fails may still have replaced the backup.
      this.#partial &&= {
        ...this.#partial,
        names: this.#partial.names.intersection(new Set(unavailable)),
      };
      const former = await this.#claimName(owner, wallMs).then(async (found) => {
        if (found === "own") await this.#keepLastCopy(owner, { lost, wallMs });
        return found;
      }).catch(async (error) => {
        await content.cancel();
        throw error;
      });
      const whole = (await encrypt(content, recipients)).pipeThrough(
        new TransformStream({ flush: () => assertLeading(source) }),
      );
      const ifAbsent = former === "unknown";
      this.#lastBytes = await this.#storage.save(whole, { name, signal, ifAbsent });
      if (ifAbsent) await this.#mark(owner);
      for (const note of notes) {
        await this.#storage.save(new Blob(["\n"]).stream(), { name: note, signal });
      }
      this.#savedIndex = stateIndex;
      this.#saved = { name, checkedMs: this.#clock.monotonicMs() };
      this.#partial = undefined;
      if (unavailable.length > 0) {
        const error = `this node has no good copy of ${
          databasesText(unavailable)
        }; the others are saved in ${name}`;
        this.#partial = { names: new Set(unavailable), term, error };
        throw new Error(error);
      }
      this.#savedCount += 1;
      EXPVAR.uploader.num_uploads_ok += 1;
      EXPVAR.uploader.total_upload_bytes += this.#lastBytes;
      EXPVAR.uploader.last_upload_bytes = this.#lastBytes;
      this.#lastMs = wallMs;
      this.#lastDurationMs = this.#clock.monotonicMs() - startedMs;
      this.#lastError = "";
      this.#logger.info("Automatic backup completed", {
        bytes: this.#lastBytes,
        index: stateIndex,
      });
      await this.#retention?.prune(owner);
    } catch (error) {
      if (!(error instanceof Error) || error instanceof AssertionError) throw error;
      if (signal.aborted || isCode(error, "not_leader")) return;
      this.#failedCount += 1;
      EXPVAR.uploader.num_uploads_fail += 1;
      this.#lastError = error.message;
      const { place } = this.#storage;
      this.#logger.error("Automatic backup failed; will retry", { place, reason: error.message });
    }
  }

  /** A lifecycle rule may delete the only backup of an idle cluster. A new one is then due. */
  async #checkSaved(signal: AbortSignal): Promise<void> {
    const checkedMs = this.#clock.monotonicMs();
    if (this.#saved === undefined || checkedMs - this.#saved.checkedMs < CHECK_MS) return;
    const { name } = this.#saved;
    try {
      const isListed = (await this.#storage.list({ signal })).includes(name);
      this.#saved = { name, checkedMs };
      if (isListed) return;
      this.#savedIndex = 0;
      this.#logger.warn("The last automatic backup is missing; taking a new one", { name });
    } catch (error) {
      const isKept = error instanceof AssertionError || error instanceof TransientStorageError;
      if (!(error instanceof Error) || isKept || signal.aborted) throw error;
      // The credentials need not allow listing.
      this.#saved = undefined;
      this.#logger.warn("Cannot check that the last backup still exists", {
        reason: error.message,
      });
    }
  }

  /**
   * Copies another cluster's backup out of the way, and writes the owner mark. Runs before every
   * backup, not only the first: a volume mounted late may hold another one.
   */
  async #claimName(owner: NewOwner, wallMs: number): Promise<FormerBackup> {
    await this.#retention?.mark(owner);
    // A timestamped name is new. Without a mark, this node would copy its own backup every time.
    if (this.#settings.timestamp || (this.#lacksMark && this.#lastBytes > 0)) return "own";
    const formerName = timestampedName(owner.name, wallMs);
    const former = await keepFormerBackup(this.#storage, { ...owner, formerName });
    if (former === "copied") {
      const { place } = this.#storage;
      this.#logger.warn("Copied another cluster's backup before overwriting it", {
        place,
        as: formerName,
      });
    }
    if (former === "copied" || former === "absent") await this.#mark(owner);
    return former;
  }

  /** @param lost the databases that the stored backup may have, and that the next one lacks. */
  async #keepLastCopy(
    owner: NewOwner,
    { lost, wallMs }: { readonly lost: readonly string[]; readonly wallMs: number },
  ): Promise<void> {
    if (lost.length === 0 || this.#settings.timestamp) return;
    const formerName = await keepOwnBackup(this.#storage, { ...owner, wallMs });
    if (formerName === undefined) return;
    this.#logger.warn(
      "Copied the last backup before overwriting it with one that lacks databases",
      {
        as: formerName,
        lacks: databasesText(lost),
      },
    );
  }

  /** A failure does not stop the backup. The next leader just copies this cluster's backup once. */
  async #mark(owner: NewOwner): Promise<void> {
    try {
      await markOwner(this.#storage, owner);
      this.#lacksMark = false;
    } catch (error) {
      if (!(error instanceof Error) || error instanceof AssertionError) throw error;
      owner.signal.throwIfAborted();
      this.#lacksMark = true;
      const fields = { place: this.#storage.place, reason: error.message };
      this.#logger.warn(
        "Cannot store the backup's owner mark; the next leader will copy the backup",
        fields,
      );
    }
  }
}

/** Called at the end of a backup, so that a deposed leader does not overwrite a newer backup. */
async function assertLeading(source: BackupSource): Promise<void> {
  if (await source.writtenIndex() === undefined) throw notLeader();
}
