/**
 * Change data capture (`--cdc-config`): delivers change events in log order, at least once.
 *
 * Only the leader sends. Undelivered events are stored in the replicated database, and the leader
 * periodically writes the delivered index to the log, so a new leader resumes from there. If the
 * endpoint is down, the feed waits and retries; writes are never blocked.
 */
import { Buffer } from "node:buffer";
import { AssertionError } from "../../base/errors/assert.ts";
import { failureOf } from "../../base/errors/errors.ts";
import type { DeliveryRequest } from "../../command/request.ts";
import { type Clock, sleepOrStop } from "../../base/os/clock.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import type { FeedSettings } from "./settings.ts";
import { gauge, metricText, outcomeSamples } from "../../base/telemetry/prometheus.ts";
import { EXPVAR } from "../../base/telemetry/expvar.ts";

/**
 * How often the feed renews its registration in the log, provided that the log has advanced. Much
 * shorter than the retention of change events.
 */
const RENEWAL_MS = 5 * 60_000;

/** Poll interval while this node is not the leader, is idle, or cannot read. */
const POLL_MS = 50;

const DROPPED = "events were dropped after transmit_max_retries";

const OLDER_COPY =
  "changes may be missing or undone: this cluster runs on an older copy of its data, whose later indexes it uses again";

/** A receiver of change events. */
export interface Destination {
  /** The location, for logs and /status. Contains no secrets. */
  readonly place: string;
  /**
   * Resolves once delivery is confirmed.
   * @throws {Error} without secrets in its message, if delivery is not confirmed or `stop` aborts.
   */
  send(body: string, stop: AbortSignal): Promise<void>;
}

/** The database that change events are read from. */
export interface ChangeSource {
  /** Sent as `cluster` in each request, because an index means nothing in another cluster. */
  readonly clusterId: string;
  /** Whether this node has found that the cluster uses indexes a second time under the same id. */
  isOlderCopy?(): boolean;
  /** The last index that this node has applied; undefined if it is not the leader. */
  appliedIndex(): number | undefined;
  /**
   * Writes a log entry that starts or renews the retention of change events, and discards those up
   * to `deliveredIndex`.
   * @throws {OperatingError}
   */
  retainAfter(deliveredIndex: number): Promise<void>;
  /** Returns comma-separated JSON events and the last index scanned. @throws {OperatingError} */
  read(request: DeliveryRequest): Promise<{ readonly payload: string; readonly index: number }>;
}

/** A request body, and the last log index that it covers. */
interface Batch {
  readonly body: string;
  readonly index: number;
  /** False if it only reports a gap. */
  readonly hasEvents: boolean;
}

/** Reads change events and sends them to the destination. One per process. */
export class ChangeFeed {
  readonly #settings: FeedSettings;
  readonly #destination: Destination;
  readonly #nodeId: string;
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** Whether the feed has registered in the log since this node became the leader. */
  #isRegistered = false;
  #batch: Batch | undefined;
  /** Entries per request. Halved after a failure, in case the request was too large or too slow. */
  #countMax: number;
  /** Number of failed attempts to deliver the current events. */
  #attemptCount = 0;
  /** Events up to this log index have been delivered, or dropped. */
  #deliveredIndex = 0;
  /** Set from a drop until the receiver knows of it: the last index before the gap. */
  #gapAfterIndex: number | undefined;
  /** Whether this leader sends as another cluster, so that the receiver ignores none of its indexes. */
  #isOlderCopy = false;
  /** The delivered index that was last written to the log, and the time of the last attempt. */
  #recordedIndex = 0;
  #recordedMs = -Infinity;
  /** The applied index at the last renewal, and at the last read that found no events. */
  #renewedIndex = 0;
  #scannedIndex = 0;
  /** Time of the last read. */
  #readMs = -Infinity;
  #deliveredCount = 0;
  #failedCount = 0;
  #droppedCount = 0;
  #lastError = "";
  /** Whether the current outage has been logged. */
  #isFailing = false;

  constructor(options: {
    readonly settings: FeedSettings;
    readonly destination: Destination;
    /** Sent as `node_id` in each request. */
    readonly nodeId: string;
    readonly clock: Clock;
    readonly logger: Logger;
  }) {
    this.#settings = options.settings;
    this.#countMax = options.settings.batchCountMax;
    this.#destination = options.destination;
    this.#nodeId = options.nodeId;
    this.#clock = options.clock;
    this.#logger = options.logger.forComponent("cdc");
  }

  /** The destination's location, for logs. */
  get place(): string {
    return this.#destination.place;
  }

  /** Runs until `stop` aborts. */
  async run(source: ChangeSource, stop: AbortSignal): Promise<void> {
    while (!stop.aborted) {
      const appliedIndex = source.appliedIndex();
      const pauseMs = appliedIndex === undefined
        ? this.#follow()
        : await this.#lead(source, { appliedIndex, stop });
      if (pauseMs > 0) await sleepOrStop(this.#clock, pauseMs, stop);
    }
    // Record the final delivered index, or the next leader would send those events again.
    const isUnrecorded = this.#isRegistered && this.#settledIndex > this.#recordedIndex;
    if (isUnrecorded && source.appliedIndex() !== undefined) {
      await this.#attempt(() => this.#recordProgress(source));
    }
  }

  /** Fields for /status. The first two are also rqlite's. */
  status(): { readonly [name: string]: string | number | boolean } {
    return {
      enabled: true,
      registered: this.#isRegistered,
      endpoint: this.#destination.place,
      delivered_index: this.#deliveredIndex,
      last_error: this.#lastError,
    };
  }

  /** For /metrics. */
  metricsText(): string {
    const counts = {
      delivered: this.#deliveredCount,
      failed: this.#failedCount,
      dropped: this.#droppedCount,
    };
    return metricText({
      name: "dust_cdc_requests_total",
      type: "counter",
      help: "CDC requests sent by this node",
      samples: outcomeSamples(counts),
    }) +
      gauge(
        "dust_cdc_delivered_index",
        this.#deliveredIndex,
        "Log index up to which change events were delivered; 0 if another node sends them",
      );
  }

  /** Resets the delivery state while another node is the leader. @returns the delay in ms. */
  #follow(): number {
    this.#isRegistered = this.#isOlderCopy = false;
    this.#batch = this.#gapAfterIndex = undefined;
    this.#attemptCount = 0;
    this.#recordedMs = -Infinity;
    this.#deliveredIndex =
      this.#recordedIndex =
      this.#scannedIndex =
      this.#renewedIndex =
        0;
    return POLL_MS;
  }

  /** Runs one step on the leader: record progress, read, send. @returns the delay in ms. */
  async #lead(
    source: ChangeSource,
    { appliedIndex, stop }: { readonly appliedIndex: number; readonly stop: AbortSignal },
  ): Promise<number> {
    this.#noticeOlderCopy(source);
    // This write fails if the disk is full. Events that are already stored are still delivered.
    if (this.#isRecordingDue(appliedIndex)) await this.#attempt(() => this.#recordProgress(source));
    if (this.#batch === undefined) {
      if (!this.#isReadingDue(appliedIndex)) return Math.min(this.#settings.batchDelayMs, POLL_MS);
      const isRead = await this.#attempt(async () => {
        this.#batch = await this.#read(source);
      });
      if (!isRead) return POLL_MS;
      this.#readMs = this.#clock.monotonicMs();
      if (this.#batch === undefined) this.#scannedIndex = appliedIndex;
    }
    return this.#batch === undefined ? 0 : await this.#send(this.#batch, stop);
  }

  #noticeOlderCopy(source: ChangeSource): void {
    if (this.#isOlderCopy || source.isOlderCopy?.() !== true) return;
    [this.#isOlderCopy, this.#batch] = [true, undefined];
    this.#gapAfterIndex ??= this.#deliveredIndex;
  }

  /** What the log may record. A new leader knows of no gap, so it must still have the dropped events. */
  get #settledIndex(): number {
    return this.#gapAfterIndex ?? this.#deliveredIndex;
  }

  /** A full batch or a retry is read at once. A partial batch waits for `batchDelayMs`. */
  #isReadingDue(appliedIndex: number): boolean {
    const count = appliedIndex - Math.max(this.#deliveredIndex, this.#scannedIndex);
    if (count >= this.#countMax || this.#attemptCount > 0) return true;
    if (this.#gapAfterIndex !== undefined) return true;
    return count > 0 && this.#clock.monotonicMs() - this.#readMs >= this.#settings.batchDelayMs;
  }

  #isRecordingDue(appliedIndex: number): boolean {
    const sinceMs = this.#clock.monotonicMs() - this.#recordedMs;
    if (!this.#isRegistered || this.#settledIndex > this.#recordedIndex) {
      return sinceMs >= this.#settings.deliveredIntervalMs;
    }
    return sinceMs >= RENEWAL_MS && appliedIndex > this.#renewedIndex;
  }

  async #recordProgress(source: ChangeSource): Promise<void> {
    const deliveredIndex = this.#settledIndex;
    this.#recordedMs = this.#clock.monotonicMs();
    await source.retainAfter(deliveredIndex);
    this.#isRegistered = true;
    this.#recordedIndex = deliveredIndex;
    this.#renewedIndex = source.appliedIndex() ?? 0;
  }

  /** Returns undefined if there is nothing to send. */
  async #read(source: ChangeSource): Promise<Batch | undefined> {
    const { tableFilter, rowIdsOnly, timestampUnit, serviceId } = this.#settings;
    for (;;) {
      const afterIndex = this.#deliveredIndex;
      const request = {
        afterIndex,
        countMax: this.#countMax,
        tableFilter,
        rowIdsOnly,
        timestampUnit,
      };
      const { payload, index } = await source.read(request);
      // The node may have noticed it during this step, and accepted these writes afterwards.
      this.#noticeOlderCopy(source);
      if (payload !== "" || this.#gapAfterIndex !== undefined) {
        const entries = [this.#gapEntry(), payload].filter((text) => text !== "");
        const service = serviceId === "" ? "" : `"service_id":${JSON.stringify(serviceId)},`;
        const cluster = source.clusterId + (this.#isOlderCopy ? "-older-copy" : "");
        const sender = `"node_id":${JSON.stringify(this.#nodeId)},"cluster":"${cluster}"`;
        const body = `{${service}${sender},"payload":[${entries.join()}]}`;
        return { body, index, hasEvents: payload !== "" };
      }
      // Events that the filter excludes count as delivered.
      this.#deliveredIndex = index;
      if (index === afterIndex) return undefined;
    }
  }

  /** It has the index of the last dropped events, which the receiver has not processed. */
  #gapEntry(): string {
    if (this.#gapAfterIndex === undefined) return "";
    const time = Math.floor(this.#clock.wallMs()) *
      (this.#settings.timestampUnit === "ms" ? 1 : 1000);
    const events = [{ error: this.#isOlderCopy ? OLDER_COPY : DROPPED }];
    // A receiver may take 0 for processed. The genesis at index 1 has no events.
    const index = Math.max(1, this.#deliveredIndex);
    return JSON.stringify({ index, commit_timestamp: time, events });
  }

  async #send(batch: Batch, stop: AbortSignal): Promise<number> {
    EXPVAR["cdc.service"].num_bytes_tx += Buffer.byteLength(batch.body);
    if (this.#attemptCount > 0) EXPVAR["cdc.service"].retries += 1;
    try {
      await this.#destination.send(batch.body, stop);
    } catch (error) {
      if (!(error instanceof Error) || error instanceof AssertionError) throw error;
      return stop.aborted ? 0 : this.#fail(batch, error.message);
    }
    this.#gapAfterIndex = undefined;
    this.#deliveredCount += 1;
    EXPVAR["cdc.service"].num_events_tx_ok += 1;
    // Grow by one, not to the maximum, or every second request would be too large again.
    this.#countMax = Math.min(this.#countMax + 1, this.#settings.batchCountMax);
    this.#lastError = "";
    if (this.#isFailing) {
      this.#isFailing = false;
      this.#logger.info("CDC delivery resumed", { place: this.#destination.place });
    }
    return this.#finish(batch);
  }

  #finish({ index }: Batch): number {
    this.#batch = undefined;
    this.#attemptCount = 0;
    this.#deliveredIndex = index;
    return 0;
  }

  /** @returns the backoff before the next attempt, in ms. */
  #fail(batch: Batch, reason: string): number {
    const { place } = this.#destination;
    const { retriesMax, backoffMsMin, backoffMsMax } = this.#settings;
    this.#failedCount += 1;
    EXPVAR["cdc.service"].num_events_tx_failed += 1;
    this.#lastError = reason;
    this.#attemptCount += 1;
    // The first failure is not logged, because a smaller request may succeed.
    if (this.#attemptCount > 1 && !this.#isFailing) {
      this.#isFailing = true;
      this.#logger.error("CDC delivery failed; will retry", { place, reason });
    }
    if (!batch.hasEvents) {
      // Events that come later get all their retries.
      [this.#batch, this.#attemptCount] = [undefined, 0];
      return backoffMsMin;
    }
    if (this.#attemptCount > retriesMax) {
      this.#gapAfterIndex ??= this.#deliveredIndex;
      this.#droppedCount += 1;
      EXPVAR["cdc.service"].dropped_failed_to_send += 1;
      this.#logger.error("Dropped CDC events after failed delivery", {
        place,
        index: batch.index,
        reason,
      });
      return this.#finish(batch);
    }
    if (this.#countMax > 1) {
      this.#countMax = Math.floor(this.#countMax / 2);
      this.#batch = undefined;
    }
    return Math.min(backoffMsMin * 2 ** Math.min(this.#attemptCount - 1, 30), backoffMsMax);
  }

  /** @returns false if the node cannot do the work now, for example during a leadership change. */
  async #attempt(work: () => Promise<void>): Promise<boolean> {
    return !await failureOf(Promise.try(work));
  }
}
