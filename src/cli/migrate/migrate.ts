/** `dust migrate DIR`: compares a folder of migrations with the database's records, and applies the rest. */
import { type Flag, switchFlag } from "../../config/flag.ts";
import { type ClientRun, runClientCommand } from "../client/client_command.ts";
import { ClientError } from "../client/client_error.ts";
import { print } from "../print.ts";
import { type Migration, readMigrations } from "./migration_files.ts";
import { applyMigration, assertUnchanged, readRecords, recordBaseline } from "./migration_run.ts";

const group = "Migrations";

const BASELINE_FLAG: Flag<string | undefined> = {
  ...switchFlag({
    group,
    description:
      "Record the files as applied, without running them; with --baseline=NAME, up to that one",
  }),
  defaultValue: undefined,
  parse: (text) => text,
};

const FLAGS = {
  "dry-run": switchFlag({ group, description: "Only list what is pending" }),
  "baseline": BASELINE_FLAG,
  "strict-quotes": switchFlag({
    group,
    on: true,
    description: "An unknown name in double quotes is an error, not a string",
  }),
} as const;

const HELP = `Applies the pending files of DIR in numeric order, each completely or not at all.

Exit status: 0 success, 1 failure, 2 usage error.`;

/** Runs the command. @returns the exit status. */
export function migrate(
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const command = {
    ...{ name: "migrate", takesFile: true, takesFolder: true, help: HELP, flags: FLAGS, run },
    needs: 'the "query" and "execute" permissions',
    interrupted: "interrupted; it is safe to run this again",
  };
  return runClientCommand(command, argv, environment);
}

async function run({ client, values, file }: ClientRun<typeof FLAGS>): Promise<number> {
  const migrations = readMigrations(file);
  const records = await readRecords(client);
  const { baseline = "false" } = values;
  const pending = pendingOf(migrations, records.checksums);
  const say = (line: string): number => print(Deno.stdout, `${line}\n`);
  if (pending.length === 0) return say("nothing to apply");
  if (baseline !== "false") {
    const adopted = baselineOf(pending, baseline, records);
    if (!values["dry-run"]) await recordBaseline(adopted, client);
    for (const { name } of adopted) {
      say(`${values["dry-run"] ? "would record" : "recorded"} ${name}`);
    }
    return 0;
  }
  const options = { client, hasStrictQuotes: values["strict-quotes"] };
  for (const each of pending) {
    say(values["dry-run"] ? `pending ${each.name}` : await applyMigration(each, options));
  }
  return 0;
}

/** @throws {ClientError} if an applied file has changed or was renamed. */
function pendingOf(
  migrations: readonly Migration[],
  checksums: ReadonlyMap<string, string>,
): readonly Migration[] {
  for (const each of migrations) assertUnchanged(each, checksums.get(each.name));
  const pending = migrations.filter(({ name }) => !checksums.has(name));
  const names = new Set(migrations.map(({ name }) => name));
  for (const [name, checksum] of checksums.entries().filter(([each]) => !names.has(each))) {
    const renamed = pending.find((each) => each.checksum === checksum);
    if (renamed) throw new ClientError(`${renamed.path} was applied as ${name}; restore that name`);
    print(Deno.stderr, `note: ${name} was applied, but is not in this folder\n`);
  }
  return pending;
}

/** A bare `--baseline` that stays in a deployment script must not skip later files. */
function baselineOf(
  pending: readonly Migration[],
  last: string,
  { checksums, isEmpty }: Awaited<ReturnType<typeof readRecords>>,
): readonly Migration[] {
  if (last === "true") {
    if (checksums.size === 0 && !isEmpty) return pending;
    const state = isEmpty ? "has no tables" : "already has migrations";
    throw new ClientError(
      `the database ${state}; to skip files all the same, pass --baseline=NAME`,
    );
  }
  const at = pending.findIndex(({ name }) => name === last || name.startsWith(`${last}.`));
  if (at < 0) throw new ClientError(`--baseline: no pending migration is named ${last}`);
  return pending.slice(0, at + 1);
}
