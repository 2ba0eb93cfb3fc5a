/** `dust undo`: reverses writes of a history in the running cluster, and keeps the later writes. */
import { existsSync } from "node:fs";
import { plural } from "../../base/messages/plural.ts";
import { sizeText } from "../../base/messages/size_text.ts";
import { BODY_BYTES_DEFAULT } from "../../base/limits.ts";
import { suggestedCommand } from "../../base/messages/suggested_command.ts";
import { ClientError, fileError, withFile } from "../../tools/client/client_error.ts";
import { escapeControls } from "../../base/telemetry/log_text.ts";
import type { UndoPlan } from "../../tools/undo/plan/undo_plan.ts";
import { applyUndo, totalsOf } from "../../tools/undo/undo_application.ts";
import {
  type UndoOptions,
  UndoRefusal,
  type UndoSession,
  withUndo,
} from "../../tools/undo/undo_session.ts";
import { type ClientRun, runClientCommand } from "../client/client_command.ts";
import { IDENTITY_FLAGS } from "../client/restored_file.ts";
import { saveFile } from "../client/saved_file.ts";
import { ScratchFolder } from "../client/scratch_file.ts";
import {
  confirms,
  filterOf,
  historyError,
  historyTarget,
  openSource,
  TOOLS,
  UNCHECKED,
} from "../history/history_access.ts";
import { UNDO_FLAGS } from "../history/history_flags.ts";
import { print } from "../print.ts";
import { conflictsText, previewText } from "./preview.ts";
import { submitUndo } from "./submission.ts";

const FLAGS = { ...UNDO_FLAGS, ...IDENTITY_FLAGS } as const;

type Run = ClientRun<typeof FLAGS>;

const HELP =
  `Reverses the writes that dust history lists as INDEX, or with the same --grep, --since and --until,
and keeps all others. Shows what would change, asks, and then sends one atomic write that first checks
every value that it changes. It works on two copies of the database in TMPDIR.

Exit status: 0 success or nothing to undo, 1 a conflict or failure, 2 usage error.`;

const KEEP_LATER =
  "To keep the later values, as of a timestamp, and undo the other columns, add --keep-later";

/** Runs the command. @returns the exit status. */
export function undo(
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const command = {
    name: "undo",
    takesFile: true,
    operand: "INDEX...",
    conflict: usageProblem,
    help: HELP,
    flags: FLAGS,
    needs: 'the "load" permission',
    interrupted: "interrupted; the database holds either all or none of the undo",
    run,
  } as const;
  return runClientCommand(command, argv, environment);
}

function usageProblem(
  { from, grep, since, until, output, "dry-run": isDry }: Run["values"],
  _client: unknown,
  indexes: readonly string[],
): string | undefined {
  if (indexes.length === 0 && grep + since === "") {
    return "No index given, and neither --grep nor --since";
  }
  if (indexes.length > 0 && grep + since + until !== "") {
    return "INDEX cannot be combined with --grep, --since or --until";
  }
  if (from === "") return "No history given: add --from SOURCE";
  return isDry && output !== "" ? "--dry-run and --output cannot be combined" : undefined;
}

async function run(command: Run): Promise<number> {
  const { client, values, progress, operands = [] } = command;
  const { output, yes } = values;
  const isApplied = !values["dry-run"] && output === "";
  if (existsSync(output)) throw new ClientError(`${output} exists; choose another --output`);
  if (isApplied && !yes && !Deno.stdin.isTerminal()) {
    throw new ClientError(
      "this would change the database; confirm with --yes, or look first with --dry-run",
    );
  }
  using folder = withFile("TMPDIR", () => new ScratchFolder());
  const options: UndoOptions = {
    client,
    isApplied,
    cluster: values.cluster,
    selection: operands.length > 0 ? operands.map(Number) : filterOf(values),
    choices: {
      tables: values.table,
      values: values.set,
      keepsLater: values["keep-later"],
      skipsLate: isApplied && values["skip-conflicts"],
    },
    replay: { ...TOOLS, folder: folder.path, extensionPaths: values["extensions-path"] },
    list: () => openSource(values.from, values.identity),
    onStep: (describe) => progress.start((seconds) => `${describe()}, ${seconds.toFixed(0)} s`),
  };
  return await withUndo(options, (session) => preview(command, session)).catch((error) => {
    throw explained(command, error);
  });
}

/** Where an undo is not possible, a restore is. */
function explained(command: Run, error: unknown): unknown {
  const target = historyTarget(command);
  if (error instanceof UndoRefusal) {
    const { first, last } = error.range;
    const flags = { before: String(first), output: "before.sqlite" };
    return new ClientError(
      `cannot undo ${first}${last > first ? ` to ${last}` : ""}: ${
        escapeControls(error.message)
      }. To save the database as it was before:\n` +
        `  ${suggestedCommand("restore", target, { flags })}\n` +
        "Without --output, that takes the cluster back, and discards all later writes.",
    );
  }
  if (error instanceof Error && !(error instanceof ClientError)) {
    error.message = error.message.replace(
      "--before",
      () => `${suggestedCommand("restore", target)} --before`,
    );
  }
  return historyError(target, error);
}

async function preview(command: Run, session: UndoSession): Promise<number> {
  const { output, "dry-run": isDry, "skip-conflicts": maySkip } = command.values;
  const plan = await session.plan();
  const { changeCount, conflictCount, isDone } = totalsOf(plan);
  command.progress.stop();
  for (const text of session.warnings) print(Deno.stderr, `Warning: ${text}.\n`);
  if (!session.isChecked) print(Deno.stderr, `${UNCHECKED}\n`);
  print(Deno.stdout, previewText(session, plan));
  if (isDone) return 0;
  if (conflictCount > 0 && (!maySkip || changeCount === 0)) {
    if (maySkip && !isDry) await saveSkipped(session, plan);
    throw new ClientError([
      `${plural(conflictCount, "conflict")}; nothing was changed`,
      ...plan.tables.some(({ mergeableCount }) => mergeableCount > 0) ? [KEEP_LATER] : [],
      ...changeCount > 0 ? ["To undo the rest, add --skip-conflicts"] : [],
    ].join(". "));
  }
  warnOfSize(plan);
  if (isDry) return 0;
  if (output === "") return await apply(command, session, plan);
  if (conflictCount > 0) await saveSkipped(session, plan);
  await save(plan.script.path, output);
  const restore = suggestedCommand("restore", session.target, { path: output });
  return print(Deno.stderr, `Saved. To apply it: ${restore}\n`);
}

function warnOfSize({ script }: UndoPlan): void {
  const { size } = Deno.statSync(script.path);
  if (size <= BODY_BYTES_DEFAULT) return;
  print(
    Deno.stderr,
    `The undo has ${
      sizeText(size)
    }. Above a node's --http-max-body, other writes wait while the database is copied.\n`,
  );
}

async function apply(
  { client, progress, values }: Run,
  session: UndoSession,
  shown: UndoPlan,
): Promise<number> {
  if (!values.yes && !await confirms(`Apply this to ${client.address}?`)) {
    throw new ClientError("canceled; nothing was changed");
  }
  // If the folder is read-only, that must show before anything changes.
  const saved = totalsOf(shown).conflictCount > 0 ? await saveSkipped(session, shown) : undefined;
  const { index, plan, failure } = await applyUndo(session, shown, {
    submit: (script) => submitUndo(client, script, progress),
    hasWaited: !values.yes,
  });
  progress.stop();
  const { conflictCount } = totalsOf(plan);
  print(Deno.stderr, `Undone, by write ${index}.\n`);
  if (plan !== shown && (conflictCount > 0 || saved !== undefined)) {
    print(Deno.stdout, conflictsText(plan));
    print(
      Deno.stderr,
      `Skipped ${plural(conflictCount, "row")} in all, with the writes since the preview.\n`,
    );
    await (saved === undefined ? saveSkipped(session, plan) : save(plan.skippedPath, saved));
  }
  if (failure !== undefined) {
    throw new ClientError(
      `the undo is applied, but the writes that came during it are not checked (${
        escapeControls(failure)
      }). ` +
        "To see which rows are left, run the command again with --dry-run",
    );
  }
  if (plan.overwritten.length === 0) return 0;
  throw new ClientError(
    "the undo is applied, but writes just before it conflict with these of its changes; check those rows:" +
      plan.overwritten.map(({ sql }) => `\n  ${escapeControls(sql)}`).join(""),
  );
}

/** @returns the name of the file. */
async function saveSkipped(
  { indexes: [index], target }: UndoSession,
  plan: UndoPlan,
): Promise<string> {
  let name = `undo-${index}-skipped.sql`;
  for (let number = 2; existsSync(name); number++) name = `undo-${index}-skipped-${number}.sql`;
  await save(plan.skippedPath, name);
  const command = suggestedCommand("restore", target, { path: name });
  print(
    Deno.stderr,
    `Saved the skipped rows as ${name}\nAfter you edit them, apply them with: ${command}\n`,
  );
  if (plan.skippedTriggers.length === 0) return name;
  const names = escapeControls(plan.skippedTriggers.join(", "));
  print(
    Deno.stderr,
    `Warning: that file may fire the triggers ${names}. The undo reverses what triggers wrote even for ` +
      "skipped rows, so a total that they keep would count such a row twice; correct it in the file.\n",
  );
  return name;
}

async function save(source: string, target: string): Promise<void> {
  await saveFile(target, Deno.openSync(source).readable).catch((error) => {
    throw fileError(target, error);
  });
}
