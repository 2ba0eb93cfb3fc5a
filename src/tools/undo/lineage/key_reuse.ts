/** Finds out, in constant memory, whether a table may have given the key of one row to another. */
import { RECORD_KIND } from "../../../sqlite/hooks/change_file.ts";
import { rowidsOf } from "../../../sqlite/hooks/change_records.ts";
import type { Shape } from "../../../state_machine/shared/schema/table_shape.ts";

export class KeyReuse {
  isPossible = false;
  /** The highest rowid that a row has given up. */
  #freed = -Infinity;

  add(kind: number, rows: Uint8Array, shape: Shape | undefined): void {
    if (this.isPossible) return;
    // Unless the rowid is the key, all keys count as the same.
    const [before, after] = (shape?.rowid === undefined && rowidsOf(rows)) || [0, 0];
    const isMoved = before !== after;
    if (kind === RECORD_KIND.insert || isMoved) this.isPossible = after <= this.#freed;
    if (kind === RECORD_KIND.delete || isMoved) this.#freed = Math.max(this.#freed, before);
  }
}
