/** `dust db`: creates, forks, lists, configures and drops databases. */
import { alignColumns } from "../base/messages/align_columns.ts";
import {
  DATABASE_ORDERS,
  type DatabaseOrder,
  DATABASES_MAX,
} from "../base/names/named_database.ts";
import { sizeText } from "../base/messages/size_text.ts";
import { ClientError } from "../tools/client/client_error.ts";
import {
  elementsOf,
  formatExactJson,
  type Json,
  memberOf,
  plainText,
} from "../tools/client/exact_json.ts";
import { callNamespaces, checkedName, listDatabases } from "../tools/client/namespaces.ts";
import type { NodeClient } from "../tools/client/node_client.ts";
import { type Flag, switchFlag, textFlag } from "../config/flag.ts";
import { formatFlags } from "../config/flag_help.ts";
import type { FlagTable } from "../config/flag_parser.ts";
import { type ClientRun, runClientCommand } from "./client/client_command.ts";
import { IDENTITY_FLAGS } from "./client/restored_file.ts";
import { confirms } from "./history/history_access.ts";
import { RESTORE_FROM_FLAGS } from "./history/history_flags.ts";
import { print } from "./print.ts";

const HELP = `Usage: dust db create NAME
       dust db fork SOURCE NAME
       dust db list [--sort ORDER]
       dust db config NAME
       dust db drop NAME

Each has its own --help. Exit status: 0 success, 1 failure, 2 usage error.
`;

const group = "Database";

/** They have the names of the API, with hyphens. */
const SETTINGS = {
  "max-db-size": textFlag({
    group,
    placeholder: "SIZE",
    description: "The quota, such as 100MB; 0 for none",
  }),
  "max-write-time": textFlag({
    group,
    placeholder: "DURATION",
    description: "The time limit of a write, at first 5s",
  }),
  "delete-protection": optionalSwitch("Refuse a drop; =false allows it again"),
  "name-tokens": optionalSwitch("Also accept tokens without the epoch"),
} as const;

const CONFIG = {
  ...SETTINGS,
  "block-writes": optionalSwitch("Refuse writes; =false accepts them again"),
  "block-reads": optionalSwitch("Refuse all requests"),
  "revoke-tokens": optionalSwitch("Begin a new epoch, so that its tokens stop working"),
} as const;

const { from, at, before, cluster, "extensions-path": extensions } = RESTORE_FROM_FLAGS;
const FORK = {
  ...SETTINGS,
  from,
  at,
  before,
  cluster,
  "extensions-path": extensions,
  ...IDENTITY_FLAGS,
} as const;
const SORT_FLAG: Flag<DatabaseOrder | undefined> = {
  ...textFlag({
    group,
    placeholder: "ORDER",
    description: `List sizes, quotas, and the node's requests of the last 5 to 10 minutes, by: ${
      DATABASE_ORDERS.join(", ")
    }`,
  }),
  defaultValue: undefined,
  expected: `one of ${DATABASE_ORDERS.join(", ")}`,
  parse: (text) => DATABASE_ORDERS.find((order) => order === text),
};
const LIST = { sort: SORT_FLAG } as const;
const DROP = { yes: switchFlag({ group, description: "Drop it without asking" }) } as const;

/** Runs the command. @returns the exit status. */
export function db(
  [verb = "", ...argv]: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> | number {
  const start = <Flags extends FlagTable>(
    flags: Flags,
    run: (run: ClientRun<Flags>) => Promise<number>,
    help: string,
  ): Promise<number> =>
    runClientCommand(
      {
        ...{ name: `db ${verb}`, flags, run, help, takesFile: verb !== "list" },
        operand: verb === "fork" ? "SOURCE NAME" : "NAME",
        needs: 'the "databases" permission, which "all" does not include',
        interrupted: "interrupted; it may have taken effect, and a fork --from may be empty",
      },
      argv,
      environment,
    );
  switch (verb) {
    case "create":
      return start(
        SETTINGS,
        async (run) => show(await post(run, run.file, "create")),
        "Creates an empty database, and prints its settings.",
      );
    case "fork":
      return start(
        FORK,
        fork,
        "Creates NAME as a copy of SOURCE. With --from: as SOURCE was, even if it is dropped.",
      );
    case "list":
      return start(LIST, list, "Prints the names of all databases but the default one.");
    case "config":
      return start(CONFIG, config, "Changes the given settings, and prints all.");
    case "drop":
      return start(
        DROP,
        drop,
        "Deletes a database. While a history has it, dust restore --db NAME --from SOURCE brings it back.",
      );
    default:
      return /^(--?help|-h)$/.test(verb)
        ? print(Deno.stdout, `${HELP}\n${formatFlags({ ...CONFIG, ...LIST })}`)
        : print(Deno.stderr, HELP, 2);
  }
}

function optionalSwitch(description: string): Flag<boolean | undefined> {
  return { ...switchFlag({ group, description }), defaultValue: undefined };
}

function bodyOf(values: object): string {
  const given = Object.entries(values).filter(([name, value]) => name in CONFIG && value !== "");
  return JSON.stringify(
    Object.fromEntries(given.map(([name, value]) => [name.replaceAll("-", "_"), value])),
  );
}

function post(
  { client, values }: ClientRun<typeof SETTINGS>,
  name: string,
  verb: string,
): Promise<Json> {
  const path = `/${checkedName(name)}/${verb}`;
  return callNamespaces(client, {
    method: "POST",
    path,
    body: bodyOf(values),
    unlimited: verb.startsWith("fork"),
  });
}

function show(settings: Json): number {
  return print(Deno.stdout, `${formatExactJson(settings)}\n`);
}

async function list({ client, values: { sort } }: ClientRun<typeof LIST>): Promise<number> {
  const lines = sort === undefined ? await listDatabases(client) : await usageLines(client, sort);
  return print(Deno.stdout, lines.map((line) => `${line}\n`).join(""));
}

async function usageLines(client: NodeClient, sort: DatabaseOrder): Promise<readonly string[]> {
  const page = await callNamespaces(client, {
    method: "GET",
    path: `?sort=${sort}&limit=${DATABASES_MAX}`,
    unlimited: true,
  });
  const rows = elementsOf(memberOf(page, "namespaces")).map((each) => {
    const text = (key: string): string => plainText(memberOf(each, key));
    const size = (key: string, absent: string): string =>
      memberOf(each, key) === null ? absent : sizeText(Number(text(key)));
    return [
      text("name"),
      size("size_bytes", "unknown"),
      size("max_db_size", "none"),
      text("recent_requests"),
      Number(text("recent_seconds")).toFixed(3),
    ];
  });
  return alignColumns([["NAME", "SIZE", "QUOTA", "REQUESTS", "SECONDS"], ...rows]);
}

async function config(run: ClientRun<typeof CONFIG>): Promise<number> {
  if (bodyOf(run.values) !== "{}") return show(await post(run, run.file, "config"));
  return show(
    await callNamespaces(run.client, { method: "GET", path: `/${checkedName(run.file)}/config` }),
  );
}

async function drop({ client, values, file: name }: ClientRun<typeof DROP>): Promise<number> {
  const path = `/${checkedName(name)}`;
  if (
    !values.yes &&
    !(Deno.stdin.isTerminal() &&
      await confirms(`Delete the database ${name} of ${client.address}?`))
  ) {
    throw new ClientError("nothing was changed; confirm with --yes");
  }
  await callNamespaces(client, { method: "DELETE", path });
  return print(Deno.stderr, `Dropped ${name}\n`);
}

async function fork(run: ClientRun<typeof FORK>): Promise<number> {
  const [source, name, { values }] = [checkedName(run.file), checkedName(run.target ?? ""), run];
  if (values.from === "") {
    if (values.at !== "" || values.before !== 0) {
      throw new ClientError("--at and --before need --from");
    }
    return show(await post(run, source, `fork/${name}`));
  }
  const { forkFrom } = await import("./history/restore_from.ts");
  const past = {
    ...run,
    client: run.client.forDatabase(source),
    values: { ...values, output: "", yes: true, "accept-loss": true },
  };
  return show(await forkFrom(past, name, JSON.parse(bodyOf(values))));
}
