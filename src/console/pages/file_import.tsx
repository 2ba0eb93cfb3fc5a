/** Imports CSV, TSV or JSON into a table, after a preview. It reads files as the shell does. */
import type { VNode } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { foldName } from "../../base/names/same_name.ts";
import { messageOf } from "../../base/errors/errors.ts";
import {
  droppingRuleQuery,
  importNotes,
  importScript,
  type ImportTarget,
} from "../../tools/import/import_script.ts";
import { ImportError, scanTableFile, type TableFile } from "../../tools/import/table_file.ts";
import { type Cell, cellText, type ImportOptions } from "../../tools/import/table_reader.ts";
import { readSchema, type SchemaEntry } from "../api/schema.ts";
import { query } from "../api/connection.ts";
import { Write } from "../api/write.ts";
import { Grid } from "../parts/grid.tsx";
import { counted, ErrorText } from "../parts/notices.tsx";
import { useJob } from "../parts/progress.tsx";
import { NULL, type Value } from "../sql/values.ts";
import { ImportOptionFields, withLabels } from "./import_options.tsx";
import type { PageProps } from "./page.ts";

export interface Imported {
  readonly table: string;
  readonly rowCount: number;
  /** Whether the table may have dropped some of them. */
  readonly mayDrop: boolean;
}

export function FileImport({ may, schema, onImported }: PageProps & {
  readonly onImported: (outcome: Imported) => void;
}): VNode {
  const [chosen, setChosen] = useState<File>();
  const [choiceCount, setChoiceCount] = useState(0);
  const [options, setOptions] = useState<ImportOptions>({});
  const [table, setTable] = useState("");
  const job = useJob();
  const write = useMemo(() => new Write(), [chosen]);
  const scanned = useScan(chosen, options);
  const file = typeof scanned === "object" ? scanned : undefined;
  const preview = useMemo(() =>
    file && {
      columns: file.columns.map(({ name, type }) => `${name} ${type}`),
      rows: file.sample.map((row) => row.map(valueOf)),
    }, [file]);
  const target = targetOf(table, schema.value ?? []);
  const notes = file === undefined ? [] : notesOf(file, target);
  const choose = (next: File | undefined): void => {
    setChosen(next);
    // The options of one file, such as lines to skip, would lose rows of the next.
    setOptions({});
    setChoiceCount(choiceCount + 1);
    if (next !== undefined) setTable(next.name.replace(/\.[^.]*$/, ""));
    // Clears the outcome of the previous import.
    job.start(() => Promise.resolve(""));
  };
  const start = (source: TableFile): void =>
    job.start(async (report) => {
      report("Reading the file");
      const parts: Blob[] = [];
      for await (const text of importScript(source, targetOf(table, await readSchema()))) {
        parts.push(new Blob([text]));
      }
      if (parts.every(({ size }) => size === 0)) return "The file has no rows.";
      const mayDrop = (await query(droppingRuleQuery(table))).rows.length > 0;
      // Only a load may be larger than one request.
      await write.post(may("load") ? "/db/load" : "/db/execute?transaction", {
        upload: new Blob(parts, { type: "text/plain" }),
        onProgress: (share) => share < 1 ? report("Uploading", share) : report("Importing"),
      });
      setChosen(undefined);
      onImported({ table, rowCount: source.rowCount, mayDrop });
      return "";
    });
  return (
    <>
      <p>CSV, TSV, JSON or JSON lines. All rows are imported, or none.</p>
      <input
        type="file"
        aria-label="File to import"
        disabled={job.isRunning}
        onChange={({ currentTarget }) => choose(currentTarget.files?.[0])}
      />
      {chosen && (
        <ImportOptionFields key={choiceCount} isDisabled={job.isRunning} onChange={setOptions} />
      )}
      {chosen && scanned === undefined && (
        <p class="bar" role="status">
          <progress /> Reading the file…
        </p>
      )}
      {typeof scanned === "string" && <ErrorText text={withLabels(scanned)} />}
      {file && preview && (
        <>
          <p>{counted(file.rowCount, "row")}: {file.description}. The first are:</p>
          <Grid data={preview} label="Preview" />
          {notes.length > 0 && (
            <ul aria-label="Notes">
              {notes.map((note) => <li key={note}>{withLabels(note)}</li>)}
            </ul>
          )}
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
            <small>{target.existingColumns ? "Adds to this table" : "Creates this table"}</small>
          </div>
        </>
      )}
      {job.view}
    </>
  );
}

/** Scans the file again whenever an option changes. @returns a string for an error. */
function useScan(file: File | undefined, options: ImportOptions): TableFile | string | undefined {
  const [done, setDone] = useState<
    { readonly file: File; readonly options: ImportOptions; readonly result: TableFile | string }
  >();
  useEffect(() => {
    if (file === undefined) return undefined;
    const stop = new AbortController();
    const { signal } = stop;
    const open = (): ReadableStream<Uint8Array> =>
      file.stream().pipeThrough(new TransformStream(), { signal });
    const finish = (result: TableFile | string): void => {
      if (!signal.aborted) setDone({ file, options, result });
    };
    scanTableFile({ name: file.name, open }, options).then(
      finish,
      (error) => finish(messageOf(error)),
    );
    return () => stop.abort();
  }, [file, options]);
  return done?.file === file && done?.options === options ? done.result : undefined;
}

function targetOf(table: string, schema: readonly SchemaEntry[]): ImportTarget {
  const found = schema.find(({ name }) => foldName(name) === foldName(table));
  const refersToItself = found?.foreignKeys.some(({ parent }) => parent === found.name);
  return { table, existingColumns: found?.columns, refersToItself };
}

/** A table that does not fit the file is only a note, because the user may still be typing. */
function notesOf(file: TableFile, target: ImportTarget): readonly string[] {
  try {
    return importNotes(file, target);
  } catch (error) {
    if (!(error instanceof ImportError)) throw error;
    return [error.message];
  }
}

function valueOf(cell: Cell): Value {
  if (cell === null) return NULL;
  return { type: typeof cell === "string" ? "text" : "integer", value: cellText(cell) };
}
