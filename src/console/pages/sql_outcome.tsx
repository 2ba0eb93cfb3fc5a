/** The outcome of one statement: rows, a query plan, a count or an error. */
// deno-lint-ignore-file no-boolean-literal-for-arguments -- hooks take their state as an argument.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { messageOf } from "../../base/errors/errors.ts";
import { liveResults, type Result } from "../api/connection.ts";
import { ExportButtons } from "../parts/export_buttons.tsx";
import { Grid, type Place } from "../parts/grid.tsx";
import { counted, ErrorText } from "../parts/notices.tsx";
import { Plan } from "../parts/plan.tsx";
import { useJob } from "../parts/progress.tsx";
import { needsPreview, ValueView } from "../parts/value_view.tsx";
import type { Statement } from "../sql/statements.ts";
import type { Rows } from "../sql/values.ts";

export type Outcome =
  | { readonly statement: Statement; readonly result: Result; readonly durationMs: number }
  | { readonly statement: Statement; readonly error: string };

const QUERY = /^(SELECT|VALUES|WITH)\b/;
const CHANGE = /^(INSERT|REPLACE|UPDATE|DELETE|WITH)\b/;

export function OutcomeView({ outcome }: { readonly outcome: Outcome }): VNode {
  const { sql, head } = outcome.statement;
  const body = (): VNode => {
    if ("error" in outcome) return <ErrorText text={outcome.error} />;
    const { result, durationMs } = outcome;
    const time = `in ${durationMs.toFixed(0)} ms`;
    if (head.startsWith("EXPLAIN QUERY PLAN")) return <Plan rows={result.rows} parent="0" />;
    if (result.columns.length > 0) {
      return <RowsView statement={outcome.statement} first={result} time={time} />;
    }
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

function RowsView({ statement, first, time }: {
  readonly statement: Statement;
  readonly first: Rows;
  readonly time: string;
}): VNode {
  const [opened, setOpened] = useState<Place>();
  const [isLive, setIsLive] = useState(false);
  const [data, setData] = useState(first);
  const [error, setError] = useState<string>();
  const valueAt = ({ row, column }: Place) => data.rows[row]?.[column];
  const value = opened && valueAt(opened);
  useEffect(() => {
    if (!isLive) return undefined;
    const stop = new AbortController();
    const follow = async (): Promise<void> => {
      for await (const result of liveResults(statement.sql, stop.signal)) {
        setError(typeof result === "string" ? result : undefined);
        if (typeof result !== "string") setData(result);
      }
    };
    follow().catch((reason) => {
      if (stop.signal.aborted) return;
      setError(`Live updates have stopped: ${messageOf(reason)}`);
      setIsLive(false);
    });
    return () => stop.abort();
  }, [isLive]);
  const exporting = useJob();
  return (
    <>
      <Grid
        data={data}
        label="Rows"
        onOpen={setOpened}
        onSelect={(place) => setOpened(needsPreview(valueAt(place)) ? place : undefined)}
      />
      {value && <ValueView value={value} />}
      <ErrorText text={error} />
      <div class="bar">
        <span class="grow">{counted(data.rows.length, "row")} {data === first && time}</span>
        {QUERY.test(statement.head) && (
          <label>
            <input
              type="checkbox"
              role="switch"
              checked={isLive}
              onChange={() => setIsLive(!isLive)}
            />{" "}
            Live
          </label>
        )}
        <ExportButtons name="result" read={() => data} job={exporting} />
      </div>
      {exporting.view}
    </>
  );
}
