/**
 * A sparse index from log indexes to file positions. It has a position for every segment with
 * entries, one every POSITION_SPACING_BYTES, and one wherever entries were replaced.
 * Invariant: indexes and (sequence, offset) are strictly increasing. From a position, entries are
 * consecutive up to the next position's index. Any further entries in between are stale.
 */
import { assert } from "../base/errors/assert.ts";
import { POSITION_SPACING_BYTES } from "./limits.ts";

/** A frame whose first entry is `index`. */
export interface EntryPosition {
  readonly index: number;
  /** The segment's sequence number. */
  readonly sequence: number;
  /** The frame's offset in the segment's file. */
  readonly offset: number;
}

export class EntryPositions {
  #positions: EntryPosition[] = [];
  /** True if the next entry does not continue the previous frame and so needs its own position. */
  #needsPosition = true;

  /** Offers the position of an entry. Most positions are not stored. */
  add(position: EntryPosition): void {
    const last = this.#positions.at(-1);
    if (last !== undefined) {
      assert(position.index > last.index, "EntryPositions.add: index goes back");
      const isNear = last.sequence === position.sequence &&
        position.offset - last.offset < POSITION_SPACING_BYTES;
      if (isNear && !this.#needsPosition) return;
    }
    this.#positions.push(position);
    this.#needsPosition = false;
  }

  /** Drops the positions of entries after `index`. */
  truncateAfter(index: number): void {
    while ((this.#positions.at(-1)?.index ?? 0) > index) this.#positions.pop();
    this.#needsPosition = true;
  }

  clear(): void {
    this.#positions = [];
    this.#needsPosition = true;
  }

  /** Drops the positions in segments before `sequence`. */
  dropBefore(sequence: number): void {
    const kept = this.#positions.findIndex((position) => position.sequence >= sequence);
    this.#positions.splice(0, kept < 0 ? this.#positions.length : kept);
    if (this.#positions.length === 0) this.#needsPosition = true;
  }

  /**
   * The position to read `index` from, and the next one. Undefined if `index` precedes them all.
   */
  find(
    index: number,
  ): { readonly at: EntryPosition; readonly next: EntryPosition | undefined } | undefined {
    let low = 0;
    let high = this.#positions.length;
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      if ((this.#positions[middle]?.index ?? 0) <= index) low = middle + 1;
      else high = middle;
    }
    const at = this.#positions[low - 1];
    return at === undefined ? undefined : { at, next: this.#positions[low] };
  }
}
