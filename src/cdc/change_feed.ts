/**
 * Change data capture (`--cdc-config`): sends on what the database changes, in the order of the log, each change at
 * least once. Only the leader sends. What has not arrived is in the replicated state, so a new leader goes on with it;
 * the log hears now and then how far it has arrived. An endpoint that is away is waited for, and holds up no write.
 */
import { AssertionError } from "../base/assert.ts";
import { OperatingError } from "../base/errors.ts";
import type { ChangesRequest } from "../command/request.ts";
import type { Clock } from "../os/clock.ts";
import type { Logger } from "../telemetry/logger.ts";
import type { FeedSettings } from "./settings.ts";
import { gauge, metricText, outcomeSamples } from "../telemetry/prometheus.ts";

/** How often the log hears that changes are still wanted, if it gets on at all. Much less than they are kept for. */
const RENEWAL_MS = 5 * 60_000;

/** Pause of a node that does not lead, or cannot read at the moment. */
const LOOK_MS = 50;

/** Where changes go. */
export interface Destination {
  /** For people; holds no secret. */
  readonly place: string;
  /** Resolves once it has them. @throws {Error} that holds no secret, when that is not known or `stop` aborts. */
  send(body: string, stop: AbortSignal): Promise<void>;
}

/** What changes are read from. */
export interface ChangeSource {
  /** The last entry that this node has applied; undefined while it does not lead. */
  appliedIndex(): number | undefined;
  /** Has changes kept from now on, but for those up to `deliveredIndex`. @throws {OperatingError} */
  keep(deliveredIndex: number): Promise<void>;
  /** JSON objects with commas between them, and the last entry that was looked at. @throws {OperatingError} */
  read(request: ChangesRequest): Promise<{ readonly payload: string; readonly index: number }>;
}

/** What is being sent. */
interface Batch {
  readonly body: string;
  readonly index: number;
}

/** See the file's header. One per process. */
export class ChangeFeed {
  readonly #settings: FeedSettings;
  readonly #destination: Destination;
  readonly #nodeId: string;
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** Whether the log has heard, since this node leads, that changes are wanted. */
  #isRegistered = false;
  #batch: Batch | undefined;
  /** Entries that go in one request: fewer behind one that failed, as it may have been too large or have taken too long. */
  #countMax: number;
  /** How often these changes have failed. */
  #attemptCount = 0;
  /** Entries up to here have arrived. */
  #deliveredIndex = 0;
  /** What the log has heard of that, and when it was last told. */
  #keptIndex = 0;
  #keptMs = -Infinity;
  /** Where the log stood when it was last heard, or looked for changes. */
  #renewedIndex = 0;
  #lookedIndex = 0;
  /** When it last looked for changes. */
  #readMs = -Infinity;
  #deliveredCount = 0;
  #failedCount = 0;
  #droppedCount = 0;
  #lastError = "";
  /** Whether the log of this node says so. */
  #isFailing = false;

  constructor(options: {
    readonly settings: FeedSettings;
    readonly destination: Destination;
    /** What the receiver is told. */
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

  /** Where changes go, for people. */
  get place(): string {
    return this.#destination.place;
  }

  /** Ends when `stop` aborts. */
  async run(source: ChangeSource, stop: AbortSignal): Promise<void> {
    while (!stop.aborted) {
      const appliedIndex = source.appliedIndex();
      const pauseMs = appliedIndex === undefined
        ? this.#follow()
        : await this.#lead(source, { appliedIndex, stop });
      if (pauseMs > 0) await this.#rest(pauseMs, stop);
    }
    // Else whoever leads next would send it again.
    const isUnheard = this.#isRegistered && this.#deliveredIndex > this.#keptIndex;
    if (isUnheard && source.appliedIndex() !== undefined) {
      await this.#attempt(() => this.#keep(source));
    }
  }

  /** For /status; the first two are rqlite's. */
  facts(): { readonly [name: string]: string | number | boolean } {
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

  /** Another node sends. @returns the pause. */
  #follow(): number {
    this.#isRegistered = false;
    this.#batch = undefined;
    this.#attemptCount = 0;
    this.#keptMs = -Infinity;
    this.#deliveredIndex =
      this.#keptIndex =
      this.#lookedIndex =
      this.#renewedIndex =
        0;
    return LOOK_MS;
  }

  /** One thing at a time. @returns the pause behind it. */
  async #lead(
    source: ChangeSource,
    { appliedIndex, stop }: { readonly appliedIndex: number; readonly stop: AbortSignal },
  ): Promise<number> {
    // Where the disk is full the log does not take it. What is there arrives all the same.
    if (this.#isKeepingDue(appliedIndex)) await this.#attempt(() => this.#keep(source));
    if (this.#batch === undefined) {
      if (!this.#isReadingDue(appliedIndex)) return Math.min(this.#settings.batchDelayMs, LOOK_MS);
      const isRead = await this.#attempt(async () => {
        this.#batch = await this.#read(source);
      });
      if (!isRead) return LOOK_MS;
      this.#readMs = this.#clock.monotonicMs();
      if (this.#batch === undefined) this.#lookedIndex = appliedIndex;
    }
    return this.#batch === undefined ? 0 : await this.#send(this.#batch, stop);
  }

  /** A few new entries wait for others, to go together; as many as go in one request do not. */
  #isReadingDue(appliedIndex: number): boolean {
    const count = appliedIndex - Math.max(this.#deliveredIndex, this.#lookedIndex);
    if (count >= this.#countMax || this.#attemptCount > 0) return true;
    return count > 0 && this.#clock.monotonicMs() - this.#readMs >= this.#settings.batchDelayMs;
  }

  #isKeepingDue(appliedIndex: number): boolean {
    const sinceMs = this.#clock.monotonicMs() - this.#keptMs;
    if (!this.#isRegistered || this.#deliveredIndex > this.#keptIndex) {
      return sinceMs >= this.#settings.deliveredIntervalMs;
    }
    return sinceMs >= RENEWAL_MS && appliedIndex > this.#renewedIndex;
  }

  async #keep(source: ChangeSource): Promise<void> {
    const deliveredIndex = this.#deliveredIndex;
    this.#keptMs = this.#clock.monotonicMs();
    await source.keep(deliveredIndex);
    this.#isRegistered = true;
    this.#keptIndex = deliveredIndex;
    this.#renewedIndex = source.appliedIndex() ?? 0;
  }

  /** Undefined when there is nothing to send. */
  async #read(source: ChangeSource): Promise<Batch | undefined> {
    const { tableFilter, rowIdsOnly, serviceId } = this.#settings;
    for (;;) {
      const afterIndex = this.#deliveredIndex;
      const request = { afterIndex, countMax: this.#countMax, tableFilter, rowIdsOnly };
      const { payload, index } = await source.read(request);
      if (payload !== "") {
        const service = serviceId === "" ? "" : `"service_id":${JSON.stringify(serviceId)},`;
        const body = `{${service}"node_id":${JSON.stringify(this.#nodeId)},"payload":[${payload}]}`;
        return { body, index };
      }
      // Changes that nobody wants count as delivered.
      this.#deliveredIndex = index;
      if (index === afterIndex) return undefined;
    }
  }

  async #send(batch: Batch, stop: AbortSignal): Promise<number> {
    try {
      await this.#destination.send(batch.body, stop);
    } catch (error) {
      if (!(error instanceof Error) || error instanceof AssertionError) throw error;
      return stop.aborted ? 0 : this.#fail(batch, error.message);
    }
    this.#deliveredCount += 1;
    // One by one, or every other request would be too large again.
    this.#countMax = Math.min(this.#countMax + 1, this.#settings.batchCountMax);
    this.#lastError = "";
    if (this.#isFailing) {
      this.#isFailing = false;
      this.#logger.info("Changes arrive again", { place: this.#destination.place });
    }
    return this.#finish(batch);
  }

  #finish({ index }: Batch): number {
    this.#batch = undefined;
    this.#attemptCount = 0;
    this.#deliveredIndex = index;
    return 0;
  }

  /** @returns the pause before the next attempt. */
  #fail(batch: Batch, reason: string): number {
    const { place } = this.#destination;
    const { retriesMax, backoffMsMin, backoffMsMax } = this.#settings;
    this.#failedCount += 1;
    this.#lastError = reason;
    this.#attemptCount += 1;
    // The next request, with less in it, may do.
    if (this.#attemptCount > 1 && !this.#isFailing) {
      this.#isFailing = true;
      this.#logger.error("Cannot deliver changes, and tries again", { place, reason });
    }
    if (this.#attemptCount > retriesMax) {
      this.#droppedCount += 1;
      this.#logger.error("Has given up changes", { place, index: batch.index, reason });
      return this.#finish(batch);
    }
    if (this.#countMax > 1) {
      this.#countMax = Math.floor(this.#countMax / 2);
      this.#batch = undefined;
    }
    return Math.min(backoffMsMin * 2 ** Math.min(this.#attemptCount - 1, 30), backoffMsMax);
  }

  /** @returns false when the node cannot do it now, as while leadership moves. */
  async #attempt(work: () => Promise<void>): Promise<boolean> {
    try {
      await work();
      return true;
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      return false;
    }
  }

  async #rest(durationMs: number, stop: AbortSignal): Promise<void> {
    try {
      await this.#clock.sleep(durationMs, stop);
    } catch (error) {
      if (!stop.aborted) throw error;
    }
  }
}
