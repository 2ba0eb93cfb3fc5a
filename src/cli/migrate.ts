/** `dust migrate DIR`: compares a folder of migrations with the database's records, and applies the rest. */
import { DEFAULT_NAME } from "../base/names/named_database.ts";
import { ClientError } from "../tools/client/client_error.ts";
import {
  checkSelection,
  isMatch,
  listDatabases,
  listEpochs,
  matchFlag,
} from "../tools/client/namespaces.ts";
import { choiceFlag, type Flag, switchFlag, textFlag } from "../config/flag.ts";
import { BaselineError } from "../tools/migrate/baseline_advice.ts";
import { readDatabaseState } from "../tools/migrate/database_state.ts";
import { LAYOUTS } from "../tools/migrate/layouts/layouts.ts";
import { MigrationFolder } from "../tools/migrate/migration_folder.ts";
import { planMigrations } from "../tools/migrate/migration_plan.ts";
import { writeRecords } from "../tools/migrate/migration_records.ts";
import { applyMigration } from "../tools/migrate/migration_run.ts";
import { type ClientRun, runClientCommand } from "./client/client_command.ts";
import { print } from "./print.ts";

const group = "Migrations";

const BASELINE_FLAG: Flag<string | undefined> = {
  ...switchFlag({
    group,
    description:
      "Record the files as applied, without running them; with --baseline=NAME, up to that one",
  }),
  repeat: "is refused",
  defaultValue: undefined,
  parse: (text) => text,
};

const LAYOUT_NAMES = LAYOUTS.map(({ name }) => name);

const LAYOUT_FLAG: Flag<string> = {
  ...choiceFlag({
    group,
    description: `The tool whose rules apply: ${LAYOUT_NAMES.join(", ")}`,
    choices: ["auto", ...LAYOUT_NAMES],
    initial: "auto",
  }),
  repeat: "is refused",
  placeholder: "NAME",
};

const FOREIGN_KEYS_FLAG: Flag<boolean | undefined> = {
  ...switchFlag({
    group,
    description: "Begin each file with foreign keys on; if false, off and without a check",
    defaultText: "as in the tool",
  }),
  defaultValue: undefined,
};

const FLAGS = {
  "dry-run": switchFlag({ group, description: "Only list what is pending" }),
  "all": switchFlag({ group, description: "Migrate every database but the default one, in turn" }),
  "match": matchFlag(group),
  "layout": LAYOUT_FLAG,
  "to": textFlag({
    group,
    repeat: "is refused",
    description: "Apply no file after this one",
    placeholder: "NAME",
  }),
  "baseline": BASELINE_FLAG,
  "adopt": switchFlag({
    group,
    on: true,
    description: "Skip the files that another tool has recorded",
  }),
  "out-of-order": switchFlag({
    group,
    description: "Also apply files that are older than an applied one",
  }),
  "foreign-keys": FOREIGN_KEYS_FLAG,
  "strict-quotes": switchFlag({
    group,
    on: true,
    description: "An unknown name in double quotes is an error, not a string",
  }),
} as const;

type Target = Pick<ClientRun<typeof FLAGS>, "client" | "values">;

const HELP =
  `Applies the pending files of DIR by the rules of their tool, each completely or not at all.

Exit status: 0 success, 1 failure, 2 usage error.`;

/** Runs the command. @returns the exit status. */
export function migrate(
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const command = {
    ...{ name: "migrate", takesFile: true, operand: "DIR" as const, help: HELP, flags: FLAGS, run },
    needs: 'the "query" and "execute" permissions' +
      (argv.includes("--all") ? ', or "databases"' : ""),
    interrupted: "interrupted; it is safe to run this again",
  };
  return runClientCommand(command, argv, environment);
}

async function run({ client, values, file }: ClientRun<typeof FLAGS>): Promise<number> {
  if (values.to !== "" && (values.baseline ?? "false") !== "false") {
    throw new ClientError("--to and --baseline cannot be combined");
  }
  const folder = new MigrationFolder(file);
  if (values.all) await migrateAll(folder, { client, values });
  else if (values.match.length === 0) await migrateOne(folder, { client, values }, "");
  else throw new ClientError("--match needs --all");
  return 0;
}

/** A database may be forked from one that is not migrated yet, so it lists them again until none was behind. */
async function migrateAll(folder: MigrationFolder, { client, values }: Target): Promise<void> {
  if (client.database !== DEFAULT_NAME) throw new ClientError("--all and --db cannot be combined");
  const [visited, failed] = [new Map<string, string>(), new Set<string>()];
  for (let wasBehind = true, count = 0; wasBehind;) {
    const epochs = await listEpochs(client, { afterForks: true });
    if (count === 0) checkSelection([...epochs.keys()], values.match);
    const added = [...epochs].filter(([name, epoch]) =>
      isMatch(name, values.match) && visited.get(name) !== epoch
    );
    const total = count + added.length;
    wasBehind = false;
    for (const [name, epoch] of added) {
      const outcome = await tryMigrating(
        folder,
        { client: client.forDatabase(name), values },
        `[${++count}/${total}] ${name}: `,
      );
      visited.set(name, epoch);
      if (outcome === "failed") failed.add(name);
      else failed.delete(name);
      wasBehind ||= outcome === "behind" && !values["dry-run"];
    }
  }
  const names = failed.size === 0
    ? []
    : (await listDatabases(client)).filter((name) => failed.has(name));
  for (const name of failed.difference(new Set(names))) {
    print(Deno.stderr, `Skipped ${name}, which was dropped meanwhile\n`);
  }
  if (names.length === 0) return;
  throw new ClientError(
    `failed in ${names.join(", ")}; another run continues where each has stopped`,
  );
}

async function tryMigrating(
  folder: MigrationFolder,
  target: Target,
  label: string,
): Promise<"current" | "behind" | "failed"> {
  try {
    return await migrateOne(folder, target, label);
  } catch (error) {
    if (!(error instanceof ClientError)) throw error;
    const advice = error instanceof BaselineError
      ? `; for that, pass --db=${target.client.database} in place of --all`
      : "";
    print(Deno.stderr, `${label}${error.message}${advice}\n`);
    return "failed";
  }
}

/** @param label begins each line of output. @returns what the database was before. */
async function migrateOne(
  folder: MigrationFolder,
  { client, values }: Target,
  label: string,
): Promise<"current" | "behind"> {
  const isDry = values["dry-run"];
  // Scripts read stdout, which has one line per migration.
  const report = (line: string): number => print(Deno.stderr, `${label}${line}\n`);
  const { oldNames, recorded, steps } = planMigrations(folder, {
    database: await readDatabaseState(client),
    layout: LAYOUTS.find(({ name }) => name === values.layout),
    foreignKeys: values["foreign-keys"],
    baseline: values.baseline ?? "false",
    to: values.to,
    isDry,
    adopts: values.adopt,
    allowsOutOfOrder: values["out-of-order"],
    report,
  });
  const say = (line: string): number => print(Deno.stdout, `${label}${line}\n`);
  if (!isDry) await writeRecords(recorded, oldNames, client);
  if (recorded.length + steps.length === 0) {
    say("nothing to apply");
    return "current";
  }
  for (const { name } of recorded) say(`${isDry ? "would record" : "recorded"} ${name}`);
  const options = {
    client,
    hasStrictQuotes: values["strict-quotes"],
    allowsViolations: values["foreign-keys"] === false,
    note: (text: string) => report(`note: ${text}`),
  };
  for (const step of steps) {
    say(isDry ? `pending ${step.migration.name}` : await applyMigration(step, options));
  }
  return "behind";
}
