/**
 * `dust check DATA_DIR`: verifies the data directory of a stopped node without modifying it. The
 * report goes to stdout, progress to stderr.
 *
 * Exit status: 0 no damage, 1 damage found, and from sysexits.h: 64 usage error, 66 no data
 * directory, 74 I/O error, 75 the node is running or has an unfinished recovery, 77 the files
 * belong to another user.
 */
import { FatalError } from "../base/errors/errors.ts";
import { switchFlag, textFlag } from "../config/flag.ts";
import { formatFlags } from "../config/flag_help.ts";
import { parseFlags } from "../config/flag_parser.ts";
import { prepareLibrary } from "../sqlite/loader.ts";
import { inspect, InspectionError } from "../data_directory/recovery/inspection.ts";
import { type InspectionReport, reportText } from "../data_directory/recovery/inspection_report.ts";
import { print } from "./print.ts";

const CHECK = "Check";

/** Flags shared by the commands that inspect data directories. */
export const INSPECTION_FLAGS = {
  "json": switchFlag({ group: CHECK, description: "Print one line of JSON per directory" }),
  "ram-dir": textFlag({
    group: CHECK,
    placeholder: "DIR",
    initial: "/dev/shm",
    description: "Directory in which the node kept its in-memory database",
  }),
  "sqlite-lib": textFlag({
    group: CHECK,
    placeholder: "FILE",
    description: "Path of an alternative libsqlite3",
    defaultText: "the pinned build",
  }),
} as const;

const EXIT_USAGE = 64;
const EXIT_FORBIDDEN = 77;

/** The interval between progress lines, and the delay before the first one. */
const PROGRESS_MS = 2_000;

const USAGE = "Usage: dust check [flags] DATA_DIR";

/** Runs the command. @returns the exit status. */
export async function check(argv: readonly string[]): Promise<number> {
  const parsed = parseFlags(INSPECTION_FLAGS, { argv });
  if (parsed.kind === "help") return print(Deno.stdout, help(), 0);
  if (parsed.kind === "wrong") return usageError(parsed.message, USAGE);
  const [directory, excess] = parsed.operands;
  if (directory === undefined) return usageError("No data directory given", USAGE);
  if (excess !== undefined) return usageError(`Unexpected argument: ${excess}`, USAGE);
  return await runReportingErrors(async () => {
    const report = await inspectDirectory(directory, parsed.values);
    const text = parsed.values.json ? `${JSON.stringify(report)}\n` : reportText(report);
    const isDamaged = report.parts.some(({ status }) => status === "damaged");
    return print(Deno.stdout, text, isDamaged ? 1 : 0);
  });
}

/** Inspects one directory, printing progress. @throws {InspectionError} @throws {FatalError} */
export async function inspectDirectory(
  directory: string,
  values: { readonly "ram-dir": string; readonly "sqlite-lib": string },
): Promise<InspectionReport> {
  const { signal } = new AbortController();
  const sqlite = await prepareLibrary({ path: values["sqlite-lib"], signal });
  if (sqlite === undefined) throw new FatalError(1, "Cannot check: stopped");
  let shownMs = performance.now();
  const onLongStep = (text: string): void => {
    shownMs = performance.now();
    print(Deno.stderr, `${directory}: ${text}\n`, 0);
  };
  const onProgress = (text: string): void => {
    if (performance.now() - shownMs >= PROGRESS_MS) onLongStep(text);
  };
  const ramDirectory = values["ram-dir"];
  return await inspect({
    directory,
    library: sqlite.library,
    ramDirectory,
    onProgress,
    onLongStep,
  });
}

/** Runs a command and prints an expected failure as one line. @returns the exit status. */
export async function runReportingErrors(command: () => Promise<number>): Promise<number> {
  try {
    return await command();
  } catch (error) {
    if (isForbidden(error)) {
      const text = `fatal: Cannot read: ${error.message}; run as the node's user\n`;
      return print(Deno.stderr, text, EXIT_FORBIDDEN);
    }
    if (!(error instanceof InspectionError || error instanceof FatalError)) throw error;
    return print(Deno.stderr, `fatal: ${error.message}\n`, error.exitStatus);
  }
}

function isForbidden(error: unknown): error is Error {
  const code = error instanceof Error && "code" in error ? error.code : undefined;
  return error instanceof Deno.errors.PermissionDenied || code === "EACCES" || code === "EPERM";
}

/** Prints a usage error. @returns the exit status. */
export function usageError(message: string, usage: string): number {
  return print(Deno.stderr, `${message}\n${usage}\n`, EXIT_USAGE);
}

function help(): string {
  return `${USAGE}

Verifies the data directory of a stopped node without modifying it: every frame of the Raft log, the
database that the log refers to (pages, schema, records), whether the two belong together, and any
leftover files. If the database's -wal file contains frames, a copy made in TMPDIR is checked.

Every page is compared with its checksum. A database from before 0.7.0 has none until its next
VACUUM, and a changed byte inside a value is then found only in the snapshot of an in-memory database.

Exit status: 0 no damage, 1 damage found, 64 usage error, 66 no data, 74 I/O error, 75 the node is
running or has an unfinished recovery, 77 the files belong to another user.

${formatFlags(INSPECTION_FLAGS)}`;
}
