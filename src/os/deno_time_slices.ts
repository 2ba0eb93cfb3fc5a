/**
 * Loops that yield to the event loop, for work that grows with a request. All loops of a thread
 * share one time slice for each turn of its event loop, so they can be nested and follow each other.
 */
import { setImmediate } from "node:timers";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";

const SLICE_MS = 10;

/** Watching for the end of a turn costs more than a small request, so it begins after this much work. */
const UNWATCHED_MS = 1;

let unwatchedMs = 0;
/** Undefined while this turn is not watched. */
let sliceStartMs: number | undefined;

/** Calls `step` until it returns false. */
export async function whileInSlices(step: () => boolean | Promise<boolean>): Promise<void> {
  for (let hasMore = true, fromMs = performance.now(); hasMore;) {
    const result = step();
    const toMs = performance.now();
    countWork(fromMs, toMs);
    hasMore = typeof result === "boolean" ? result : await result;
    fromMs = typeof result === "boolean" ? toMs : performance.now();
    if (sliceStartMs === undefined || fromMs - sliceStartMs < SLICE_MS) continue;
    // Deno polls its sockets when it has to wait, so the timer must outlast the rest of this turn.
    await nextTurn();
    await sleep(2);
    fromMs = performance.now();
  }
}

function countWork(fromMs: number, toMs: number): void {
  if (sliceStartMs !== undefined) return;
  unwatchedMs += toMs - fromMs;
  if (unwatchedMs < UNWATCHED_MS) return;
  unwatchedMs = 0;
  sliceStartMs = fromMs;
  setImmediate(() => sliceStartMs = undefined);
}

/** Converts the items one after the other. */
export async function mapInSlices<Item, Result>(
  items: readonly Item[],
  convert: (item: Item, at: number) => Result | Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  if (items.length === 0) return results;
  const add = (result: Result): boolean => results.push(result) < items.length;
  await whileInSlices(() => {
    const result = convert(items[results.length] as Item, results.length);
    return result instanceof Promise ? result.then(add) : add(result);
  });
  return results;
}

/** Runs work that cannot be divided, and then yields if the slice is used up. */
export async function inSlice<Result>(work: () => Result | Promise<Result>): Promise<Result> {
  return (await mapInSlices([undefined], work))[0] as Result;
}

/** V8 copies the parts of a string only when it is joined, so that is done in groups. */
const JOINED_MAX = 1_000;

/** The items' texts, with commas between them. */
export async function joinInSlices<Item>(
  items: readonly Item[],
  textOf: (item: Item) => string | Promise<string>,
): Promise<string> {
  if (items.length <= JOINED_MAX) return (await mapInSlices(items, textOf)).join();
  const groups: string[] = [];
  for (let at = 0; at < items.length; at += JOINED_MAX) {
    groups.push(await joinInSlices(items.slice(at, at + JOINED_MAX), textOf));
  }
  return await inSlice(() => groups.join());
}
