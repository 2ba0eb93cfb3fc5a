/** `dust backup FILE`: downloads a backup, verifies it, and only then saves it. */
import { existsSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { timestampedName } from "../services/backup/timestamped_name.ts";
import { databasesText, DEFAULT_NAME } from "../base/names/named_database.ts";
import { sizeText } from "../base/messages/size_text.ts";
import { switchFlag } from "../config/flag.ts";
import { readArchive, unavailableIn } from "./client/archive_content.ts";
import { checkBackup } from "./client/backup_check.ts";
import { type ClientCommand, type ClientRun, runClientCommand } from "./client/client_command.ts";
import { ClientError, fileError } from "../tools/client/client_error.ts";
import { conflictWithAll } from "../tools/client/namespaces.ts";
import { messageOf } from "../tools/client/node_client.ts";
import { fetchDownload, refusePartialBackup } from "../tools/client/responses.ts";
import { saveFile, saveToOutput } from "./client/saved_file.ts";
import { ScratchFolder } from "./client/scratch_file.ts";
import { print } from "./print.ts";

const FLAGS = {
  "all": switchFlag({
    group: "Format",
    description: "Save every database with its settings, as a tar file",
  }),
  "sql": switchFlag({ group: "Format", description: "Write SQL text, whatever the name of FILE" }),
  "gzip": switchFlag({ group: "Format", description: "Compress, whatever the name of FILE" }),
} as const;

const HELP =
  `Saves a backup of the database as an SQLite file, or as SQL text if FILE ends in .sql or .sql.gz. It
is compressed if FILE ends in .gz. With - for FILE it goes to standard output. An existing file is
replaced only by a complete and verified backup. A cluster with named databases needs --db or --all.

With --all, saves all databases as of one moment. If named ones are damaged, it saves the others,
names the damaged ones and fails. An existing FILE then stays, and the new name begins with the
time. While the default database is damaged, save each of the others with --db.

Exit status: 0 the backup is on disk, 1 failure, 2 usage error.`;

/** Runs the command. @returns the exit status. */
export function backup(
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const command: ClientCommand<typeof FLAGS> = {
    name: "backup",
    takesFile: true,
    help: HELP,
    flags: FLAGS,
    needs: ({ all }) => `the "backup" permission${all ? " for every database" : ""}`,
    conflict: ({ all, sql }, client) =>
      !all ? undefined : sql ? "--all and --sql cannot be combined" : conflictWithAll(client),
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
  if (values.all && format.isSql) {
    throw new ClientError("--all saves a tar file, not SQL; choose another name");
  }
  const isOutput = file === "-";
  if (isOutput && Deno.stdout.isTerminal() && (format.isCompressed || !format.isSql)) {
    throw new ClientError("standard output is a terminal; redirect it, or name a file");
  }
  let receivedBytes = 0;
  let savedAs = file;
  let unavailable: readonly string[] = [];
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
      if (values.all) unavailable = await checkArchive(path);
      else await checkBackup(path, format);
    } catch (error) {
      throw fileError("the backup failed verification and was not saved", error);
    } finally {
      progress.stop();
    }
  };
  const into = async (content: ReadableStream<Uint8Array>, headers: Headers): Promise<void> => {
    if (!values.all) await refusePartialBackup(client, { content, headers });
    const length = headers.get("content-length");
    const total = length === null ? "" : ` of ${sizeText(Number(length))}`;
    progress.start(() => `received ${sizeText(receivedBytes)}${total}`);
    try {
      if (isOutput) await saveToOutput(counted(content), { verify });
      else {
        const rename = (target: string): string =>
          unavailable.length === 0 ? target : savedAs = unusedName(target);
        await saveFile(file, counted(content), { verify, rename });
      }
    } catch (error) {
      if (error instanceof ClientError) throw error;
      throw fileError(isOutput ? "standard output" : file, error);
    }
  };
  progress.start((seconds) => `the node is preparing the backup, ${seconds.toFixed(0)} s`);
  const kind = values.all ? "tar&partial" : format.isSql ? "sql" : "binary";
  const query = `fmt=${kind}${format.isCompressed ? "&compress" : ""}`;
  // Without a name in the path, the user's home would select a database.
  const response = await fetchDownload(values.all ? client.forDatabase(DEFAULT_NAME) : client, {
    method: "GET",
    path: `db/backup?${query}`,
    unlimited: true,
    into,
  });
  // A response such as 204 has no body, so `into` is not called.
  if (receivedBytes === 0) throw new ClientError(`status ${response.status} without a backup`);
  if (unavailable.length > 0) {
    throw new ClientError(
      `the node has no good copy of ${databasesText(unavailable)}; the others are saved in ${
        isOutput ? "standard output" : savedAs
      }`,
    );
  }
  // Cron mails any output, so success is silent there.
  if (Deno.stderr.isTerminal() && !isOutput) {
    print(Deno.stderr, `Saved ${file} (${sizeText(receivedBytes)})\n`);
  }
  return 0;
}

/** @returns the databases that it lacks. */
async function checkArchive(path: string): Promise<readonly string[]> {
  using folder = new ScratchFolder(path);
  const chunks = Deno.openSync(path).readable.values();
  return unavailableIn(await readArchive(chunks, { folder: folder.path, keepsFiles: false }));
}

/** An existing file may hold the last good copy of a database that the new backup lacks. */
function unusedName(path: string): string {
  return existsSync(path)
    ? unusedName(join(dirname(path), timestampedName(basename(path), Date.now())))
    : path;
}
