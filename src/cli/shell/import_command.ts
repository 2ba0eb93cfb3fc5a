/**
 * `.import FILE TABLE`. The file is validated and converted to an SQL script before anything is
 * sent, and the script is one request, so an import takes effect completely or not at all.
 */
import process from "node:process";
import { sizeText } from "../../base/messages/size_text.ts";
import { PATTERNS } from "../../base/errors/error_reasons.ts";
import { BODY_BYTES_DEFAULT } from "../../base/limits.ts";
import {
  droppingRuleQuery,
  importNotes,
  type ImportStatement,
  importStatements,
  MAY_KEEP_FEWER,
} from "../../tools/import/import_script.ts";
import { ImportError, scanTableFile, type TableFile } from "../../tools/import/table_file.ts";
import { plural } from "../../base/messages/plural.ts";
import { textLiteral } from "../../state_machine/shared/schema/sql_literal.ts";
import { escapeControls } from "../../base/telemetry/log_text.ts";
import { ClientError, fileError, PermissionError } from "../../tools/client/client_error.ts";
import { elementsOf, memberOf, plainText } from "../../tools/client/exact_json.ts";
import { parseResponse, statusError } from "../../tools/client/responses.ts";
import { loadFile } from "../client/restored_file.ts";
import { expandHome } from "./command_arguments.ts";
import { ImportInput, SpoolFile } from "./import_files.ts";
import { parseImportArguments } from "./import_options.ts";
import type { ShellSession } from "./shell_session.ts";

interface Script {
  readonly file: TableFile;
  readonly text: SpoolFile;
  /** For each statement, its first line in `text` and its rows' lines in the file. */
  readonly origins: readonly Origin[];
  readonly statements: () => AsyncIterable<ImportStatement>;
}

interface Origin {
  readonly scriptLine: number;
  readonly lines: ImportStatement["lines"];
}

export async function importFile(session: ShellSession, argument: string): Promise<void> {
  const parsed = parseImportArguments(argument);
  if (typeof parsed === "string") return session.print(parsed);
  const { path, table, options } = parsed;
  const found = await session.columnsOf(table);
  const existingColumns = found.length === 0 ? undefined : found;
  const refersToItself = existingColumns && await hasKeyToItself(session, table);
  const mayDrop = (await session.query(droppingRuleQuery(table))).rows.length > 0;
  const target = { table, existingColumns, refersToItself, foreignKeys: session.foreignKeys };
  using interrupt = watchInterrupt(session);
  try {
    using input = await ImportInput.open(expandHome(path), interrupt.signal);
    const showProgress = (stage: string): void =>
      session.progress?.start(() =>
        `${stage} ${sizeText(input.readBytes)} of ${sizeText(input.sizeBytes)} (${path})`
      );
    showProgress("checking");
    const file = await scanTableFile(input, options);
    showProgress("converting");
    const statements = (): AsyncIterable<ImportStatement> => importStatements(file, target);
    using text = new SpoolFile();
    const origins = await writeScript(statements(), text);
    interrupt.signal.throwIfAborted();
    if (origins.length > 0) await runScript(session, { file, text, origins, statements });
    session.progress?.stop();
    const into = `${existingColumns === undefined ? "new table " : ""}${table}`;
    const rows = `${plural(file.rowCount, "row")} into ${into} (${file.description})`;
    session.print(mayDrop ? `read ${rows}; ${MAY_KEEP_FEWER}\n` : `imported ${rows}\n`);
    if (existingColumns === undefined) {
      // Shows a column that one stray value has made TEXT.
      const columns = file.columns.map(({ name, type }) => `${name} ${type}`.trimEnd());
      session.print(`columns: ${columns.join(", ")}\n`);
    }
    for (const note of importNotes(file, target)) session.print(`note: ${escapeControls(note)}\n`);
  } catch (error) {
    throw error instanceof ImportError ? new ClientError(error.message, { cause: error }) : error;
  } finally {
    session.progress?.stop();
  }
}

async function hasKeyToItself(session: ShellSession, table: string): Promise<boolean> {
  const name = textLiteral(table);
  const keys =
    `SELECT 1 FROM pragma_foreign_key_list(${name}) WHERE [table] = ${name} COLLATE NOCASE`;
  return (await session.query(keys)).rows.length > 0;
}

/** At a terminal, Ctrl-C is a key that cancels only a request. This extends it to the file passes. */
function watchInterrupt({ progress }: ShellSession): Disposable & { signal: AbortSignal } {
  const controller = new AbortController();
  const onKey = (text: string | undefined): void => {
    if (text === "\x03") controller.abort(new ClientError("Canceled; nothing was imported"));
  };
  const keys = progress === undefined ? undefined : process.stdin.on("keypress", onKey);
  return { signal: controller.signal, [Symbol.dispose]: () => void keys?.off("keypress", onKey) };
}

async function writeScript(
  statements: AsyncIterable<ImportStatement>,
  text: SpoolFile,
): Promise<Origin[]> {
  const encoder = new TextEncoder();
  const origins: Origin[] = [];
  let scriptLine = 1;
  for await (const { sql, lines } of statements) {
    origins.push({ scriptLine, lines });
    scriptLine += sql.split("\n").length - 1;
    text.append(encoder.encode(sql));
  }
  return origins;
}

async function runScript(session: ShellSession, script: Script): Promise<void> {
  const { file: { name }, text, origins } = script;
  const { sizeBytes } = text;
  try {
    const open = (): ReturnType<SpoolFile["reader"]> => text.reader();
    await loadFile(session.client, { name, kind: "text", sizeBytes, open }, session.progress);
  } catch (error) {
    if (error instanceof PermissionError) return await executeScript(session, script);
    if (!(error instanceof ClientError)) throw error;
    const [, cause, line] = PATTERNS.withLine.exec(error.message) ?? [];
    if (cause === undefined) throw fileError(name, error);
    throw sqlError(name, cause, origins.findLast((each) => each.scriptLine <= Number(line)));
  }
}

/** For a user without the permission `load`: one transaction, which must fit in a request body. */
async function executeScript(session: ShellSession, script: Script): Promise<void> {
  const { file: { name }, text, origins } = script;
  const tooLarge = new ClientError(
    `cannot import ${name}: its ${sizeText(text.sizeBytes)} of SQL exceed one request, ` +
      'which needs the permission "load"',
  );
  if (text.sizeBytes > BODY_BYTES_DEFAULT) throw tooLarge;
  const body = JSON.stringify(await Array.fromAsync(script.statements(), ({ sql }) => sql));
  session.progress?.start((seconds) => `loading, ${seconds.toFixed(0)} s (${name})`);
  const path = "db/execute?transaction";
  const response = await session.client.send({ method: "POST", path, body, unlimited: true });
  if (response.status === 413) throw tooLarge;
  if (response.status === 401) {
    throw new ClientError(`cannot import ${name}: it needs the permission "load" or "execute"`);
  }
  if (response.status !== 200) throw statusError(response);
  const parsed = parseResponse(response.text);
  const failure = memberOf(parsed, "error");
  if (failure !== undefined) throw new ClientError(`${name}: ${plainText(failure)}`);
  const results = elementsOf(memberOf(parsed, "results"));
  for (const [at, result] of results.entries()) {
    const error = memberOf(result, "error");
    if (error !== undefined) throw sqlError(name, plainText(error), origins[at]);
  }
  if (results.length !== origins.length) {
    throw new ClientError(`expected ${origins.length} results, got ${results.length}`);
  }
}

function sqlError(name: string, cause: string, origin: Origin | undefined): ClientError {
  const [first, last] = origin?.lines ?? [];
  const lines = first === last ? `line ${first}` : `lines ${first} to ${last}`;
  const where = first === undefined ? "" : ` (${lines})`;
  return new ClientError(`cannot import ${name}: ${cause}${where}; nothing was imported`);
}
