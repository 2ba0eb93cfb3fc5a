/** The outcome of one statement: rows, a query plan, a count or an error. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Result } from "../api/connection.ts";
import { saveFile } from "../api/http.ts";
import { Grid, type Place } from "../parts/grid.tsx";
import { counted, ErrorText } from "../parts/notices.tsx";
import type { Statement } from "../sql/statements.ts";
import { type Rows, textOf, toCsv, toJson } from "../sql/values.ts";

export type Outcome =
  | { readonly statement: Statement; readonly result: Result; readonly durationMs: number }
  | { readonly statement: Statement; readonly error: string };

const CHANGE = /^(INSERT|REPLACE|UPDATE|DELETE|WITH)\b/;

export function OutcomeView({ outcome }: { readonly outcome: Outcome }): VNode {
  const { sql, head } = outcome.statement;
  const body = (): VNode => {
    if ("error" in outcome) return <ErrorText text={outcome.error} />;
    const { result, durationMs } = outcome;
    const time = `in ${durationMs.toFixed(0)} ms`;
    if (head.startsWith("EXPLAIN QUERY PLAN")) return <Plan rows={result.rows} parent="0" />;
    if (result.columns.length > 0) return <RowsView data={result} time={time} />;
    const text = CHANGE.test(head) ? `${counted(result.changedRows, "row")} changed` : "Done";
    return <p>{text} {time}</p>;
  };
  return (
    <article class="card">
      <pre class="statement">{sql.slice(0, 2_000)}</pre>
      {body()}
    </article>
  );
}

function RowsView({ data, time }: { readonly data: Rows; readonly time: string }): VNode {
  const [opened, setOpened] = useState<Place>();
  const save = (name: string, text: string): void => saveFile(name, new Blob([text]));
  return (
    <>
      <Grid data={data} label="Rows" onOpen={setOpened} onSelect={() => setOpened(undefined)} />
      {opened && <pre aria-label="Value">{textOf(data.rows[opened.row]?.[opened.column])}</pre>}
      <div class="bar">
        <span class="grow">{counted(data.rows.length, "row")} {time}</span>
        <button type="button" onClick={() => save("result.csv", toCsv(data))}>Export CSV</button>
        <button type="button" onClick={() => save("result.json", toJson(data))}>Export JSON</button>
      </div>
    </>
  );
}

/** The rows of EXPLAIN QUERY PLAN are an id, the parent's id, an unused value and the text. */
function Plan({ rows, parent }: { readonly rows: Rows["rows"]; readonly parent: string }): VNode {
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
