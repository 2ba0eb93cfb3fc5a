/** A query plan as a tree. */
import type { VNode } from "preact";
import { type Rows, textOf } from "../sql/values.ts";

/** The rows of EXPLAIN QUERY PLAN are an id, the parent's id, an unused value and the text. */
export function Plan(
  { rows, parent }: { readonly rows: Rows["rows"]; readonly parent: string },
): VNode {
  if (rows.length === 0) return <p>This statement has no query plan.</p>;
  return (
    <ul class="plan">
      {rows.filter((row) => textOf(row[1]) === parent).map(([id, , , detail]) => (
        <li key={textOf(id)}>
          {textOf(detail)}
          {textOf(id) !== parent && <Plan rows={rows} parent={textOf(id)} />}
        </li>
      ))}
    </ul>
  );
}
