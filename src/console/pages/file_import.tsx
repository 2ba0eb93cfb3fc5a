/** Imports CSV, TSV or JSON lines into a table, after a preview. It reads files as the shell does. */
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { importScript } from "../../import/import_script.ts";
import { type Cell, scanTableFile, type TableFile } from "../../import/table_file.ts";
import { load } from "../api/http.ts";
import { readSchema } from "../api/schema.ts";
import { Grid } from "../parts/grid.tsx";
import { counted } from "../parts/notices.tsx";
import { useJob } from "../parts/progress.tsx";
import { NULL, type Value } from "../sql/values.ts";
import type { PageProps } from "./page.ts";

export function FileImport({ may, schema, onChanged }: PageProps): VNode {
  const [file, setFile] = useState<TableFile>();
  const [table, setTable] = useState("");
  const job = useJob();
  const isNamed = ({ name }: { readonly name: string }): boolean =>
    name.toLowerCase() === table.toLowerCase();
  const preview = useMemo(() =>
    file && {
      columns: file.columns.map(({ name, type }) => `${name} ${type}`),
      rows: file.sample.map((row) => row.map(valueOf)),
    }, [file]);
  const choose = (chosen: File | undefined): void => {
    setFile(undefined);
    if (chosen === undefined) return;
    setTable(chosen.name.replace(/\.[^.]*$/, ""));
    job.start(async (report) => {
      report("Reading the file");
      setFile(await scanTableFile({ name: chosen.name, open: () => chosen.stream() }));
      return "";
    });
  };
  const start = (source: TableFile): void =>
    job.start(async (report) => {
      report("Reading the file");
      const existingColumns = (await readSchema()).find(isNamed)?.columns.map(({ name }) => name);
      const parts: Blob[] = [];
      for await (const text of importScript(source, { table, existingColumns })) {
        parts.push(new Blob([text]));
      }
      if (parts.every(({ size }) => size === 0)) return "The file has no rows.";
      // Only a load may be larger than one request.
      await load(may("load") ? "/db/load" : "/db/execute?transaction", {
        upload: new Blob(parts, { type: "text/plain" }),
        onProgress: (share) => share < 1 ? report("Uploading", share) : report("Importing"),
      });
      setFile(undefined);
      onChanged();
      return `Imported ${counted(source.rowCount, "row")} into ${table}.`;
    });
  return (
    <>
      <p>CSV, TSV or JSON lines. All rows are imported, or none.</p>
      <input
        type="file"
        aria-label="File to import"
        disabled={job.isRunning}
        onChange={({ currentTarget }) => choose(currentTarget.files?.[0])}
      />
      {file && preview && (
        <>
          <p>{counted(file.rowCount, "row")}: {file.description}. The first are:</p>
          <Grid data={preview} label="Preview" />
          <div class="bar">
            <label class="bar">
              Table
              <input value={table} onInput={({ currentTarget }) => setTable(currentTarget.value)} />
            </label>
            <button
              type="button"
              class="primary"
              disabled={table === "" || job.isRunning}
              onClick={() => start(file)}
            >
              Import
            </button>
            <small>
              {schema.value?.some(isNamed) ? "Adds to this table" : "Creates this table"}
            </small>
          </div>
        </>
      )}
      {job.view}
    </>
  );
}

function valueOf(cell: Cell): Value {
  if (cell === null) return NULL;
  return { type: typeof cell === "string" ? "text" : "integer", value: String(cell) };
}
