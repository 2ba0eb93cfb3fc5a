/** `dust restore`: loads a backup in any format that `dust backup` writes, or a past state. */
import type { FlagValues } from "../config/flag_parser.ts";
import { type ClientRun, runClientCommand } from "./client/client_command.ts";
import { ClientError } from "./client/client_error.ts";
import {
  decryptedFile,
  IDENTITY_FLAGS,
  inspectFile,
  loadFile,
  STANDARD_INPUT,
} from "./client/restored_file.ts";
import { RESTORE_FROM_FLAGS } from "./history/history_flags.ts";
import { print } from "./print.ts";

const FLAGS = { ...RESTORE_FROM_FLAGS, ...IDENTITY_FLAGS } as const;

const HELP =
  `Loads an SQLite file, which replaces the whole database, or SQL text, which adds to it. Either may be
of any size and compressed with gzip, and is loaded completely or not at all. With - for FILE it is
read from standard input.

With --from, rebuilds the database of a past moment from a history (see dust history). With --output
the result is saved as an SQLite file, and no node is needed. Otherwise it is built in TMPDIR and,
after a confirmation, replaces the database of the cluster, which must first store all its writes.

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
    flags: FLAGS,
    instead: {
      flag: "from",
      usage: "--from SOURCE [--at TIME | --before INDEX] [--output FILE] [options]",
      flags: Object.keys(RESTORE_FROM_FLAGS),
    },
    needs: 'the "load" permission',
    interrupted: ({ from, output }: FlagValues<typeof FLAGS>): string =>
      output !== ""
        ? "interrupted; no file was saved"
        : `interrupted; the database holds either all or none of the ${
          from === "" ? "file" : "restored state"
        }`,
    run,
  };
  return runClientCommand(command, argv, environment);
}

async function run(command: ClientRun<typeof FLAGS>): Promise<number> {
  const { client, values, file, progress } = command;
  if (file === "") {
    // Imported lazily: it loads the database engine.
    const { restoreFrom } = await import("./history/restore_from.ts");
    return await restoreFrom(command);
  }
  const isInput = file === "-";
  if (isInput && Deno.stdin.isTerminal()) {
    throw new ClientError("standard input is a terminal; redirect it, or name a file");
  }
  const restored = isInput ? STANDARD_INPUT : inspectFile(file);
  await loadFile(client, await decryptedFile(restored, values.identity, progress), progress);
  if (Deno.stderr.isTerminal()) print(Deno.stderr, `Restored ${restored.name}\n`);
  return 0;
}
