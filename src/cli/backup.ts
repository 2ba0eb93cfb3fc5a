/** `dust backup FILE`: downloads a backup, verifies it, and only then saves it. */
import { sizeText } from "../base/size_text.ts";
import { switchFlag } from "../config/flag.ts";
import { checkBackup } from "./client/backup_check.ts";
import { type ClientRun, runClientCommand } from "./client/client_command.ts";
import { ClientError, fileError } from "./client/client_error.ts";
import { messageOf } from "./client/node_client.ts";
import { megabytes } from "./client/progress_line.ts";
import { fetchDownload, omittedWarning } from "./client/responses.ts";
import { saveFile, saveToOutput } from "./client/saved_file.ts";
import { print } from "./print.ts";

const FLAGS = {
  "sql": switchFlag({ group: "Format", description: "Write SQL text, whatever the name of FILE" }),
  "gzip": switchFlag({ group: "Format", description: "Compress, whatever the name of FILE" }),
} as const;

const HELP =
  `Saves a backup of the database as an SQLite file, or as SQL text if FILE ends in .sql or .sql.gz. It
is compressed if FILE ends in .gz. With - for FILE it goes to standard output. An existing file is
replaced only by a complete and verified backup.

Exit status: 0 the backup is on disk, 1 failure, 2 usage error.`;

/** Runs the command. @returns the exit status. */
export function backup(
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const command = {
    name: "backup",
    takesFile: true,
    help: HELP,
    flags: FLAGS,
    needs: 'the "backup" permission',
    interrupted: "interrupted",
    run,
  };
  return runClientCommand(command, argv, environment);
}

async function run({ client, values, file, progress }: ClientRun<typeof FLAGS>): Promise<number> {
  const format = {
    isSql: values.sql || /\.sql(\.gz)?$/i.test(file),
    isCompressed: values.gzip || /\.gz$/i.test(file),
  };
  const isOutput = file === "-";
  if (isOutput && Deno.stdout.isTerminal() && (format.isCompressed || !format.isSql)) {
    throw new ClientError("standard output is a terminal; redirect it, or name a file");
  }
  let receivedBytes = 0;
  async function* counted(content: ReadableStream<Uint8Array>): AsyncGenerator<Uint8Array> {
    try {
      for await (const chunk of content) {
        receivedBytes += chunk.length;
        yield chunk;
      }
    } catch (error) {
      const reason = `the download broke off after ${receivedBytes} bytes: ${messageOf(error)}`;
      throw new ClientError(reason, { cause: error });
    }
  }
  const verify = async (path: string): Promise<void> => {
    progress.show("verifying the backup");
    try {
      await checkBackup(path, format);
    } catch (error) {
      throw fileError("the backup failed verification and was not saved", error);
    } finally {
      progress.stop();
    }
  };
  const into = async (content: ReadableStream<Uint8Array>, headers: Headers): Promise<void> => {
    const length = headers.get("content-length");
    const total = length === null ? "" : ` of ${megabytes(Number(length))}`;
    progress.start(() => `received ${megabytes(receivedBytes)}${total}`);
    try {
      if (isOutput) await saveToOutput(counted(content), { verify });
      else await saveFile(file, counted(content), { verify });
    } catch (error) {
      if (error instanceof ClientError) throw error;
      throw fileError(isOutput ? "standard output" : file, error);
    }
  };
  progress.start((seconds) => `the node is preparing the backup, ${seconds.toFixed(0)} s`);
  // `delete` is an SQLite file in rollback mode, which can be read on read-only storage.
  const query = `fmt=${format.isSql ? "sql" : "delete"}${format.isCompressed ? "&compress" : ""}`;
  const response = await fetchDownload(client, {
    method: "GET",
    path: `db/backup?${query}`,
    unlimited: true,
    into,
  });
  // A response such as 204 has no body, so `into` is not called.
  if (receivedBytes === 0) throw new ClientError(`status ${response.status} without a backup`);
  print(Deno.stderr, omittedWarning(client, response));
  // Cron mails any output, so success is silent there.
  if (Deno.stderr.isTerminal() && !isOutput) {
    print(Deno.stderr, `Saved ${file} (${sizeText(receivedBytes)})\n`);
  }
  return 0;
}
