/** `dust restore FILE`: loads a backup in any format that `dust backup` writes. */
import { type ClientRun, runClientCommand } from "./client/client_command.ts";
import { ClientError } from "./client/client_error.ts";
import {
  decryptedFile,
  IDENTITY_FLAGS,
  inspectFile,
  loadFile,
  STANDARD_INPUT,
} from "./client/restored_file.ts";
import { print } from "./print.ts";

const HELP =
  `Loads an SQLite file, which replaces the whole database, or SQL text, which adds to it. Either may be
of any size and compressed with gzip, and is loaded completely or not at all. With - for FILE it is
read from standard input.

Exit status: 0 everything is loaded, 1 failure, 2 usage error.`;

/** Runs the command. @returns the exit status. */
export function restore(
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const command = {
    name: "restore",
    takesFile: true,
    help: HELP,
    flags: IDENTITY_FLAGS,
    needs: 'the "load" permission',
    interrupted: "interrupted; the database holds either all or none of the file",
    run,
  };
  return runClientCommand(command, argv, environment);
}

async function run(
  { client, values, file, progress }: ClientRun<typeof IDENTITY_FLAGS>,
): Promise<number> {
  const isInput = file === "-";
  if (isInput && Deno.stdin.isTerminal()) {
    throw new ClientError("standard input is a terminal; redirect it, or name a file");
  }
  const restored = isInput ? STANDARD_INPUT : inspectFile(file);
  await loadFile(client, await decryptedFile(restored, values.identity, progress), progress);
  if (Deno.stderr.isTerminal()) print(Deno.stderr, `Restored ${restored.name}\n`);
  return 0;
}
