/** The Statements page: the statement shapes that have cost this node the most time, and their plans. */
// deno-lint-ignore-file no-boolean-literal-for-arguments -- hooks take their state as an argument.
import { Fragment, type VNode } from "preact";
import { useState } from "preact/hooks";
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import { CUT, UNCOUNTED } from "../../base/sql_text/shape.ts";
import { tokensOf } from "../../base/sql_text/tokenizer.ts";
import { getJson } from "../api/cluster.ts";
import { readOnlyQuery } from "../api/connection.ts";
import { request } from "../api/http.ts";
import { Confirm } from "../parts/confirm.tsx";
import { useLoaded } from "../parts/hooks.ts";
import { countText, durationText, ErrorText, Needs } from "../parts/notices.tsx";
import { Plan } from "../parts/plan.tsx";
import type { PageProps } from "./page.ts";

interface Shape {
  /** With `?` for each value. It ends with `…` if it was cut. */
  readonly sql: string;
  readonly calls: number;
  readonly total_seconds: number;
  readonly worst_seconds: number;
  readonly rows: number;
  readonly conflicts: number;
}

const FIGURES = [
  { title: "Calls", of: (shape: Shape) => shape.calls, text: countText },
  { title: "Total", of: (shape: Shape) => shape.total_seconds, text: durationText },
  { title: "Mean", of: (shape: Shape) => shape.total_seconds / shape.calls, text: durationText },
  { title: "Worst", of: (shape: Shape) => shape.worst_seconds, text: durationText },
  { title: "Rows", of: (shape: Shape) => shape.rows, text: countText },
  { title: "Conflicts", of: (shape: Shape) => shape.conflicts, text: countText },
] as const;

/** Others have no plan, and a pragma would take effect even under EXPLAIN. */
const PLANNED = /^(SELECT|VALUES|WITH|INSERT|REPLACE|UPDATE|DELETE)\b/i;

export function StatementsPage({ may, isShown, session }: PageProps): VNode {
  const [readCount, setReadCount] = useState(0);
  const [sort, setSort] = useState({ by: FIGURES[1] as typeof FIGURES[number], sign: -1 });
  const [opened, setOpened] = useState<string>();
  const [isResetting, setResetting] = useState(false);
  const needed = session.database === DEFAULT_NAME ? ["status", "query"] : ["query"];
  const missing = needed.find((permission) => !may(permission));
  const isRead = isShown && missing === undefined;
  const { value: shapes, error } = useLoaded(
    async () =>
      isRead ? (await getJson<{ statements: Shape[] }>("/statements")).statements : undefined,
    [isRead, readCount],
  );
  if (missing !== undefined) return <Needs permission={missing} />;
  const refresh = (): void => setReadCount((count) => count + 1);
  const sorted = shapes?.toSorted((a, b) => sort.sign * (sort.by.of(a) - sort.by.of(b))) ?? [];
  const largest = Math.max(...sorted.map(sort.by.of));
  return (
    <>
      <div class="bar">
        <h2 class="grow">Costliest statements on node {session.node}</h2>
        <button type="button" onClick={refresh}>Refresh</button>
        {may("execute") && <button type="button" onClick={() => setResetting(true)}>Reset</button>}
      </div>
      <ErrorText text={error} />
      {shapes?.length === 0 && (
        <p class="notice">No statement has run since the start or the last reset.</p>
      )}
      {sorted.length > 0 && (
        <div class="card">
          <table class="statements">
            <thead>
              <tr>
                <th>Statement</th>
                {FIGURES.map((by) => (
                  <th
                    key={by}
                    aria-sort={by !== sort.by ? "none" : sort.sign < 0 ? "descending" : "ascending"}
                  >
                    <button
                      type="button"
                      onClick={() => setSort({ by, sign: by === sort.by ? -sort.sign : -1 })}
                    >
                      {by.title}
                    </button>
                  </th>
                ))}
                <th />
              </tr>
            </thead>
            <tbody>
              {sorted.map((shape) => {
                const { sql } = shape;
                const isOpen = opened === sql;
                return (
                  <Fragment key={sql}>
                    <tr>
                      <td
                        class="shape"
                        style={{ "--share": `${100 * sort.by.of(shape) / largest || 0}%` }}
                      >
                        <pre>{sql}</pre>
                      </td>
                      {FIGURES.map(({ title, of, text }) => <td key={title}>{text(of(shape))}</td>)}
                      <td class="actions">
                        {PLANNED.test(sql) && !sql.endsWith(CUT) && (
                          <button
                            type="button"
                            aria-expanded={isOpen}
                            onClick={() => setOpened(isOpen ? undefined : sql)}
                          >
                            Plan
                          </button>
                        )}
                      </td>
                    </tr>
                    {isOpen && <PlanRow key={readCount} sql={sql} />}
                  </Fragment>
                );
              })}
            </tbody>
          </table>
        </div>
      )}
      {isResetting && (
        <Confirm
          title="Reset the statistics?"
          verb="Reset"
          action={() => request("/statements", { method: "DELETE" }).then(refresh)}
          onClose={() => setResetting(false)}
        >
          <p>Node {session.node} begins to count again, for all users.</p>
        </Confirm>
      )}
    </>
  );
}

function PlanRow({ sql }: { readonly sql: string }): VNode {
  const { value, error } = useLoaded(() => {
    const nulls = [...tokensOf(sql)].filter(({ key }) => key === "?").map(() => null);
    return readOnlyQuery([`${UNCOUNTED}EXPLAIN QUERY PLAN ${sql}`, ...nulls]);
  }, [sql]);
  return (
    <tr class="details">
      <td colSpan={FIGURES.length + 2}>
        <ErrorText text={error} />
        {value && <Plan rows={value.rows} parent="0" />}
      </td>
    </tr>
  );
}
