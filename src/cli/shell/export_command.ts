/** `.export FILE TABLE|QUERY`: streams the rows from a Hrana cursor into a file. */
import { quoteName } from "../../base/names/quote_name.ts";
import { linesOf } from "../../base/formats/text_lines.ts";
import type { SqlValue } from "../../tools/import/sql_value.ts";
import { plural } from "../../base/messages/plural.ts";
import type { TableWriter } from "../../tools/import/table_reader.ts";
import { EXPORT_FORMATS, type ExportFormat, tableWriter } from "../../tools/import/table_writer.ts";
import { CanceledError, ClientError } from "../../tools/client/client_error.ts";
import { expandHome, firstArgument, singleArgument } from "./command_arguments.ts";
import { download } from "./download.ts";
import { withoutErrorPrefix } from "../../tools/hrana_client/hrana_client.ts";
import type { ShellSession } from "./shell_session.ts";
import { ShellStatement } from "./shell_statement.ts";

/** A line of a cursor's response. The first, which has no type, is of no interest. */
type Entry =
  | { readonly type: "step_begin"; readonly cols: readonly { readonly name: string }[] }
  | { readonly type: "row"; readonly row: readonly SqlValue[] }
  | { readonly type: "step_end" | undefined }
  | { readonly type: "step_error" | "error"; readonly error: { readonly message: string } };

const CHUNK_CHARACTERS = 64 * 1024;

export async function exportFile(session: ShellSession, argument: string): Promise<void> {
  const [path, source] = firstArgument(argument);
  if (source === "") throw new ClientError("usage: .export FILE TABLE, or .export FILE QUERY");
  const format = EXPORT_FORMATS.find((each) => path.toLowerCase().endsWith(`.${each}`));
  if (format === undefined) {
    const endings = EXPORT_FORMATS.map((each) => `.${each}`).join(", ");
    throw new ClientError(`cannot export to ${path}: its name must end with one of ${endings}`);
  }
  const sql = await queryOf(session, source);
  const body = JSON.stringify({ baton: null, batch: { steps: [{ stmt: { sql } }] } });
  const count = { rows: 0 };
  session.progress?.start(() => `exporting, ${plural(count.rows, "row")} (${path})`);
  try {
    await download(session, {
      request: { method: "POST", path: "v3/cursor?infinity&level=weak", body },
      file: expandHome(path),
      convert: (content) => fileChunks(linesOf(content), { format, count }),
    });
  } catch (error) {
    if (error instanceof CanceledError) throw new ClientError("Canceled; nothing was exported");
    if (!(error instanceof ClientError)) throw error;
    throw new ClientError(`${error.message}; nothing was exported`, { cause: error });
  } finally {
    session.progress?.stop();
  }
  session.print(`exported ${plural(count.rows, "row")} to ${path}\n`);
}

/** A table's name may look like a query, as `values` does, so the table is looked up first. */
async function queryOf(session: ShellSession, source: string): Promise<string> {
  const text = singleArgument(source.replace(/;$/, "").trimEnd());
  if ((await session.columnsOf(text)).length > 0) return `SELECT * FROM ${quoteName(text)}`;
  const statement = new ShellStatement();
  statement.add(text);
  if (statement.parts.length === 1 && !statement.mayWrite) return text;
  throw new ClientError(
    /\s/.test(text)
      ? `neither a table nor one SELECT statement: ${text}`
      : `no such table: ${text}`,
  );
}

/** @throws {ClientError} unless the query has run to its end. */
async function* fileChunks(
  lines: AsyncIterable<string>,
  { format, count }: { readonly format: ExportFormat; readonly count: { rows: number } },
): AsyncGenerator<Uint8Array> {
  const encoder = new TextEncoder();
  let writer: TableWriter | undefined;
  let text = "";
  let isComplete = false;
  for await (const line of lines) {
    const entry = parseEntry(line);
    if ("error" in entry) {
      throw new ClientError(withoutErrorPrefix(entry.error.message));
    }
    if (entry.type === "step_begin") {
      writer = tableWriter(format, entry.cols.map(({ name }) => name));
      text = writer.start;
    } else if (entry.type === "row" && writer !== undefined) {
      text += writer.row(entry.row, count.rows++);
    } else if (entry.type === "step_end") isComplete = true;
    if (text.length < CHUNK_CHARACTERS) continue;
    yield encoder.encode(text);
    text = "";
  }
  if (!isComplete || writer === undefined) {
    throw new ClientError("the response ended before the last row");
  }
  yield encoder.encode(text + writer.end);
}

function parseEntry(line: string): Entry {
  try {
    return JSON.parse(line);
  } catch (cause) {
    throw new ClientError(`response is not JSON: ${line.slice(0, 200)}`, { cause });
  }
}
