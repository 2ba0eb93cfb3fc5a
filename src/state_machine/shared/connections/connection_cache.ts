/** A thread's connections to named databases, within its budget. Those that were used least recently close first. */
import { collectAllGarbage } from "../../../base/os/deno_workarounds/deno_buffer_garbage.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { readCounter } from "../../../sqlite/settings.ts";
import { type ConnectionBudget, CONNECTIONS_MIN, DESCRIPTORS_EACH } from "./connection_budget.ts";

/** How often the owner calls `tick`, and after how many ticks an unused connection closes. */
export const CACHE_TICK_MS = 1_000;
export const IDLE_TICKS_MAX = 60;

/** What SQLite does not count: the WAL index, functions, and the objects in JavaScript. */
const UNCOUNTED_BYTES = 128 * 1024;

/** Measuring takes as long as a short query, so it follows the first use, and then only a few. */
const USES_PER_MEASUREMENT = 32;

/** The buffers of so many closed connections keep several megabytes from returning to the system. */
const COLLECTED_COUNT_MIN = 100;

export interface ConnectionCacheOptions<Item> {
  readonly budget: ConnectionBudget;
  readonly sizeOf: (item: Item) => number;
  /** It has left the cache by then. */
  readonly close: (item: Item, id: number) => void;
  /** A busy one closes only to make room, and only if all are busy. */
  readonly isBusy?: (item: Item) => boolean;
}

interface Entry<Item> {
  readonly item: Item;
  sizeBytes: number;
  useCount: number;
  usedTick: number;
}

/** The memory of a connection without its page cache. */
export function connectionBytes(connection: Connection): number {
  return UNCOUNTED_BYTES + readCounter(connection, "schemaUsedSize") +
    readCounter(connection, "statementUsedSize");
}

export class ConnectionCache<Item> {
  readonly #options: ConnectionCacheOptions<Item>;
  /** By the id of their database, in the order of their last use. */
  readonly #entries = new Map<number, Entry<Item>>();
  /** Was returned last, and is due to be measured once its user is done. */
  #unmeasured: Entry<Item> | undefined;
  #sizeBytes = 0;
  #tick = 0;
  #uncollectedCount = 0;

  constructor(options: ConnectionCacheOptions<Item>) {
    this.#options = options;
  }

  get size(): number {
    return this.#entries.size;
  }

  entries(): IteratorObject<readonly [id: number, item: Item]> {
    return this.#entries.entries().map(([id, { item }]) => [id, item]);
  }

  use(id: number): Item | undefined {
    this.#measure();
    const entry = this.#entries.get(id);
    if (entry === undefined) return undefined;
    this.#entries.delete(id);
    this.#entries.set(id, entry);
    entry.usedTick = this.#tick;
    if (entry.useCount++ % USES_PER_MEASUREMENT === 0) this.#unmeasured = entry;
    return entry.item;
  }

  /** First closes others if it needs their room. */
  add(id: number, open: () => Item): Item {
    this.#measure();
    // Two at most, so that a smaller budget does not hold up one request.
    for (let count = 0; count < 2 && this.#exceedsBudget(1); count++) {
      this.close(this.#oldestIdle()?.[0] ?? this.#entries.keys().next().value as number);
    }
    const item = open();
    this.#entries.set(
      id,
      this.#unmeasured = { item, sizeBytes: 0, useCount: 0, usedTick: this.#tick },
    );
    this.#borrow(DESCRIPTORS_EACH);
    return item;
  }

  /** The caller must close it. */
  remove(id: number): Item | undefined {
    const entry = this.#entries.get(id);
    if (entry === undefined) return undefined;
    if (entry === this.#unmeasured) this.#unmeasured = undefined;
    this.#borrow(-DESCRIPTORS_EACH);
    this.#entries.delete(id);
    this.#sizeBytes -= entry.sizeBytes;
    return entry.item;
  }

  /** Does nothing if it is not open. */
  close(id: number): void {
    const item = this.remove(id);
    if (item !== undefined) this.#options.close(item, id);
  }

  closeAll(): void {
    for (const id of this.#entries.keys()) this.close(id);
  }

  tick(): void {
    this.#tick += 1;
  }

  /** Closes one that has long been unused, or for which the budget no longer has room. @returns whether it has. */
  closeSurplus(): boolean {
    const [id, entry] = this.#oldestIdle() ?? [];
    if (id === undefined || entry === undefined) return false;
    const isSurplus = this.#tick - entry.usedTick >= IDLE_TICKS_MAX || this.#exceedsBudget(0);
    if (!isSurplus) return false;
    this.close(id);
    if (++this.#uncollectedCount >= COLLECTED_COUNT_MIN && this.size < COLLECTED_COUNT_MIN) {
      this.#uncollectedCount = 0;
      collectAllGarbage();
    }
    return true;
  }

  #oldestIdle(): readonly [number, Entry<Item>] | undefined {
    return this.#entries.entries().find(([, { item }]) => this.#options.isBusy?.(item) !== true);
  }

  #exceedsBudget(addedCount: number): boolean {
    const { bytesMax, countMax, ownCount, inUseMax, descriptorsInUse } = this.#options.budget;
    const count = this.size + addedCount;
    if (count <= CONNECTIONS_MIN) return false;
    return count > countMax || this.#sizeBytes * count / this.size > bytesMax ||
      count > ownCount &&
        Atomics.load(descriptorsInUse, 0) + addedCount * DESCRIPTORS_EACH > inUseMax;
  }

  /** Call while the connection is in the cache. */
  #borrow(descriptors: number): void {
    const { ownCount, descriptorsInUse } = this.#options.budget;
    if (this.size > ownCount) Atomics.add(descriptorsInUse, 0, descriptors);
  }

  #measure(): void {
    const entry = this.#unmeasured;
    if (entry === undefined) return;
    this.#unmeasured = undefined;
    const sizeBytes = this.#options.sizeOf(entry.item);
    this.#sizeBytes += sizeBytes - entry.sizeBytes;
    entry.sizeBytes = sizeBytes;
  }
}
