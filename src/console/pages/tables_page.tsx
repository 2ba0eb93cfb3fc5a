/** The Tables page: the list of tables and views, the rows and structure of one, and the import. */
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { quoteText } from "../../base/formats/sql_literals.ts";
import { MAY_KEEP_FEWER } from "../../tools/import/import_script.ts";
import { isSameName } from "../../base/names/same_name.ts";
import { query } from "../api/connection.ts";
import type { SchemaEntry } from "../api/schema.ts";
import { useLoaded } from "../parts/hooks.ts";
import { counted, ErrorText, Needs } from "../parts/notices.tsx";
import { textOf } from "../sql/values.ts";
import { FileImport, type Imported } from "./file_import.tsx";
import type { PageProps } from "./page.ts";
import { TableList } from "./table_list.tsx";
import { TableRows } from "./table_rows.tsx";
import { type Part, show, type TablesView, viewOf } from "./tables_url.ts";

export function TablesPage(props: PageProps): VNode {
  const { may, schema: { value: tables, error }, transaction, isShown, onChanged } = props;
  const asked = viewOf(props.search);
  const isImport = asked.part === "import";
  const [imported, setImported] = useState<Imported>();
  const importedName = tables?.find(({ name }) => imported && isSameName(name, imported.table))
    ?.name;
  useEffect(() => {
    // A user who has gone elsewhere during the import stays there.
    if (importedName !== undefined && isShown && isImport) show({ table: importedName });
  }, [imported, importedName]);
  if (!may("query")) return <Needs permission="query" />;
  if (tables === undefined) {
    return error === undefined ? <p>Loading…</p> : <ErrorText text={error} />;
  }
  const table = tables.find(({ name }) => isSameName(name, asked.table ?? name));
  const view = { ...asked, table: table?.name ?? asked.table };
  const onImported = (outcome: Imported): void => {
    setImported(outcome);
    onChanged();
  };
  const turnTo = (next: Partial<TablesView>): void => {
    setImported(undefined);
    show(next);
  };
  const tab = (part: Part, label: string): VNode => (
    <button
      type="button"
      aria-pressed={view.part === part}
      onClick={() => turnTo({ ...view, part })}
    >
      {label}
    </button>
  );
  const content = (): VNode => {
    if (table === undefined) {
      return tables.length === 0
        ? <p class="notice">There are no tables yet. Create one in SQL, or import a file.</p>
        : <ErrorText text={`There is no table named ${view.table}.`} />;
    }
    if (view.part === "structure") return <Structure key={table.name} table={table} />;
    if (table.error !== undefined) return <ErrorText text={table.error} />;
    const mayEdit = may("execute") && transaction !== "open";
    return <TableRows key={table.name} {...{ table, view, mayEdit }} onRefresh={onChanged} />;
  };
  return (
    <div class="split list-first">
      {isShown && (
        <TableList
          tables={tables}
          current={isImport ? undefined : table?.name}
          onChoose={(name) => turnTo({ table: name, part: isImport ? "rows" : view.part })}
        />
      )}
      <div class="table-view">
        <div class="bar">
          <h2 class="grow">{isImport ? "Import a file" : table?.name}</h2>
          {table && <div class="tabs">{tab("rows", "Rows")}{tab("structure", "Structure")}</div>}
          {(may("load") || may("execute")) && tab("import", "Import a file")}
        </div>
        {imported && (
          <p class="notice good" role="status">
            {imported.mayDrop ? "Read" : "Imported"} {counted(imported.rowCount, "row")} into{" "}
            {imported.table}
            {imported.mayDrop && `; ${MAY_KEEP_FEWER}`}.
          </p>
        )}
        {isShown && !isImport && content()}
        {/* It stays in the document, so that an import keeps its progress. */}
        <section class="card" aria-label="Import a file" hidden={!isImport}>
          {may("load") || may("execute")
            ? <FileImport {...props} onImported={onImported} />
            : <Needs permission="execute" />}
        </section>
      </div>
    </div>
  );
}

function Structure({ table }: { readonly table: SchemaEntry }): VNode {
  const { value, error } = useLoaded(async () => {
    const name = quoteText(table.name);
    const results = await Promise.all([
      `SELECT group_concat("from", ', '), "table" || coalesce('(' || group_concat("to", ', ') || ')', ''),
        on_update, on_delete FROM pragma_foreign_key_list(${name}) GROUP BY id`,
      `SELECT l.name, (SELECT group_concat(coalesce(name, '<expression>'), ', ')
        FROM pragma_index_info(l.name)), iif(l."unique", 'yes', '') FROM pragma_index_list(${name}) l`,
      `SELECT sql || ';' FROM sqlite_schema WHERE tbl_name = ${name} COLLATE NOCASE AND sql NOT NULL`,
    ].map((sql) => query(sql)));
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
      <ErrorText text={table.error ?? error} />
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
