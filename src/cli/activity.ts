/** `dust activity`: shows what is running or waiting in a cluster, and cancels one of those. */
import { alignColumns } from "../base/messages/align_columns.ts";
import { plural } from "../base/messages/plural.ts";
import { switchFlag, textFlag } from "../config/flag.ts";
import { ClientError } from "../tools/client/client_error.ts";
import { elementsOf, type Json, memberOf, plainText } from "../tools/client/exact_json.ts";
import type { NodeClient } from "../tools/client/node_client.ts";
import { fetchJson, fetchOk, parseResponse } from "../tools/client/responses.ts";
import { type ClientRun, runClientCommand } from "./client/client_command.ts";
import { print } from "./print.ts";

const FLAGS = {
  "json": switchFlag({ group: "Output", description: "Print the response of GET /activity" }),
  "cancel": {
    ...textFlag({
      group: "Canceling",
      placeholder: "ID",
      repeat: "is refused",
      description: "Cancel the query, write or transaction with this id",
    }),
    // An unset variable in a script must not turn the cancellation into a list.
    expected: "an id that dust activity shows",
    parse: (text: string): string | undefined => /^[\w-]+$/.test(text) ? text : undefined,
  },
} as const;

const HELP =
  `Lists the running queries and writes, and the open transactions, of all nodes and databases.

Exit status: 0 success, 1 the list is incomplete or nothing was canceled, 2 usage error.`;

const COLUMNS = ["id", "node", "database", "user", "client", "kind", "state"] as const;

const NOT_CANCELED: Readonly<Record<string, string>> = {
  finished: "it finished first, and was not canceled",
  pending: "the write cannot be aborted yet; the leader aborts it as soon as it can",
};

/** Runs the command. @returns the exit status. */
export function activity(
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const command = {
    name: "activity",
    takesFile: false,
    help: HELP,
    flags: FLAGS,
    needs: ({ cancel }: ClientRun<typeof FLAGS>["values"]): string =>
      cancel === "" ? 'the "status" permission' : 'the "status" and "leader-ops" permissions',
    interrupted: "interrupted",
    run,
  };
  return runClientCommand(command, argv, environment);
}

async function run({ client, values }: ClientRun<typeof FLAGS>): Promise<number> {
  if (values.cancel !== "") return await cancel(client, values.cancel);
  const { text } = await fetchOk(client, { method: "GET", path: "activity" });
  const report = parseResponse(text);
  const status = print(Deno.stdout, values.json ? `${text}\n` : tableOf(report));
  const missing = elementsOf(memberOf(report, "unreachable")).map((each) =>
    `${plainText(memberOf(each, "node"))}: ${plainText(memberOf(each, "error"))}`
  );
  if (missing.length > 0) throw new ClientError(`no report from ${missing.join("; ")}`);
  return status;
}

async function cancel(client: NodeClient, id: string): Promise<number> {
  const response = await fetchJson(client, { method: "DELETE", path: `activity/${id}` });
  const outcome = plainText(memberOf(response, "outcome"));
  if (outcome !== "aborted") throw new ClientError(NOT_CANCELED[outcome] ?? outcome);
  return print(Deno.stdout, `Canceled ${id}\n`);
}

function tableOf(report: Json): string {
  const rows = elementsOf(memberOf(report, "activity")).map((each) => {
    // Clients choose these texts, which must not reach the terminal as control codes.
    const cell = (key: string): string =>
      memberOf(each, key) === null
        ? "-"
        : plainText(memberOf(each, key)).replace(/[\s\p{Cc}]+/gu, " ");
    const age = `${Number(cell("age_seconds")).toFixed(1)}s`;
    const lock = cell("holds_lock") === "true" ? "held" : "-";
    return [...COLUMNS.map(cell), age, lock, cell("waits_for"), cell("sql")];
  });
  if (rows.length === 0) return "Nothing is running\n";
  const titles = [...COLUMNS, "age", "lock", "waits for", "sql"].map((each) => each.toUpperCase());
  const omitted = Number(plainText(memberOf(report, "omitted")));
  const rest = omitted > 0 ? [`${plural(omitted, "younger one")} left out`] : [];
  return `${[...alignColumns([titles, ...rows]), ...rest].join("\n")}\n`;
}
