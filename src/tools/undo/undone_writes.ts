/** Which of the recorded writes an undo reverses. In this folder they are called bad, and all others good. */
import { OperatingError } from "../../base/errors/errors.ts";
import type { UndoneRange } from "../../services/history/undo_mark.ts";

export interface UndoneWrites {
  /** Their indexes, in ascending order. */
  readonly bad: ReadonlySet<number>;
  /** The recorded writes that are themselves undos, by index. */
  readonly undos: ReadonlyMap<number, UndoneRange>;
}

export function rangeOf({ bad }: Pick<UndoneWrites, "bad">): UndoneRange {
  const all = [...bad];
  return { first: all[0] ?? 0, last: all.at(-1) ?? 0 };
}

/** Whether `write` is an undo that may have reversed `earlier`. */
export function reverses({ undos }: UndoneWrites, write: number, earlier: number): boolean {
  const range = undos.get(write);
  return range !== undefined && range.first <= earlier && earlier <= range.last;
}

/** Whether `write` is known to be undone. An undo's range tells only its first and its last write. */
export function isUndone(writes: UndoneWrites, write: number): boolean {
  return writes.undos.entries().some(([undo, { first, last }]) =>
    (write === first || write === last) && !writes.bad.has(undo) && !isUndone(writes, undo)
  );
}

/** Whether `write` is a good one whose values are meant to stay. */
export function isDeliberate(writes: UndoneWrites, write: number): boolean {
  return !writes.bad.has(write) && !writes.undos.has(write) && !isUndone(writes, write);
}

/** Whether a table or column that `write` has created stays, with what the bad writes have put into it. */
export function isKeptMigration({ bad, undos }: UndoneWrites, write: number): boolean {
  return bad.has(write) && !undos.has(write);
}

/** The writes cannot be undone, with or without their conflicts. */
export function refusal(reason: string): OperatingError {
  return new OperatingError("conflict", reason);
}

/** The undo needs other options. */
export function wrongOption(reason: string): OperatingError {
  return new OperatingError("bad_request", reason);
}
