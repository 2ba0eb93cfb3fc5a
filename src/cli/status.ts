/** `dust status`: a summary of /readyz, /status and /nodes, for people or as JSON. */
import { alignColumns } from "../base/messages/align_columns.ts";
import { sizeText } from "../base/messages/size_text.ts";
import { ClientError } from "../tools/client/client_error.ts";
import {
  elementsOf,
  isJsonObject,
  type Json,
  memberOf,
  plainText,
} from "../tools/client/exact_json.ts";
import type { NodeClient } from "../tools/client/node_client.ts";
import { fetchJson, statusError } from "../tools/client/responses.ts";
import { durationFlag, switchFlag } from "../config/flag.ts";
import { type ClientRun, runClientCommand } from "./client/client_command.ts";
import { print } from "./print.ts";
import { alarmsOf, waitForVoters } from "./status_wait.ts";

const FLAGS = {
  "json": switchFlag({ group: "Output", description: "Print one line of JSON" }),
  "wait": switchFlag({
    group: "Waiting",
    description:
      "First wait until every voter is ready and has caught up, and no member needs an operator",
  }),
  "wait-timeout": durationFlag({
    group: "Waiting",
    description: "How long to wait before the exit status is 1",
    initial: "10m",
    minMs: 1,
  }),
} as const;

const HELP = `Shows whether a node is ready, its role, and the members of its cluster.

Exit status: 0 the node is ready, even if there are alarms, 1 it is not ready, its status cannot be
read, or --wait has timed out, 2 usage error.`;

const FOREIGN_KEYS_OFF =
  "off in rqlite's API and in the shell (PRAGMA default_foreign_keys=ON turns them on)";

/** How long the node waits for each other member. */
const MEMBER_TIMEOUT = "2s";

/** The output of `--json`. Scripts depend on these keys. */
interface Report {
  readonly address: string;
  readonly ready: boolean;
  /** Why the node is not ready, or what could not be read; null if there is no such problem. */
  readonly error: string | null;
  /** Null if the node did not report it. */
  readonly node: NodeReport | null;
  readonly members: readonly MemberReport[];
}

interface NodeReport {
  readonly id: string;
  readonly state: string;
  readonly version: string;
  readonly uptime: string;
  readonly storage: string;
  readonly database_bytes: number;
  readonly named_databases: number;
  /** Null while the node has not measured them. */
  readonly named_databases_bytes: number | null;
  /** Whether the default database enforces them for requests of rqlite's API. */
  readonly foreign_keys: boolean;
  /** Null for a release without page checksums. */
  readonly databases_without_checksums: number | null;
  /** The names of those that this node has found damaged, or lacks. */
  readonly damaged_databases: readonly string[];
  /** Null without `--local-reads`. */
  readonly local_reads: {
    readonly serving: boolean;
    readonly age: string;
    readonly max_age: string;
  } | null;
  readonly term: number;
  readonly commit_index: number;
  readonly applied_index: number;
}

interface MemberReport {
  readonly id: string;
  readonly role: "leader" | "voter" | "read replica";
  readonly raft_address: string;
  readonly api_url: string | null;
  readonly reachable: boolean;
  /** Null for a member that is unreachable, or of a release without priorities. */
  readonly leader_priority: number | null;
  /** From the node that was asked; null for that node itself, and for an unreachable one. */
  readonly round_trip_ms: number | null;
  /** What the member reports to be wrong with it. */
  readonly alarms: readonly string[];
  readonly error: string | null;
}

/** Runs the command. @returns the exit status. */
export function status(
  argv: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<number> {
  const command = {
    name: "status",
    takesFile: false,
    help: HELP,
    flags: FLAGS,
    needs: 'the "ready" and "status" permissions',
    interrupted: "interrupted",
    run,
  };
  return runClientCommand(command, argv, environment);
}

async function run({ client, values }: ClientRun<typeof FLAGS>): Promise<number> {
  let report: Report = { address: "", ready: false, error: null, node: null, members: [] };
  try {
    if (values.wait) await waitForVoters(client, values["wait-timeout"]);
    const error = await whyNotReady(client);
    report = { ...report, address: client.address, ready: error === null, error };
    report = { ...report, node: await fetchNode(client) };
    report = { ...report, members: await fetchMembers(client) };
  } catch (error) {
    // A node that is still starting may answer only /readyz, and that answer is worth showing.
    if (!(error instanceof ClientError) || (!values.json && report.error === null)) throw error;
    report = { ...report, address: client.address, error: report.error ?? error.message };
  }
  const text = values.json ? `${JSON.stringify(report)}\n` : reportText(report);
  return print(Deno.stdout, text, report.error === null ? 0 : 1);
}

/** @returns null if the node is ready. */
async function whyNotReady(client: NodeClient): Promise<string | null> {
  const response = await client.send({ method: "GET", path: "readyz" });
  if (response.status !== 200 && response.status !== 503) throw statusError(response);
  // Each line is one check, and the last one is the one that failed.
  const last = response.text.trim().split("\n").at(-1) ?? "";
  return response.status === 200 ? null : last.replace(/^\[\+\]/, "") || "status 503";
}

async function fetchNode(client: NodeClient): Promise<NodeReport> {
  const tree = await fetchJson(client, { method: "GET", path: "status" });
  const at = (path: string): string =>
    plainText(path.split(".").reduce<Json | undefined>(memberOf, tree));
  if (at("store.node_id") === "") throw new ClientError("the node's store is not open yet");
  const namedBytes = at("store.named_databases.count") === ""
    ? "0"
    : at("store.named_databases.size");
  const unchecked = at("store.databases_without_checksums");
  const damaged = memberOf(memberOf(tree, "store"), "damaged_databases");
  return {
    id: at("store.node_id"),
    state: at("store.raft.state").toLowerCase(),
    version: at("build.version"),
    uptime: at("node.uptime").replace(/\.\d+s$/, "s"),
    storage: at("store.sqlite3.mode"),
    database_bytes: Number(at("store.sqlite3.db_size")),
    named_databases: Number(at("store.named_databases.count")),
    named_databases_bytes: /^\d+$/.test(namedBytes) ? Number(namedBytes) : null,
    foreign_keys: at("store.db_conf.fk_constraints") === "true",
    databases_without_checksums: unchecked === "" ? null : Number(unchecked),
    damaged_databases: isJsonObject(damaged) ? Object.keys(damaged) : [],
    local_reads: at("store.local_reads.age") === "" ? null : {
      serving: at("store.local_reads.serving") === "true",
      age: at("store.local_reads.age"),
      max_age: at("store.local_reads.max_age"),
    },
    term: Number(at("store.raft.term")),
    commit_index: Number(at("store.raft.commit_index")),
    applied_index: Number(at("store.raft.applied_index")),
  };
}

async function fetchMembers(client: NodeClient): Promise<MemberReport[]> {
  const path = `nodes?nonvoters&health&ver=2&timeout=${MEMBER_TIMEOUT}`;
  const response = await fetchJson(client, { method: "GET", path });
  return elementsOf(memberOf(response, "nodes")).map((member) => {
    const is = (name: string): boolean => memberOf(member, name) === true;
    const text = (name: string): string => plainText(memberOf(member, name));
    return {
      id: text("id"),
      role: is("leader") ? "leader" : is("voter") ? "voter" : "read replica",
      raft_address: text("addr"),
      api_url: text("api_addr") || null,
      reachable: is("reachable"),
      leader_priority: numberIn(memberOf(memberOf(member, "health"), "leader_priority")),
      round_trip_ms: numberIn(memberOf(member, "round_trip_ms")),
      alarms: alarmsOf(member),
      error: text("error") || null,
    };
  });
}

function numberIn(json: Json | undefined): number | null {
  return json === undefined ? null : Number(plainText(json));
}

function reportText({ address, error, node, members }: Report): string {
  const name = node === null ? "The node" : `Node ${node.id}`;
  const lines = [`${name} at ${address} is ${error === null ? "ready" : `not ready: ${error}`}`];
  if (node !== null) {
    lines.push(
      `Version ${node.version}, up ${node.uptime}, ${
        sizeText(node.database_bytes)
      } in ${node.storage} mode${namedText(node)}`,
      `Raft: ${node.state} in term ${node.term}, applied ${node.applied_index} of ${node.commit_index} committed entries`,
      `Foreign keys: ${node.foreign_keys ? "on" : FOREIGN_KEYS_OFF}`,
    );
    if (node.local_reads !== null) {
      const { serving, age, max_age } = node.local_reads;
      const state = serving ? "serving" : "not serving";
      lines.push(`Local reads: ${state}; the copy's age is ${age}, and the limit ${max_age}`);
    }
    const count = node.databases_without_checksums;
    if (count) lines.push(`Databases without page checksums: ${count} (VACUUM adds them)`);
    const damaged = node.damaged_databases.join(", ");
    if (damaged !== "") lines.push(`DAMAGED on this node: ${damaged} (its log says what to do)`);
  }
  for (const { id, alarms } of members) {
    for (const alarm of alarms) lines.push(`ALARM on node ${id}: ${alarm}`);
  }
  if (members.length > 0) lines.push(...placementLines(members), "", ...memberTable(members));
  return `${lines.join("\n")}\n`;
}

function namedText({ named_databases: count, named_databases_bytes: bytes }: NodeReport): string {
  if (count === 0) return "";
  return `, and ${bytes === null ? "" : `${sizeText(bytes)} in `}${count} named database${
    count === 1 ? "" : "s"
  }`;
}

/** These are not columns, because scripts take the table's last column for the API. */
function placementLines(members: readonly MemberReport[]): string[] {
  const priorities = members.flatMap(({ id, leader_priority: priority }) =>
    priority === null ? [] : `${id} ${priority}`
  );
  const trips = members.flatMap(({ id, round_trip_ms: ms }) =>
    ms === null ? [] : `${id} ${ms.toFixed(1)} ms`
  );
  return [
    ...priorities.length > 1 ? [`Leader priorities: ${priorities.join(", ")}`] : [],
    ...trips.length > 0 ? [`Round trips: ${trips.join(", ")}`] : [],
  ];
}

function memberTable(members: readonly MemberReport[]): string[] {
  const rows = [
    ["MEMBER", "ROLE", "RAFT ADDRESS", "API"],
    ...members.map((
      { id, role, raft_address, api_url, error },
    ) => [id, role, raft_address, api_url ?? `unreachable: ${error}`]),
  ];
  return alignColumns(rows);
}
