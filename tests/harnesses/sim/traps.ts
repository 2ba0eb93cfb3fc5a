/**
 * Keeps a simulation deterministic: while it runs, the real clock, timers and random sources throw.
 * Code can then wait only on promises that a simulated port resolves. `drainMicrotasks` runs all
 * runnable work to completion, in order, so that each event finishes before the next begins.
 */
import { assert } from "../../../src/base/errors/assert.ts";

interface Core {
  readonly runMicrotasks: () => void;
}

function findCore(): Core {
  const internals: unknown = Reflect.get(Deno, Reflect.get(Deno, "internal") as PropertyKey);
  assert(typeof internals === "object" && internals !== null, "drainMicrotasks: no internals");
  return Reflect.get(internals, "core") as Core;
}

const core = findCore();

/** Runs all pending microtasks. Must not be called from a microtask: see `onEmptyStack`. */
export function drainMicrotasks(): void {
  core.runMicrotasks();
}

/** Calls `work` outside any microtask, so that it can drain microtasks. */
export function onEmptyStack<T>(work: () => T): Promise<T> {
  return new Promise((resolve, reject) => {
    setTimeout(() => {
      try {
        assertDrains();
        resolve(work());
      } catch (error) {
        reject(error);
      }
    }, 0);
  });
}

function assertDrains(): void {
  let isDrained = false;
  const chain = async (): Promise<void> => {
    await null;
    await null;
    isDrained = true;
  };
  chain().then(undefined, () => undefined);
  drainMicrotasks();
  assert(isDrained, "onEmptyStack: this runtime does not run microtasks when told to");
}

function trap(name: string): () => never {
  return () => {
    throw new Error(`The simulation used ${name}`);
  };
}

/** The trapped globals: the object, the property, and its name in the error. */
function trapped(): readonly (readonly [object: object, key: string, name: string])[] {
  return [
    [globalThis, "setTimeout", "setTimeout"],
    [globalThis, "setInterval", "setInterval"],
    [globalThis, "setImmediate", "setImmediate"],
    [globalThis, "fetch", "fetch"],
    [globalThis, "Worker", "Worker"],
    [Date, "now", "Date.now"],
    [Math, "random", "Math.random"],
    [performance, "now", "performance.now"],
    [crypto, "getRandomValues", "crypto.getRandomValues"],
    [crypto, "randomUUID", "crypto.randomUUID"],
  ];
}

/** Runs `work` with the traps installed, then removes them. */
export function withTraps<T>(work: () => T): T {
  return withReplaced(trapped().map(([object, key, name]) => [object, key, trap(name)]), work);
}

export type Replacement = readonly [object: object, key: string, value: unknown];

export function withReplaced<T>(replacements: readonly Replacement[], work: () => T): T {
  const saved = replacements.map(([object, key, value]) => {
    const own = Object.getOwnPropertyDescriptor(object, key);
    Object.defineProperty(object, key, { value, configurable: true, writable: true });
    return { object, key, own };
  });
  try {
    return work();
  } finally {
    for (const { object, key, own } of saved) {
      if (own === undefined) Reflect.deleteProperty(object, key);
      else Object.defineProperty(object, key, own);
    }
  }
}
