/** The Tables page: the list of tables and views, and the rows and structure of one. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { query } from "../api/connection.ts";
import { useLoaded } from "../parts/hooks.ts";
import { ErrorText, Needs } from "../parts/notices.tsx";
import { quoteText } from "../sql/statements.ts";
import type { Table } from "../sql/table_sql.ts";
import { textOf } from "../sql/values.ts";
import type { PageProps } from "./page.ts";
import { TableRows } from "./table_rows.tsx";

export function TablesPage({ may, schema, transaction, isShown }: PageProps): VNode {
  const [chosen, setChosen] = useState<string>();
  const [part, setPart] = useState<"Rows" | "Structure">("Rows");
  if (!may("query")) return <Needs permission="query" />;
  const { value: tables, error } = schema;
  const table = tables?.find(({ name }) => name === chosen) ?? tables?.[0];
  if (tables === undefined || table === undefined) {
    const text = tables
      ? "There are no tables yet. Create one in SQL, or import a file."
      : "Loading…";
    return error === undefined ? <p>{text}</p> : <ErrorText text={error} />;
  }
  const mayEdit = may("execute") && transaction !== "open";
  return (
    <div class="split list-first">
      <aside aria-label="Tables">
        {tables.map(({ name, kind }) => (
          <button
            key={name}
            type="button"
            class="item"
            aria-current={name === table.name}
            onClick={() => setChosen(name)}
          >
            {name} {kind !== "table" && <span class="tag">{kind}</span>}
          </button>
        ))}
      </aside>
      <div>
        <div class="bar">
          <h2 class="grow">{table.name}</h2>
          {(["Rows", "Structure"] as const).map((name) => (
            <button
              key={name}
              type="button"
              aria-pressed={part === name}
              onClick={() => setPart(name)}
            >
              {name}
            </button>
          ))}
        </div>
        <ErrorText text={table.error} />
        {isShown && part === "Structure" && <Structure key={table.name} table={table} />}
        {isShown && part === "Rows" && table.error === undefined && (
          <TableRows key={table.name} table={table} mayEdit={mayEdit} />
        )}
      </div>
    </div>
  );
}

function Structure({ table }: { readonly table: Table }): VNode {
  const { value, error } = useLoaded(async () => {
    const name = quoteText(table.name);
    const results = await Promise.all([
      `SELECT group_concat("from", ', '), "table" || coalesce('(' || group_concat("to", ', ') || ')', ''),
        on_update, on_delete FROM pragma_foreign_key_list(${name}) GROUP BY id`,
      `SELECT l.name, (SELECT group_concat(coalesce(name, '<expression>'), ', ')
        FROM pragma_index_info(l.name)), iif(l."unique", 'yes', '') FROM pragma_index_list(${name}) l`,
      `SELECT sql || ';' FROM sqlite_schema WHERE tbl_name = ${name} COLLATE NOCASE AND sql NOT NULL`,
    ].map(query));
    return results.map(({ rows }) => rows.map((row) => row.map((each) => textOf(each))));
  }, [table]);
  const [keys = [], indexes = [], texts = []] = value ?? [];
  const columns = table.columns.map((column) => [
    column.name,
    column.type,
    column.keyPlace > 0 ? "primary key" : "",
    column.isRequired ? "yes" : "",
    column.isGenerated ? "generated" : column.defaultValue ?? "",
  ]);
  return (
    <>
      <ErrorText text={error} />
      <List title="Columns" heads={["Name", "Type", "Key", "Not null", "Default"]} rows={columns} />
      <List
        title="Foreign keys"
        heads={["Columns", "References", "On update", "On delete"]}
        rows={keys}
      />
      <List title="Indexes" heads={["Name", "Columns", "Unique"]} rows={indexes} />
      <pre class="card" aria-label="Definition">{texts.join("\n")}</pre>
    </>
  );
}

function List({ title, heads, rows }: {
  readonly title: string;
  readonly heads: readonly string[];
  readonly rows: readonly (readonly string[])[];
}): VNode | null {
  if (rows.length === 0) return null;
  return (
    <div class="card scroll">
      <table>
        <caption>{title}</caption>
        <thead>
          <tr>{heads.map((head) => <th key={head}>{head}</th>)}</tr>
        </thead>
        <tbody>
          {rows.map((row, at) => (
            <tr key={at}>{row.map((cell, place) => <td key={place}>{cell}</td>)}</tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
