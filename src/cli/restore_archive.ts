/** `dust restore` of a tar file: loads all its databases, or one, with their settings. */
import {
  type DatabaseSettings,
  databasesText,
  DEFAULT_NAME,
} from "../base/names/named_database.ts";
import { suggestedCommand } from "../base/messages/suggested_command.ts";
import type { FlagTable } from "../config/flag_parser.ts";
import { type ArchivedDatabase, readArchive, unavailableIn } from "./client/archive_content.ts";
import type { ClientRun } from "./client/client_command.ts";
import { ClientError, fileError, PermissionError, withFile } from "../tools/client/client_error.ts";
import { listDatabases } from "../tools/client/namespaces.ts";
import {
  changesText,
  currentSettings,
  NEW_EPOCH,
  restoreDatabase,
  restoredSettings,
  type Settings,
} from "./client/restored_database.ts";
import { chunksOf, inspectFile, loadFile, type RestoredFile } from "./client/restored_file.ts";
import { ScratchFolder } from "./client/scratch_file.ts";
import { confirms } from "./history/history_access.ts";
import { print } from "./print.ts";

interface Run extends Omit<ClientRun<FlagTable>, "values"> {
  readonly values: { readonly all: boolean; readonly yes: boolean; readonly identity: string };
}

/** Nothing changes before all chosen files are verified. @returns the exit status. @throws {ClientError} */
export async function restoreArchive(run: Run, file: RestoredFile): Promise<number> {
  using folder = withFile("TMPDIR", () => new ScratchFolder());
  const chosen = await unpackChosen(run, file, folder.path);
  const saved = chosen.flatMap(({ path, ...rest }) =>
    path === undefined ? [] : [{ ...rest, path }]
  );
  const names = saved.map(({ name }) => name);
  const existing = await existingNames(run, names);
  const databases = saved.map((each) => existing ? each : { ...each, settings: undefined });
  await confirmReplacing(run, databases.filter(({ name }) => existing?.has(name) !== false));
  const failed: string[] = [];
  for (const database of databases) {
    try {
      const changes = await restoreOne(run, database);
      print(Deno.stderr, `Restored ${database.name}\n${changes}`);
    } catch (error) {
      if (!(error instanceof ClientError) || databases.length === 1) throw error;
      print(Deno.stderr, `Cannot restore ${database.name}: ${error.message}\n`);
      failed.push(database.name);
    }
  }
  if (names.some((name) => existing?.has(name) === false)) print(Deno.stderr, `${NEW_EPOCH}\n`);
  const others = [...existing?.difference(new Set(chosen.map(({ name }) => name))) ?? []];
  if (run.values.all && others.length > 0) {
    print(Deno.stderr, `Not in the backup, and left unchanged: ${databasesText(others)}\n`);
  }
  const unavailable = unavailableIn(chosen);
  const problems = [
    ...failed.length > 0 ? [`the restore of ${databasesText(failed)} failed`] : [],
    ...unavailable.length > 0
      ? [`${file.name} was saved without ${databasesText(unavailable)}; use an earlier backup`]
      : [],
  ];
  if (problems.length > 0) throw new ClientError(problems.join(", and "));
  return 0;
}

async function unpackChosen(
  { client: { target }, values: { all, identity }, file: path, progress }: Run,
  file: RestoredFile,
  folder: string,
): Promise<readonly ArchivedDatabase[]> {
  const only = target.database;
  if (!all && only === undefined) {
    const command = suggestedCommand("restore", target, { flags: { all: true, identity }, path });
    throw new ClientError(
      `${file.name} holds all databases of a cluster. Choose one with --db NAME, or run: ${command}`,
    );
  }
  progress.start((seconds) => `unpacking and checking, ${seconds.toFixed(0)} s (${file.name})`);
  const chosen = await readArchive(chunksOf(file.open()), { folder, only, keepsFiles: true }).catch(
    (error) => {
      throw fileError(file.name, error);
    },
  );
  progress.stop();
  if (chosen.length === 0) throw new ClientError(`${file.name} has no database ${only}`);
  return chosen;
}

/** @returns undefined if the user may not manage databases. The data of one can still be loaded. */
async function existingNames(
  { client, values }: Run,
  names: readonly string[],
): Promise<ReadonlySet<string> | undefined> {
  try {
    return new Set([DEFAULT_NAME, ...await listDatabases(client)]);
  } catch (error) {
    const hasNamed = names.some((name) => name !== DEFAULT_NAME);
    if (!(error instanceof PermissionError) || values.all && hasNamed) throw error;
    if (hasNamed) {
      print(
        Deno.stderr,
        'Warning: without the "databases" permission, the settings are not restored.\n',
      );
    }
    return undefined;
  }
}

async function confirmReplacing(
  { client, values }: Run,
  databases: readonly ArchivedDatabase[],
): Promise<void> {
  if (values.yes || databases.length === 0) return;
  let changes = "";
  for (const { name, settings } of databases) {
    if (settings === undefined) continue;
    changes += changesText(name, await planSettings(client.forDatabase(name), settings));
  }
  if (changes !== "") print(Deno.stderr, `The restore would also change settings.\n${changes}`);
  const subject = `${databasesText(databases.map(({ name }) => name))} of ${client.address}`;
  if (!Deno.stdin.isTerminal()) {
    throw new ClientError(`this would replace ${subject}; confirm with --yes`);
  }
  if (!await confirms(`Replace ${subject}?`)) {
    throw new ClientError("canceled; nothing was changed");
  }
}

/** @returns the text for its changed settings. They are read again, as the question may have waited long. */
async function restoreOne(
  run: Run,
  { name, settings, path }: ArchivedDatabase & { readonly path: string },
): Promise<string> {
  const [client, file, { progress }] = [run.client.forDatabase(name), {
    ...inspectFile(path),
    name,
  }, run];
  if (settings === undefined) {
    await loadFile(client, file, progress);
    return "";
  }
  const plan = await planSettings(client, settings);
  await restoreDatabase(client, file, { ...plan, progress });
  return changesText(name, plan);
}

async function planSettings(
  client: Run["client"],
  saved: DatabaseSettings,
): Promise<{ readonly wanted: Settings; readonly current: Settings | undefined }> {
  const current = await currentSettings(client);
  return { wanted: restoredSettings(saved, current), current };
}
