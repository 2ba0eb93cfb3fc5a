/** `dust restore FILE`: loads a backup in any format that `dust backup` writes. */
import { FILE_HEAD_BYTES, isCompressed } from "../command/parsing/file_head.ts";
import { type ClientRun, runClientCommand } from "./client/client_command.ts";
import { ClientError, fileError, withFile } from "./client/client_error.ts";
import { inspectFile, loadInParts, loadWhole } from "./client/restored_file.ts";
import { gunzip, readHead, ScratchFile, writeStream } from "./client/scratch_file.ts";
import { print } from "./print.ts";

const HELP =
  `Loads an SQLite file, which replaces the whole database, or SQL text, which adds to it. Either may be
compressed with gzip. With - for FILE it is read from standard input. Compressed or piped input is
first unpacked into TMPDIR. An SQLite file that does not fit into one request is verified and then
sent in parts; the database is incomplete until the last part is loaded.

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
    flags: {},
    needs: 'the "load" permission',
    interrupted: "interrupted; the database may hold all, part or none of the file",
    run,
  };
  return runClientCommand(command, argv, environment);
}

async function run({ client, file, progress }: ClientRun<Record<never, never>>): Promise<number> {
  const isInput = file === "-";
  if (isInput && Deno.stdin.isTerminal()) {
    throw new ClientError("standard input is a terminal; redirect it, or name a file");
  }
  const name = isInput ? "standard input" : file;
  using copies = new DisposableStack();
  const copyOf = async (open: () => ReadableStream<Uint8Array>): Promise<string> => {
    progress.start((seconds) => `reading ${name}, ${seconds.toFixed(0)} s`);
    try {
      const { path } = copies.use(new ScratchFile());
      await writeStream(path, open());
      return path;
    } catch (error) {
      throw fileError(`cannot unpack ${name} into a temporary file`, error);
    }
  };
  // Nothing is sent until all input has arrived and, if it is compressed, has passed its checksum.
  const isPipe = isInput || withFile(name, () => isStream(Deno.statSync(file)));
  const whole = isPipe
    ? await copyOf(() => (isInput ? Deno.stdin : Deno.openSync(file)).readable)
    : file;
  const isPacked = isCompressed(withFile(name, () => readHead(whole, FILE_HEAD_BYTES)));
  const restored = inspectFile(isPacked ? await copyOf(() => gunzip(whole)) : whole, name);
  if (restored.needsParts) {
    progress.show(`verifying ${name}`);
    await loadInParts(client, restored, (loaded) => progress.show(`loading part ${loaded + 1}`));
  } else {
    progress.start((seconds) => `loading ${name}, ${seconds.toFixed(0)} s`);
    await loadWhole(client, restored);
  }
  progress.stop();
  if (Deno.stderr.isTerminal()) print(Deno.stderr, `Restored ${name}\n`);
  return 0;
}

function isStream({ isFile, isDirectory }: Deno.FileInfo): boolean {
  return !isFile && !isDirectory;
}
