/**
 * Joins consecutive segments, so that a week of history is some thousand files at any rate of writes.
 * A node has no key to read what it has stored, so the parts wait in memory. They are stored already:
 * a merge that is dropped loses nothing.
 */
import type { PackedSegment } from "./history_store.ts";

const MIB = 1024 * 1024;

/** A run ends at either limit of its level, and then joins the run of the next level. */
const LEVELS = [
  { countMax: 100, bytesMax: 2 * MIB },
  { countMax: 32, bytesMax: 24 * MIB },
] as const;

/** Fewer segments than this are not worth another upload. */
const COUNT_MIN = 8;

/** The merged segments that may wait for the storage. */
const WAITING_BYTES_MAX = 48 * MIB;

export class SegmentMerger {
  readonly #levels = LEVELS.map((limits) => ({ ...limits, run: new Array<PackedSegment>() }));
  #waiting: PackedSegment[] = [];

  get hasMerged(): boolean {
    return this.#waiting.length > 0;
  }

  /** Takes a segment that has been stored. */
  add(segment: PackedSegment): void {
    if (segment.file.kind === "log") this.#addAt(0, segment);
  }

  /** Removes the next merged segment, for the caller to store. */
  take(): PackedSegment | undefined {
    return this.#waiting.shift();
  }

  /** Drops the parts up to `index`, which a merge would bring back after their retention. */
  forget(index: number): void {
    for (const level of this.#levels) level.run = level.run.filter(({ file }) => file.last > index);
  }

  #addAt(depth: number, segment: PackedSegment): void {
    const level = this.#levels[depth];
    if (level === undefined) return;
    const { first, sizeBytes } = segment.file;
    if (level.run.at(-1)?.file.last !== first - 1 || sizeBytes >= level.bytesMax) this.#end(depth);
    level.run.push(segment);
    if (level.run.length >= level.countMax || sizeOf(level.run) >= level.bytesMax) this.#end(depth);
  }

  #end(depth: number): void {
    const run = this.#levels[depth]?.run.splice(0) ?? [];
    const merged = merge(run);
    if (merged !== undefined) {
      const others = this.#waiting.filter(({ file }) => file.last < merged.file.first);
      this.#waiting = [...others, merged];
      while (sizeOf(this.#waiting) > WAITING_BYTES_MAX) this.#waiting.shift();
    }
    for (const segment of merged === undefined ? run : [merged]) this.#addAt(depth + 1, segment);
  }
}

function merge(run: readonly PackedSegment[]): PackedSegment | undefined {
  const [start, end] = [run[0], run.at(-1)];
  if (start === undefined || end === undefined || run.length < COUNT_MIN) return undefined;
  const aborts = run.flatMap(({ head }) => head.aborts);
  const checks = run.flatMap(({ head }) => head.checks);
  return {
    file: { ...end.file, first: start.file.first, sizeBytes: sizeOf(run) },
    head: { ...start.head, last: end.head.last, aborts, checks },
    parts: run.flatMap(({ parts }) => parts),
  };
}

function sizeOf(segments: readonly PackedSegment[]): number {
  return segments.reduce((sum, { file }) => sum + file.sizeBytes, 0);
}
