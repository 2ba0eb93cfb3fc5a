/**
 * The shell's dot commands, as one table from name to handler. Each is a thin client of the HTTP
 * API; a node that does not implement an operation reports that itself. Names are case-insensitive.
 * The commands do their own file I/O; the session does none.
 */
import { ClientError, PermissionError, withFile } from "../../tools/client/client_error.ts";
import {
  formatExactJson,
  isJsonObject,
  type Json,
  memberOf,
  plainText,
} from "../../tools/client/exact_json.ts";
import { fetchJson, fetchOk } from "../../tools/client/responses.ts";
import { inspectFile, loadFile, upload } from "../client/restored_file.ts";
import { expandHome, fileArgument, singleArgument, splitArguments } from "./command_arguments.ts";
import { download } from "./download.ts";
import { readFile } from "./read_command.ts";
import { RESULT_MODES } from "./result_text.ts";
import { SHELL_LEVELS, type ShellSession } from "./shell_session.ts";
import { showStats } from "./stats_command.ts";
import { formatTree } from "./tree_text.ts";
import { watch } from "./watch_command.ts";

/**
 * A command handler. `argument` is the trimmed text after the command name; "" for none.
 * If the usage is just FILE, it is the file's path, without quotes.
 */
type Run = (session: ShellSession, argument: string) => Promise<void> | void;

interface DotCommand {
  readonly usage: string;
  readonly help: string;
  readonly run: Run;
}

const COMMANDS: ReadonlyMap<string, DotCommand> = new Map<string, DotCommand>([
  ["backup", { usage: "FILE", help: "Write a copy of the database to FILE", run: backup }],
  ["blobarray", toggle("Show BLOBs as arrays in the schema commands", "blobArray")],
  ["boot", { usage: "FILE", help: "Boot the node from an SQLite file", run: boot }],
  ["cancel", { usage: "[INDEX]", help: "Abort the running long write", run: cancelWrite }],
  ["changes", toggle("Show the last insert ID after writes", "changes")],
  ["consistency", {
    usage: "[LEVEL]",
    help: `Show or set the read consistency level: ${SHELL_LEVELS.join(", ")}`,
    run: setLevel,
  }],
  ["demote", { usage: "NODEID", help: "Make a voter a read replica", run: setRole("demote") }],
  ["dump", {
    usage: "FILE [TABLE,...]",
    help: "Write the database as SQL text to FILE",
    run: dump,
  }],
  ["exit", { usage: "", help: "Exit the shell", run: () => undefined }],
  ["export", {
    usage: "FILE TABLE|QUERY",
    help: "Write rows to FILE as CSV, TSV, JSON or JSON lines, by its ending",
    run: async (session, argument) =>
      await (await import("./export_command.ts")).exportFile(session, argument),
  }],
  ["expvar", { usage: "[KEY]", help: "Show the node's variables", run: tree("debug/vars") }],
  ["extensions", { usage: "", help: "Show loaded SQLite extensions", run: extensions }],
  ["forcewrites", toggle("Send every statement to /db/execute", "forceWrites")],
  ["headers", toggle("Show column names in the modes box, column and csv", "headers")],
  ["help", { usage: "", help: "Show this list", run: (session) => session.print(helpText()) }],
  ["import", {
    usage: "FILE TABLE",
    help: "Import CSV, TSV or JSON into TABLE, or create it; see .import --help",
    run: async (session, argument) =>
      await (await import("./import_command.ts")).importFile(session, argument),
  }],
  ["indexes", {
    usage: "[PATTERN]",
    help: "Show the indexes, or those of the matching tables",
    run: schemaQuery((only) => `SELECT sql FROM sqlite_master WHERE type='index'${only}`),
  }],
  ["leader", { usage: "", help: "Show the leader", run: leader }],
  ["mode", {
    usage: "[MODE]",
    help: `Show or set the output format: ${RESULT_MODES.join(", ")}`,
    run: setMode,
  }],
  ["nodes", {
    usage: "[all]",
    help: "Show the cluster's nodes; with all, include read replicas",
    run: nodes,
  }],
  ["nullvalue", { usage: "TEXT", help: "Show NULL as TEXT, which may be ''", run: setNullValue }],
  ["once", { usage: "FILE", help: "Send the next result to FILE", run: setOnce }],
  ["output", {
    usage: "[FILE]",
    help: "Send results to FILE, or back to the terminal",
    run: setOutput,
  }],
  ["promote", { usage: "NODEID", help: "Make a read replica a voter", run: setRole("promote") }],
  ["quit", { usage: "", help: "Exit the shell", run: () => undefined }],
  ["read", { usage: "FILE", help: "Run the SQL and dot commands in FILE", run: readFile }],
  ["ready", { usage: "", help: "Show whether the node is ready", run: ready }],
  ["reap", { usage: "", help: "Remove obsolete snapshots", run: reap }],
  ["remove", { usage: "NODEID", help: "Remove a node from the cluster", run: remove }],
  ["restore", {
    usage: "FILE",
    help: "Load an SQLite file or SQL text into the database",
    run: restore,
  }],
  ["running", { usage: "", help: "Show the running long write", run: runningWrite }],
  ["schema", {
    usage: "[PATTERN]",
    help: "Show the schema, or that of the matching tables",
    run: schemaQuery((only) =>
      `SELECT sql FROM sqlite_master WHERE sql IS NOT NULL${only} ORDER BY rowid ASC`
    ),
  }],
  ["show", { usage: "", help: "Show the settings of this shell", run: show }],
  ["settime", {
    usage: "",
    help: "Reset the database time to the nodes' clocks, even backward",
    run: setTime,
  }],
  ["snapshot", {
    usage: "[TRAILING]",
    help: "Take a snapshot, keeping TRAILING log entries",
    run: snapshot,
  }],
  ["stats", {
    usage: "[COUNT|reset]",
    help: "Show the statements that have cost the node most",
    run: showStats,
  }],
  ["status", { usage: "[KEY]", help: "Show the node's status", run: tree("status") }],
  ["stepdown", { usage: "[NODEID]", help: "Transfer leadership to another node", run: stepDown }],
  ["sysdump", {
    usage: "FILE",
    help: "Write the diagnostics of all nodes to FILE",
    run: systemDump,
  }],
  ["tables", {
    usage: "[PATTERN]",
    help: "Show the tables and views; % or * in PATTERN matches any text",
    run: schemaQuery((only) =>
      `SELECT name FROM sqlite_master WHERE type IN ('table','view')${only} ORDER BY name ASC`
    ),
  }],
  ["timer", toggle("Show how long statements took", "timer")],
  ["watch", {
    usage: "SQL",
    help: "Show the result of a query whenever it changes, until Ctrl-C",
    run: watch,
  }],
  ["web", { usage: "", help: "Open the node's console in a browser", run: openConsole }],
]);

/**
 * Commands that wait for writes outside the shell's transaction, which its lock would block, and
 * `.export`, which would not see the transaction's changes.
 */
const OUTSIDE_TRANSACTION: ReadonlySet<string> = new Set(
  ["boot", "export", "import", "restore", "watch"],
);

/** Runs a line that starts with a dot. @returns false for `.exit` and `.quit`. */
export async function runDotCommand(session: ShellSession, line: string): Promise<boolean> {
  const [word = ""] = line.slice(1).split(/\s/, 1);
  const name = word.toLowerCase();
  if (name === "exit" || name === "quit") return false;
  const command = COMMANDS.get(name);
  if (command === undefined) throw new ClientError(`unknown command .${word}, see .help`);
  const argument = line.slice(1 + word.length).trim();
  if (argument === "" && command.usage !== "" && !command.usage.startsWith("[")) {
    throw new ClientError(`usage: .${name} ${command.usage}`);
  }
  if (OUTSIDE_TRANSACTION.has(name) && session.transactionState !== "none") {
    throw new ClientError(`.${name} cannot run inside a transaction; COMMIT or ROLLBACK first`);
  }
  const takesFile = /^\[?FILE\]?$/.test(command.usage);
  await command.run(session, takesFile ? fileArgument(argument) : argument);
  return true;
}

/** Command names with the leading dot, for tab completion. */
export function dotCommandNames(): readonly string[] {
  return [...COMMANDS.keys()].map((name) => `.${name}`);
}

/** The help text of each command, by its name and arguments. */
export function dotCommandUsages(): ReadonlyMap<string, string> {
  return new Map(
    Array.from(COMMANDS, ([name, { usage, help }]) => [`.${name} ${usage}`.trimEnd(), help]),
  );
}

function helpText(): string {
  return Array.from(dotCommandUsages(), ([usage, help]) => `${usage.padEnd(26)} ${help}\n`).join(
    "",
  );
}

type Switch = "blobArray" | "changes" | "forceWrites" | "headers" | "timer";

function toggle(help: string, setting: Switch): DotCommand {
  const run: Run = (session, argument) => {
    const { settings } = session;
    const word = argument.toLowerCase();
    if (word !== "" && word !== "on" && word !== "off") throw new ClientError("expected on or off");
    settings[setting] = word === "" ? !settings[setting] : word === "on";
    if (word === "") session.print(`${settings[setting] ? "on" : "off"}\n`);
  };
  return { usage: "[on|off]", help, run };
}

function setLevel(session: ShellSession, argument: string): void {
  const { settings } = session;
  if (argument === "") return session.print(`${settings.level}\n`);
  const level = SHELL_LEVELS.find((each) => each === argument.toLowerCase());
  if (level === undefined) throw new ClientError(`level must be one of ${SHELL_LEVELS.join(", ")}`);
  settings.level = level;
}

function setMode(session: ShellSession, argument: string): void {
  const { settings } = session;
  if (argument === "") return session.print(`${settings.mode}\n`);
  const mode = RESULT_MODES.find((each) => each === argument.toLowerCase());
  if (mode === undefined) throw new ClientError(`mode must be one of ${RESULT_MODES.join(", ")}`);
  settings.mode = mode;
}

function setOutput({ settings }: ShellSession, argument: string): void {
  if (argument === "" || argument === "stdout") {
    settings.outputFile = undefined;
    return;
  }
  writePrivate(argument, "");
  settings.outputFile = argument;
}

/** As with a redirection, an existing file or device keeps its mode. A `mode` in a write would change it. */
function writePrivate(file: string, text: string): void {
  withFile(file, () => {
    Deno.openSync(file, { write: true, create: true, mode: 0o600 }).close();
    Deno.writeTextFileSync(file, text);
  });
}

function setOnce({ settings }: ShellSession, file: string): void {
  writePrivate(file, "");
  settings.onceFile = file;
}

function setNullValue({ settings }: ShellSession, argument: string): void {
  settings.nullValue = singleArgument(argument);
}

function show(session: ShellSession): void {
  const onOff = (on: boolean): string => on ? "on" : "off";
  const { settings } = session;
  session.print(
    `    node: ${session.client.address}\n` +
      `    mode: ${settings.mode}\n` +
      `   level: ${settings.level}\n` +
      `   timer: ${onOff(settings.timer)}\n` +
      ` changes: ${onOff(settings.changes)}\n` +
      `  writes: ${settings.forceWrites ? "forced" : "detected"}\n` +
      `  output: ${settings.outputFile ?? "stdout"}\n`,
  );
}

/** @param sql gets the condition for the pattern. A table's indexes and triggers match with it. */
function schemaQuery(sql: (only: string) => string): Run {
  return async (session, argument) => {
    const name = singleArgument(argument.replace(/;$/, "").trimEnd());
    const like = name.replaceAll("'", "''").replace(/[_\\]/g, "\\$&").replaceAll("*", "%");
    const pattern = `'${like}' ESCAPE '\\'`;
    const only = name === "" ? "" : ` AND (name LIKE ${pattern} OR tbl_name LIKE ${pattern})`;
    session.printTable(await session.query(sql(only)));
  };
}

function tree(path: string): Run {
  return async (session, key) => {
    const query = key === "" ? "" : `?key=${encodeURIComponent(key)}`;
    session.printResult(
      formatTree(await fetchJson(session.client, { method: "GET", path: path + query })),
    );
  };
}

async function nodes(session: ShellSession, argument: string): Promise<void> {
  const path = argument.toLowerCase() === "all" ? "nodes?nonvoters" : "nodes";
  session.printResult(formatTree(await fetchJson(session.client, { method: "GET", path })));
}

async function leader(session: ShellSession): Promise<void> {
  const all = await fetchJson(session.client, { method: "GET", path: "nodes" });
  const entries = isJsonObject(all) ? Object.entries(all) : [];
  const found = entries.find(([, node]) => memberOf(node, "leader") === true);
  if (found === undefined) throw new ClientError("no leader found");
  session.printResult(formatTree({ [found[0]]: found[1] }));
}

async function extensions(session: ShellSession): Promise<void> {
  const status = await fetchJson(session.client, { method: "GET", path: "status?key=extensions" });
  const names = memberOf(status, "names");
  if (Array.isArray(names)) {
    for (const name of names) {
      session.printResult(`${plainText(name)}\n`);
    }
  }
}

async function ready(session: ShellSession): Promise<void> {
  const { status } = await session.client.send({ method: "GET", path: "readyz" });
  session.print(status === 200 ? "ready\n" : "not ready\n");
}

async function reap(session: ShellSession): Promise<void> {
  const response = await fetchJson(session.client, { method: "POST", path: "reap" });
  const snapshots = plainText(memberOf(response, "snapshots_reaped")) || "0";
  const wals = plainText(memberOf(response, "wals_checkpointed")) || "0";
  session.print(`snapshots reaped: ${snapshots}, WALs checkpointed: ${wals}\n`);
}

async function remove(session: ShellSession, id: string): Promise<void> {
  await fetchOk(session.client, { method: "DELETE", path: "remove", body: JSON.stringify({ id }) });
}

function setRole(path: "promote" | "demote"): Run {
  return async (session, id) => {
    await fetchOk(session.client, { method: "POST", path, body: JSON.stringify({ id }) });
  };
}

async function snapshot(session: ShellSession, trailing: string): Promise<void> {
  if (!/^\d*$/.test(trailing)) throw new ClientError("TRAILING must be a number");
  await fetchOk(session.client, {
    method: "POST",
    path: `snapshot?trailing_logs=${trailing || 0}`,
  });
}

async function setTime(session: ShellSession): Promise<void> {
  await fetchOk(session.client, { method: "POST", path: "time" });
}

async function runningWrite(session: ShellSession): Promise<void> {
  const write = await fetchJson(session.client, { method: "GET", path: "running-write" });
  session.printResult(write === null ? "no long write is running\n" : formatTree(write));
}

async function cancelWrite(session: ShellSession, index: string): Promise<void> {
  const path = `running-write${index === "" ? "" : `?index=${encodeURIComponent(index)}`}`;
  session.printResult(formatTree(await fetchJson(session.client, { method: "DELETE", path })));
}

async function stepDown(session: ShellSession, id: string): Promise<void> {
  const body = id === "" ? {} : { body: JSON.stringify({ id }) };
  await fetchOk(session.client, { method: "POST", path: "leader?wait=true", ...body });
}

function openConsole(session: ShellSession): void {
  const url = `${session.client.baseUrl}console/`;
  session.print(`${url}\n`);
  const program = Deno.build.os === "darwin" ? "open" : "xdg-open";
  const options: Deno.CommandOptions = {
    args: [url],
    stdin: "null",
    stdout: "null",
    stderr: "null",
  };
  try {
    // It may run for as long as the browser does.
    new Deno.Command(program, options).spawn().unref();
  } catch (cause) {
    if (!(cause instanceof Deno.errors.NotFound)) throw cause;
    throw new ClientError(`cannot start a browser: ${program} is not installed`, { cause });
  }
}

async function backup(session: ShellSession, file: string): Promise<void> {
  await download(session, { request: { method: "GET", path: "db/backup" }, file, isWhole: true });
  session.print("backup file written successfully\n");
}

async function dump(session: ShellSession, argument: string): Promise<void> {
  const [name = "", ...words] = splitArguments(argument);
  const file = expandHome(name);
  const tables = words.join(" ");
  // In the sqlite3 shell, the argument of `.dump` is a table.
  const mayBeTable = tables === "" && !/[./]/.test(name);
  const known = tables !== "" || mayBeTable ? await tableNames(session) : undefined;
  if (known !== undefined) requireTables(tables.split(","), known);
  const only = tables === "" ? "" : `&tables=${encodeURIComponent(tables)}`;
  const request = { method: "GET", path: `db/backup?fmt=sql${only}` } as const;
  await download(session, { request, file, isWhole: tables === "" });
  session.print("SQL text file written successfully\n");
  session.print(`wrote ${tables === "" ? "the whole database" : tables} to the file ${name}\n`);
  if (mayBeTable && known?.some((each) => each.toLowerCase() === name.toLowerCase())) {
    session.print(`${name} is also a table; to dump only that table, use .dump FILE ${name}\n`);
  }
}

/**
 * Rejects unknown tables, which the node would silently skip. Otherwise a file name that contains a
 * space would be split into a file and a table name, and produce an empty dump.
 */
function requireTables(names: readonly string[], known: readonly string[]): void {
  const missing = names.map((name) => name.trim()).find((name) =>
    name !== "" && !known.includes(name)
  );
  if (missing !== undefined) throw new ClientError(`no such table: ${missing}`);
}

/** undefined for a user who has the backup permission but lacks the query permission. */
async function tableNames(session: ShellSession): Promise<string[] | undefined> {
  try {
    const { rows } = await session.query("SELECT name FROM sqlite_master WHERE type='table'");
    return rows.map(([name]) => plainText(name));
  } catch (error) {
    if (error instanceof PermissionError) return undefined;
    throw error;
  }
}

async function boot(session: ShellSession, path: string): Promise<void> {
  const file = inspectFile(path);
  if (file.kind === "text") throw new ClientError(`${path} is not an SQLite file`);
  await requireOpen(session);
  await upload(session.client, file, { path: "boot", progress: session.progress });
  session.print("Node booted successfully.\n");
}

async function restore(session: ShellSession, path: string): Promise<void> {
  const file = inspectFile(path);
  await requireOpen(session);
  const result = await loadFile(session.client, file, session.progress);
  if (file.kind === "text" || result !== undefined) reportLoad(session, result ?? null);
  session.print("Database restored successfully.\n");
}

function reportLoad(session: ShellSession, result: Json): void {
  session.print(`last inserted ID: ${plainText(memberOf(result, "last_insert_id")) || "0"}\n`);
  session.print(`rows affected: ${plainText(memberOf(result, "rows_affected")) || "0"}\n`);
}

async function requireOpen(session: ShellSession): Promise<void> {
  try {
    const status = await fetchJson(session.client, { method: "GET", path: "status" });
    const store = memberOf(status, "store");
    if (store === undefined) throw new ClientError("the node's store is not open yet");
  } catch (error) {
    // A user with the load permission may lack the status permission.
    if (!(error instanceof PermissionError)) throw error;
  }
}

async function systemDump(session: ShellSession, file: string): Promise<void> {
  const all = await fetchJson(session.client, { method: "GET", path: "nodes" });
  let text = "";
  for (const [id, node] of isJsonObject(all) ? Object.entries(all) : []) {
    const origin = plainText(memberOf(node, "api_addr"));
    text += `${"=".repeat(20)} node ${id} ${origin}\n${formatExactJson(node)}\n`;
    if (origin === "") continue;
    for (const path of ["status?pretty", "nodes?pretty", "readyz", "debug/vars"]) {
      const response = await session.client.send({ method: "GET", path, origin });
      text += `${"-".repeat(20)} /${path} (${response.status})\n${response.text}\n`;
    }
  }
  writePrivate(file, text);
}
