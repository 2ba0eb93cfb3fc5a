/** State that comes from requests, or that outlasts the page. */
import { useEffect, useState } from "preact/hooks";
import { messageOf } from "../../base/errors/errors.ts";
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import { proxyPrefix } from "../api/http.ts";
import type { Session } from "../api/session.ts";

export interface Loaded<T> {
  /** After an error, the last value that was read. */
  readonly value?: T | undefined;
  readonly error?: string;
}

/** Calls `read` when `inputs` change, and with `everyMs` also that long after each result. */
export function useLoaded<T>(
  read: () => Promise<T>,
  inputs: readonly unknown[],
  everyMs?: number,
): Loaded<T> {
  const [loaded, setLoaded] = useState<Loaded<T>>({});
  useEffect(() => {
    let isCurrent = true;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const finish = (update: (old: Loaded<T>) => Loaded<T>): void => {
      if (!isCurrent) return;
      setLoaded(update);
      if (everyMs !== undefined) timer = setTimeout(start, everyMs);
    };
    const start = (): void => {
      read().then(
        (value) => finish(() => ({ value })),
        (error) => finish(({ value }) => ({ value, error: messageOf(error) })),
      );
    };
    start();
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, inputs);
  return loaded;
}

/** `value`, once it has not changed for `delayMs`. */
export function useSettled<T>(value: T, delayMs: number): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), delayMs);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}

/** Each cluster, database and user has its own values. */
export function storageKey(name: string, { database, user }: Session): string {
  const scope = database === DEFAULT_NAME ? "" : `:${database}`;
  return `dust.${name}${proxyPrefix()}${scope}${user === undefined ? "" : `@${user}`}`;
}

/** Undefined also if the browser forbids storage. */
export function readStored(key: string): unknown {
  try {
    return JSON.parse(localStorage.getItem(key) ?? "null") ?? undefined;
  } catch (error) {
    if (error instanceof DOMException || error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/** @returns false if the browser's storage is full or forbidden. */
export function store(key: string, value: unknown): boolean {
  try {
    localStorage.setItem(key, JSON.stringify(value));
    return true;
  } catch (error) {
    if (error instanceof DOMException) return false;
    throw error;
  }
}
