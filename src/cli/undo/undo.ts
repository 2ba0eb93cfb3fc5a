/** `dust undo`: reverses one write of a history in the running cluster, and keeps the later writes. */
import { existsSync } from "node:fs";
import { BODY_BYTES_DEFAULT } from "../../base/limits.ts";
import { suggestedCommand } from "../../base/suggested_command.ts";
import { escapeControls } from "../../telemetry/log_text.ts";
import { type ClientRun, runClientCommand } from "../client/client_command.ts";
import { ClientError, fileError, withFile } from "../../client/client_error.ts";
import { megabytes } from "../client/progress_line.ts";
import { IDENTITY_FLAGS } from "../client/restored_file.ts";
import { saveFile } from "../client/saved_file.ts";
import { ScratchFolder } from "../client/scratch_file.ts";
import { confirms } from "../history/history_access.ts";
import { UNDO_FLAGS } from "../history/history_flags.ts";
import { print } from "../print.ts";
import { type PreparedUndo, prepareUndo } from "./preparation.ts";
import { counted, previewText, totalsOf } from "./preview.ts";
import { submitUndo } from "./submission.ts";

const FLAGS = { ...UNDO_FLAGS, ...IDENTITY_FLAGS } as const;

type Run = ClientRun<typeof FLAGS>;

const HELP =
  `Reverses the write that dust history lists as INDEX, and keeps all later writes. Shows what would
change, asks, and then sends one atomic write that first checks every value that it changes. It works
on three copies of the database in TMPDIR.

Exit status: 0 success or nothing to undo, 1 a conflict or failure, 2 usage error.`;

/** Runs the command. @returns the exit status. */
export function undo(
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const command = {
    name: "undo",
    takesFile: true,
    operand: "INDEX",
    help: HELP,
    flags: FLAGS,
    needs: 'the "load" permission',
    interrupted: "interrupted; the database holds either all or none of the undo",
    run,
  } as const;
  return runClientCommand(command, argv, environment);
}

async function run(command: Run): Promise<number> {
  const { from, output, yes, "dry-run": isDry, "skip-conflicts": maySkip } = command.values;
  const isApplied = !isDry && output === "";
  if (from === "") return print(Deno.stderr, "No history given: add --from SOURCE\n", 2);
  if (isDry && output !== "") {
    return print(Deno.stderr, "--dry-run and --output cannot be combined\n", 2);
  }
  if (existsSync(output)) throw new ClientError(`${output} exists; choose another --output`);
  if (isApplied && !yes && !Deno.stdin.isTerminal()) {
    throw new ClientError(
      "this would change the database; confirm with --yes, or look first with --dry-run",
    );
  }
  using folder = withFile("TMPDIR", () => new ScratchFolder());
  const prepared = await prepareUndo(command, { folder: folder.path, isApplied });
  const { changeCount, conflictCount, isDone } = totalsOf(prepared.plan);
  print(Deno.stdout, previewText(prepared));
  if (isDone) return 0;
  if (conflictCount > 0 && (!maySkip || changeCount === 0)) {
    const advice = changeCount === 0 ? "" : ". To undo the rest, add --skip-conflicts";
    if (maySkip && !isDry) await saveSkipped(prepared);
    throw new ClientError(`${counted(conflictCount, "conflict")}; nothing was changed${advice}`);
  }
  warnOfSize(prepared);
  if (isDry) return 0;
  if (isApplied && !yes && !await confirms(`Apply this to ${command.client.address}?`)) {
    throw new ClientError("canceled; nothing was changed");
  }
  if (conflictCount > 0) await saveSkipped(prepared);
  return await deliver(command, prepared);
}

function warnOfSize({ scriptPath }: PreparedUndo): void {
  const { size } = Deno.statSync(scriptPath);
  if (size <= BODY_BYTES_DEFAULT) return;
  print(
    Deno.stderr,
    `The undo has ${
      megabytes(size)
    }. Above a node's --http-max-body, other writes wait while the database is copied.\n`,
  );
}

async function deliver(
  { client, progress, values: { output } }: Run,
  prepared: PreparedUndo,
): Promise<number> {
  if (output === "") {
    const index = await submitUndo(client, prepared, progress);
    return print(Deno.stderr, `Undone, by write ${index}.\n`);
  }
  await save(prepared.scriptPath, output);
  const command = suggestedCommand("restore", prepared.target, { path: output });
  return print(Deno.stderr, `Saved. To apply it: ${command}\n`);
}

async function saveSkipped(
  { write: { index }, skippedPath, target, plan }: PreparedUndo,
): Promise<void> {
  let name = `undo-${index}-skipped.sql`;
  for (let number = 2; existsSync(name); number++) name = `undo-${index}-skipped-${number}.sql`;
  await save(skippedPath, name);
  const command = suggestedCommand("restore", target, { path: name });
  print(
    Deno.stderr,
    `Saved the skipped rows as ${name}\nAfter you edit them, apply them with: ${command}\n`,
  );
  if (plan.skippedTriggers.length === 0) return;
  const names = escapeControls(plan.skippedTriggers.join(", "));
  print(
    Deno.stderr,
    `Warning: that file may fire the triggers ${names}. The undo reverses what triggers wrote even for ` +
      "skipped rows, so a total that they keep would count such a row twice; correct it in the file.\n",
  );
}

async function save(source: string, target: string): Promise<void> {
  await saveFile(target, Deno.openSync(source).readable).catch((error) => {
    throw fileError(target, error);
  });
}
