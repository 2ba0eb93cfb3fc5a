/**
 * The node's one budget for large bodies, their decoded copies, entries, queries and results. V8 does not know at
 * which size the kernel kills the process, so each of those asks here before it is copied.
 *
 * The free memory is measured, not summed up: whatever waits in a queue or a cache is part of the resident
 * size. Only copies that are yet to be made need a reservation. A share stays free to receive the entries
 * of other members, which this node cannot refuse.
 */
import { OperatingError } from "../errors/errors.ts";
import { MEMORY_WAIT_MS_MAX } from "../limits.ts";
import type { Clock } from "./clock.ts";
import { memoryBytesMax, residentBytes } from "./deno_memory.ts";
import { collectAllGarbage } from "./deno_workarounds/deno_buffer_garbage.ts";
import { SharedTurn } from "./shared_turn.ts";

type WaitClock = Pick<Clock, "monotonicMs" | "sleep">;

const MIB = 2 ** 20;

/** The copies of a byte that has arrived until SQLite has stored it, and of a character of a result until it is sent. */
export const COPIES = { body: 7, entry: 5, result: 6 } as const;

/** Results up to this length always have room. */
const UNCHECKED_LENGTH_MAX = MIB;

/** V8 collects smaller items in time by itself. */
const UNCOUNTED_BYTES_MAX = 64 * 1024;

/** A node with less memory has shorter queues. */
const FULL_SIZE_BYTES = 4096 * MIB;

/** What a node needs without any work. */
const IDLE_BYTES = 256 * MIB;

/** The pages of the executable that are in use. */
const CODE_BYTES = 32 * MIB;

/** What a thread takes to start and run its first work. */
const THREAD_BYTES = 32 * MIB;

const REPLICATION = { share: 3 / 16, bytesMax: 512 * MIB } as const;

/**
 * How much of the share for replication others may use, so that a node that its database has filled still
 * serves. Queries get less, because each thread takes its first few MiB without asking.
 */
const SPARE_SHARE = { entry: 1 / 2, query: 1 / 4 } as const;

/** A thread collects its garbage after it has handled this share of the memory. */
const GARBAGE_SHARE = 1 / 64;

/**
 * The pause between full collections while memory is short. A collection delays the work that would free memory,
 * so a caller that can wait pauses for `factor` times its duration, unless the counted garbage would suffice.
 */
const COLLECTION_PAUSE = { msMin: 200, factor: 20 } as const;

/** The wait for memory. It is short if no work is running that would free some. */
const WAIT_MS = { poll: 20, idle: 2_000 } as const;

/** After this time, a request has made the copies for which it has reserved memory. */
const COPIED_MS = 1_000;

/** Shared by all threads. All but the last are in KiB. */
const CELL = { reserved: 0, database: 1, replication: 2, turn: 3 } as const;
let cells = new Int32Array(new SharedArrayBuffer(4 * Object.keys(CELL).length));

let limitBytes: number | undefined;
let countedBytes = 0;
let collected = { atMs: -Infinity, durationMs: 0 };
let isCollectionDue = false;

function memoryBytes(): number {
  return limitBytes ??= memoryBytesMax();
}

function toKib(bytes: number): number {
  return Math.ceil(bytes / 1024);
}

/** For a new thread, whose memory is reserved until it has started and calls `adoptBudget`. */
export function sharedBudget(): SharedArrayBuffer {
  Atomics.add(cells, CELL.reserved, toKib(THREAD_BYTES));
  return cells.buffer;
}

export function adoptBudget(shared: SharedArrayBuffer): void {
  cells = new Int32Array(shared);
  release(THREAD_BYTES);
}

/** A database on tmpfs takes memory that is not part of the resident size. */
export function setDatabaseBytes(bytes: number): void {
  Atomics.store(cells, CELL.database, toKib(bytes));
}

/** Call once the node has other members. */
export function keepRoomForReplication(): void {
  const bytes = Math.min(memoryBytes() * REPLICATION.share, REPLICATION.bytesMax);
  Atomics.store(cells, CELL.replication, toKib(bytes));
}

/** The limit of a queue on this node, which is `bytes` on one with 4 GiB or more. */
export function scaledLimit(bytes: number): number {
  return Math.floor(bytes * Math.min(1, memoryBytes() / FULL_SIZE_BYTES));
}

/** No larger body could ever get its memory. */
export function bodyBytesAffordable(): number {
  return Math.floor(Math.max(memoryBytes() - IDLE_BYTES, IDLE_BYTES / 4) / (COPIES.body + 1));
}

/** How many threads a node may start beyond those that it always needs. */
export function threadsAffordable(): number {
  return Math.max(Math.floor((memoryBytes() - IDLE_BYTES) / (128 * MIB)), 2);
}

/** Reports a large item that this thread has handled. Its copies survive minor collections, and the thread may now be idle. */
export function countLarge(bytes: number): void {
  if (bytes <= UNCOUNTED_BYTES_MAX) return;
  countedBytes += bytes;
  const limit = memoryBytes() * GARBAGE_SHARE;
  if (countedBytes < limit) return;
  // The thread has not been idle since the last item.
  if (isCollectionDue) return collect();
  isCollectionDue = true;
  countedBytes = 0;
  // The caller still holds the item.
  Deno.unrefTimer(setTimeout(() => {
    isCollectionDue = false;
    collect();
  }));
}

function collect(): void {
  countedBytes = 0;
  const startedMs = performance.now();
  collectAllGarbage();
  const atMs = performance.now();
  collected = { atMs, durationMs: atMs - startedMs };
}

function freeBytes(): number {
  const kib = Atomics.load(cells, CELL.reserved) + Atomics.load(cells, CELL.database) +
    Atomics.load(cells, CELL.replication);
  return memoryBytes() - CODE_BYTES - residentBytes() - kib * 1024;
}

/** Whether this much is free now. @param isLast whether the caller refuses its work otherwise. */
export function hasRoom(bytes: number, { isLast } = { isLast: false }): boolean {
  const missingBytes = bytes - freeBytes();
  if (missingBytes <= 0) return true;
  const isUrgent = isLast || isCollectionDue || countedBytes * COPIES.body >= missingBytes;
  const pauseMs = isUrgent ? 0 : collected.durationMs * COLLECTION_PAUSE.factor;
  if (performance.now() - collected.atMs < Math.max(pauseMs, COLLECTION_PAUSE.msMin)) return false;
  collect();
  return freeBytes() >= bytes;
}

export function hasRoomForThread(): boolean {
  return freeBytes() + spareBytes("query") >= THREAD_BYTES;
}

export function hasRoomForResults(length: number): boolean {
  return length <= UNCHECKED_LENGTH_MAX || hasRoom(length * COPIES.result, { isLast: true });
}

/** Yields while it is worth waiting for this much. @throws {OperatingError} `overloaded` */
function* waitsFor(
  bytes: number,
  { nowMs, startedMs }: { readonly nowMs: () => number; readonly startedMs: number },
): Generator<void> {
  for (let busyMs = nowMs(); !hasRoom(bytes); yield) {
    if (reservedBytes() > 0) busyMs = nowMs();
    const isOverdue = nowMs() - startedMs >= MEMORY_WAIT_MS_MAX;
    if (!isOverdue && nowMs() - busyMs < WAIT_MS.idle) continue;
    if (hasRoom(bytes, { isLast: true })) return;
    throw shortage(bytes);
  }
}

function reservedBytes(): number {
  return Atomics.load(cells, CELL.reserved) * 1024;
}

function spareBytes(user: keyof typeof SPARE_SHARE): number {
  return Atomics.load(cells, CELL.replication) * 1024 * SPARE_SHARE[user];
}

function shortage(bytes: number): OperatingError {
  const missing = Math.ceil(Math.max(bytes - freeBytes(), 1) / MIB);
  return new OperatingError(
    "overloaded",
    `Not enough memory: this request needs ${missing} MiB more than the node has free; ` +
      "send less at a time, or give the node more memory",
  );
}

/** Waits until this much is free. @throws {OperatingError} `overloaded` */
export async function untilRoom(
  bytes: number,
  clock: WaitClock,
  startedMs = clock.monotonicMs(),
): Promise<void> {
  for (const _ of waitsFor(bytes, { nowMs: () => clock.monotonicMs(), startedMs })) {
    await clock.sleep(WAIT_MS.poll);
  }
}

/** Like `untilRoom`, and reserves the memory until `release`. */
export async function reserve(bytes: number, clock: WaitClock): Promise<void> {
  const startedMs = clock.monotonicMs();
  // Another request may take it between the wait and this function.
  while (!hasRoom(bytes)) await untilRoom(bytes, clock, startedMs);
  Atomics.add(cells, CELL.reserved, toKib(bytes));
}

/**
 * Like `reserve`, for work that cannot be refused. It goes before all requests that are waiting, and
 * waits only for those that already have their memory.
 */
export async function claim(bytes: number, clock: WaitClock): Promise<void> {
  const startedMs = clock.monotonicMs();
  Atomics.add(cells, CELL.reserved, toKib(bytes));
  for (;; await clock.sleep(WAIT_MS.poll)) {
    const waitedMs = clock.monotonicMs() - startedMs;
    const othersBytes = reservedBytes() - toKib(bytes) * 1024;
    const countedTwice = waitedMs < COPIED_MS ? 0 : othersBytes;
    if (hasRoom(-spareBytes("entry") - countedTwice)) return;
    if (othersBytes === 0 || waitedMs >= MEMORY_WAIT_MS_MAX) return;
  }
}

/** Ends one reservation of this size. */
export function release(bytes: number): void {
  Atomics.sub(cells, CELL.reserved, toKib(bytes));
}

/** Results that are being decoded. They will need more memory before they are sent. */
export class HeldResults implements Disposable {
  #length = 0;

  /** @returns false if there is no room for them. */
  growTo(length: number): boolean {
    if (length <= this.#length + UNCHECKED_LENGTH_MAX) return true;
    this[Symbol.dispose]();
    if (!hasRoomForResults(length)) return false;
    Atomics.add(cells, CELL.reserved, toKib((this.#length = length) * COPIES.result));
    return true;
  }

  [Symbol.dispose](): void {
    release(this.#length * COPIES.result);
    this.#length = 0;
  }
}

/**
 * What SQLite takes for the current query of a thread, which blocks while it waits.
 *
 * Queries that grew together would fill the memory before any of them is done. Unless there is room for
 * two of the largest, they therefore grow one at a time.
 */
export class QueryMemory {
  readonly #isWanted: () => boolean;
  readonly #bytesMax: number;
  readonly #sleeper = new Int32Array(new SharedArrayBuffer(4));
  readonly #turn = new SharedTurn(() => cells.subarray(CELL.turn), WAIT_MS.idle);
  #reservedBytes = 0;
  #refusal: { readonly error: unknown } | undefined;

  /** @param bytesMax the limit of one query. */
  constructor(bytesMax: number, isWanted: () => boolean) {
    [this.#bytesMax, this.#isWanted] = [bytesMax, isWanted];
  }

  /** Waits for more memory. What was granted before is in use by now. Never throws. */
  grant(bytes: number): boolean {
    if (this.#refusal !== undefined) return false;
    this.#setReserved(0);
    try {
      const startedMs = performance.now();
      if (freeBytes() < 2 * this.#bytesMax) this.#waitForTurn(bytes, startedMs);
      this.#reserve(bytes, startedMs);
    } catch (error) {
      this.#refusal = { error };
    }
    return this.#refusal === undefined;
  }

  /** The granted memory is resident. A KiB stays reserved, which tells others that a wait is worthwhile. */
  onUsed(): void {
    this.#setReserved(Math.min(this.#reservedBytes, 1));
    this.#turn.end();
  }

  /** @throws {OperatingError} `overloaded` if the query was refused memory. */
  assertGranted(): void {
    if (this.#refusal !== undefined) throw this.#refusal.error;
  }

  end(): void {
    this.#setReserved(0);
    this.#turn.end();
    this.#refusal = undefined;
  }

  #waitForTurn(bytes: number, startedMs: number): void {
    const isOverdue = (): boolean => performance.now() - startedMs >= MEMORY_WAIT_MS_MAX;
    while (!this.#turn.tryTake(performance.now()) && !isOverdue()) this.#sleep(bytes);
  }

  #reserve(bytes: number, startedMs: number): void {
    for (const wait = { nowMs: () => performance.now(), startedMs };;) {
      // Reserves first, so that two threads cannot both count on the same room.
      this.#setReserved(bytes);
      if (hasRoom(-spareBytes("query"))) return;
      this.#setReserved(0);
      for (const _ of waitsFor(bytes - spareBytes("query"), wait)) {
        // Keeps the turn while it waits.
        this.#turn.tryTake(performance.now());
        this.#sleep(bytes);
      }
    }
  }

  #sleep(bytes: number): void {
    if (!this.#isWanted()) throw shortage(bytes);
    Atomics.wait(this.#sleeper, 0, 0, WAIT_MS.poll);
  }

  #setReserved(bytes: number): void {
    if (bytes === this.#reservedBytes) return;
    Atomics.add(cells, CELL.reserved, toKib(bytes) - toKib(this.#reservedBytes));
    this.#reservedBytes = bytes;
  }
}
