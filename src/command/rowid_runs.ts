/**
 * The rowids that the leader has chosen for a command's new rows (concurrent transactions, F6). They
 * follow its statements, so that they can be added to an encoded command. Each run is little-endian:
 *
 *   u32 table | u8 is exact | f64 first | f64 count
 */
import { LITTLE_ENDIAN, OFFSET } from "./command_format.ts";

/** The next `count` rowids of a table. After its last run, SQLite chooses. */
export interface RowidRun {
  /** A hash of its name. */
  readonly table: number;
  /** Whether they count up from `first`. Otherwise they are SQLite's, but at least `first`. */
  readonly isExact: boolean;
  readonly first: number;
  readonly count: number;
}

export const ROWID_RUN_BYTES = 21;

export const NO_RUNS: readonly RowidRun[] = [];

/** Runs that give the same rowids while no row has a higher one, and otherwise the next after that. */
export function asLowerLimits(runs: readonly RowidRun[]): readonly RowidRun[] {
  return runs.map(({ table, first, count }) => ({ table, isExact: false, first, count }));
}

/** Adds runs to an `execute` command that has none. @returns a copy, unless nothing changes. */
export function withRowidRuns(payload: Uint8Array, runs: readonly RowidRun[]): Uint8Array {
  if (runs.length === 0) return payload;
  const bytes = new Uint8Array(payload.length + runs.length * ROWID_RUN_BYTES);
  const view = new DataView(bytes.buffer);
  bytes.set(payload);
  view.setUint32(OFFSET.rowidRunCount, runs.length, LITTLE_ENDIAN);
  runs.forEach(({ table, isExact, first, count }, place) => {
    const at = payload.length + place * ROWID_RUN_BYTES;
    view.setUint32(at, table, LITTLE_ENDIAN);
    view.setUint8(at + 4, isExact ? 1 : 0);
    view.setFloat64(at + 5, first, LITTLE_ENDIAN);
    view.setFloat64(at + 13, count, LITTLE_ENDIAN);
  });
  return bytes;
}

/** Reads the bytes `[from, to)`. @returns undefined if they are malformed. */
export function readRowidRuns(
  view: DataView,
  from: number,
  to: number,
): readonly RowidRun[] | undefined {
  const runs: RowidRun[] = [];
  for (let at = from; at < to; at += ROWID_RUN_BYTES) {
    const first = view.getFloat64(at + 5, LITTLE_ENDIAN);
    const count = view.getFloat64(at + 13, LITTLE_ENDIAN);
    if (!Number.isSafeInteger(first) || !(count > 0) || view.getUint8(at + 4) > 1) return undefined;
    runs.push({
      table: view.getUint32(at, LITTLE_ENDIAN),
      isExact: view.getUint8(at + 4) === 1,
      first,
      count,
    });
  }
  return runs;
}
