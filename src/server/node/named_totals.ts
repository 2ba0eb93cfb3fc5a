/** The number of named databases and the size of their files, for /status and /metrics. */
import type { StateMachineStats } from "../../node/ports/queries.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { NamedDatabases } from "../../state_machine/main/catalog/named_databases.ts";
import { gauge } from "../../base/telemetry/prometheus.ts";
import type { StatusTree } from "../../base/telemetry/status_tree.ts";

/** A sum is reused for this long for each database, which is a minute for 10,000. */
const KEPT_MS_EACH = 6;

/** After this time a report has the previous sum, or none, because the disk may be stalled. */
const WAIT_MS_MAX = 1_000;

export class NamedTotals {
  readonly #named: NamedDatabases;
  readonly #clock: Clock;
  #sizeBytes: number | undefined;
  #untilMs = 0;
  #running: Promise<void> | undefined;

  constructor(named: NamedDatabases, clock: Clock) {
    this.#named = named;
    this.#clock = clock;
  }

  async status(): Promise<StatusTree> {
    return { count: this.#named.list().length, size: await this.#currentBytes() ?? null };
  }

  /** The databases without page checksums (S7), including the default one. */
  countUnchecked(defaultStats: Pick<StateMachineStats, "hasChecksums">): number {
    return [defaultStats, ...this.#named.list()].filter((each) => !each.hasChecksums).length;
  }

  async metricsText(stats: StateMachineStats): Promise<string> {
    const sizeBytes = await this.#currentBytes();
    return gauge("dust_named_databases", this.#named.list().length, "Named databases") +
      gauge(
        "dust_databases_without_checksums",
        this.countUnchecked(stats),
        "Databases whose pages have no checksums",
      ) +
      (sizeBytes === undefined ? "" : gauge(
        "dust_named_databases_bytes",
        sizeBytes,
        "Size of the named databases' files and WALs",
      ));
  }

  async #currentBytes(): Promise<number | undefined> {
    if (!this.#named.hasCatalog) return 0;
    if (this.#clock.monotonicMs() < this.#untilMs) return this.#sizeBytes;
    this.#running ??= this.#measure().finally(() => this.#running = undefined);
    await Promise.race([this.#running, this.#clock.sleep(WAIT_MS_MAX)]);
    return this.#sizeBytes;
  }

  async #measure(): Promise<void> {
    const [, ...files] = this.#named.files();
    let sizeBytes = 0;
    for (const { path } of files) {
      // It may have no WAL, or be dropped by now. Healing (V3) reports a file that cannot be read.
      for (const found of await Promise.allSettled([Deno.stat(path), Deno.stat(`${path}-wal`)])) {
        if (found.status === "fulfilled") sizeBytes += found.value.size;
      }
    }
    this.#sizeBytes = sizeBytes;
    this.#untilMs = this.#clock.monotonicMs() + files.length * KEPT_MS_EACH;
  }
}
