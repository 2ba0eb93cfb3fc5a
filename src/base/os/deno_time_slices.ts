/**
 * Loops that yield to the event loop, for work that grows with a request. All loops of a thread
 * share one time slice for each turn of its event loop, so they can be nested and follow each other.
 */
import { setImmediate } from "node:timers";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { type Eventual, whenKnown } from "../async/when_known.ts";

const SLICE_MS = 10;

/**
 * Timing would slow small requests down. It begins after so many steps of one loop, or of all loops,
 * and ends with the turn.
 */
const UNTIMED_STEPS = { loop: 8, all: 2_048 } as const;

let untimedSteps = 0;
let sliceStartMs: number | undefined;

function startSlice(): void {
  if (sliceStartMs !== undefined) return;
  untimedSteps = 0;
  sliceStartMs = performance.now();
  setImmediate(() => sliceStartMs = undefined);
}

/** Call after each step. `steps` is the count of the calling loop. */
function isSliceOver(steps: number): boolean {
  if (sliceStartMs !== undefined) return performance.now() - sliceStartMs >= SLICE_MS;
  if (steps >= UNTIMED_STEPS.loop || ++untimedSteps >= UNTIMED_STEPS.all) startSlice();
  return false;
}

async function nextSlice(): Promise<void> {
  // Deno polls its sockets when it has to wait, so the timer must outlast the rest of this turn.
  await nextTurn();
  await sleep(2);
  startSlice();
}

/** Calls `step` until it returns false. */
export async function whileInSlices(step: () => Eventual<boolean>): Promise<void> {
  for (let hasMore = true, steps = 1; hasMore; steps++) {
    const result = step();
    hasMore = result instanceof Promise ? await result : result;
    if (isSliceOver(steps)) await nextSlice();
  }
}

/** Converts the items one after the other. It stays synchronous, errors included, while it can. */
export function mapInSlices<Item, Result>(
  items: readonly Item[],
  convert: (item: Item, at: number) => Eventual<Result>,
): Eventual<Result[]> {
  const results: Result[] = [];
  const wait = advance(items, convert, results);
  return wait === undefined ? results : wait.then(async () => {
    while (results.length < items.length) await advance(items, convert, results);
    return results;
  });
}

/** Converts items until one has to wait. @returns what it waits for; undefined after the last. */
function advance<Item, Result>(
  items: readonly Item[],
  convert: (item: Item, at: number) => Eventual<Result>,
  results: Result[],
): Promise<unknown> | undefined {
  while (results.length < items.length) {
    const result = convert(items[results.length] as Item, results.length);
    if (result instanceof Promise) {
      return result.then((known) => isSliceOver(results.push(known)) ? nextSlice() : undefined);
    }
    if (isSliceOver(results.push(result))) return nextSlice();
  }
  return undefined;
}

/** Runs one long step, and then yields if the slice is used up. */
export async function inSlice<Result>(work: () => Eventual<Result>): Promise<Result> {
  startSlice();
  const result = await work();
  if (isSliceOver(1)) await nextSlice();
  return result;
}

/** V8 copies the parts of a string only when it is joined, so that is done in groups. */
const JOINED_MAX = 1_000;

/** The items' texts, with commas between them. */
export function joinInSlices<Item>(
  items: readonly Item[],
  textOf: (item: Item) => Eventual<string>,
): Eventual<string> {
  const texts = items.length <= JOINED_MAX ? mapInSlices(items, textOf) : mapInSlices(
    Array.from({ length: Math.ceil(items.length / JOINED_MAX) }, (_, at) => at * JOINED_MAX),
    (from) => joinInSlices(items.slice(from, from + JOINED_MAX), textOf),
  );
  return whenKnown(texts, (known) => known.join());
}
