/**
 * Status and administration endpoints: /status, /nodes, /leader, /health, /readyz, /snapshot, /reap,
 * /debug/vars, /metrics, /statements, /history/flush, /licenses.
 */
import type { Users } from "../../auth/users.ts";
import { unreachable } from "../../../base/errors/assert.ts";
import { formatDuration } from "../../../base/formats/duration.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { DatabasesPort, StreamsPort } from "../../../node/ports/clients.ts";
import type { MemberHealth } from "../../../node/upkeep/status/member_health.ts";
import type { Readiness } from "../../../node/upkeep/status/node_report.ts";
import type { MemberReport } from "../../../node/upkeep/status/cluster_view.ts";
import { statementCosts } from "../../../base/telemetry/statement_counters.ts";
import type { StatusTree } from "../../../base/telemetry/status_tree.ts";
import type { Counters } from "../shared/counters.ts";
import type { AdminPort } from "../shared/database_port.ts";
import type { Exchange } from "../shared/exchange.ts";
import { adminErrorResponse } from "../response/error_response.ts";
import { goJson, goSeconds, goString, isList } from "../response/go_json.ts";
import { historyStatus } from "../response/history_status.ts";
import { prettyJson } from "../response/pretty_json.ts";
import { JSON_TYPE, type Responses } from "../response/responses.ts";
import type { WriteQueues } from "../queue/write_queues.ts";

/** The endpoints that run no SQL. */
export class AdminEndpoints {
  readonly #admin: AdminPort;
  readonly #responses: Responses;
  readonly #counters: Counters;
  readonly #databases: DatabasesPort;
  readonly #streams: Pick<StreamsPort, "timeMs">;
  readonly #users: Users | undefined;
  readonly #queue: WriteQueues;
  readonly #httpStatus: { readonly [key: string]: StatusTree };

  constructor(options: {
    readonly admin: AdminPort;
    readonly responses: Responses;
    readonly counters: Counters;
    readonly databases: DatabasesPort;
    readonly streams: Pick<StreamsPort, "timeMs">;
    readonly users: Users | undefined;
    readonly queue: WriteQueues;
    /** The `http` section of /status, except for the queue. */
    readonly httpStatus: { readonly [key: string]: StatusTree };
  }) {
    this.#admin = options.admin;
    this.#responses = options.responses;
    this.#counters = options.counters;
    this.#databases = options.databases;
    this.#streams = options.streams;
    this.#users = options.users;
    this.#queue = options.queue;
    this.#httpStatus = options.httpStatus;
  }

  /** GET /status. */
  async status(exchange: Exchange): Promise<Response> {
    this.#counters.add("num_status");
    const sections = await this.#admin.status();
    const queue = { _default: this.#queue.stats() };
    const tree = { ...sections, http: { ...this.#httpStatus, queue } };
    const { key, pretty } = exchange.options;
    if (key !== undefined) return this.#responses.json(goJson(select(tree, key.split("."))));
    const text = goJson(tree);
    return this.#responses.json(pretty ? prettyJson(text) : text);
  }

  /** GET /nodes. */
  async nodes(exchange: Exchange): Promise<Response> {
    const { timeoutMs, nonVoters, pretty, version, health } = exchange.options;
    let nodes: readonly MemberReport[];
    try {
      nodes = await this.#admin.nodes({ timeoutMs, nonVoters });
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      const { status, message } = adminErrorResponse(error);
      return this.#responses.error({ status, message: `store nodes: ${message}` });
    }
    const json = (node: MemberReport): string => nodeJson(node, { health });
    const text = version === "2"
      ? `{"nodes":[${nodes.map(json).join()}]}`
      : `{${nodes.map((node) => `${goString(node.id)}:${json(node)}`).join()}}`;
    return this.#responses.json(pretty ? prettyJson(text) : text);
  }

  /** GET /leader. */
  async leader(exchange: Exchange): Promise<Response> {
    const { timeoutMs, pretty } = exchange.options;
    const leader = await this.#admin.leader({ timeoutMs });
    if (leader === undefined) {
      this.#counters.add("leader_not_found");
      return this.#responses.jsonError({ status: 503, message: "leader not found" });
    }
    const text = nodeJson(leader);
    return this.#responses.json(pretty ? prettyJson(text) : text);
  }

  /** GET /running-write. */
  async runningWrite({ sender, client, options: { pretty } }: Exchange): Promise<Response> {
    const write = await this.#admin.runningWrite();
    if (write === undefined) return this.#responses.json("null");
    const { index, sql, database, state, elapsedMs, limitMs } = write;
    // The permissions for this route cover only the default database.
    const named = database === undefined ? undefined : await this.#databases.find(database);
    const isHidden = database !== undefined &&
      (named === undefined ||
        await this.#users?.allows(sender?.credentials, ["query"], client, named) === false);
    const limit = limitMs === undefined ? null : limitMs / 1000;
    const text = JSON.stringify({
      index,
      sql: isHidden ? "" : sql,
      state,
      elapsed_seconds: elapsedMs / 1000,
      limit_seconds: limit,
      database,
    });
    return this.#responses.json(pretty ? prettyJson(text) : text);
  }

  /** GET and DELETE /statements. */
  statements({ request, database, options: { pretty } }: Exchange): Response {
    if (request.method === "DELETE") {
      statementCosts(database?.id).clear(database?.id);
      return this.#responses.empty({ status: 200 });
    }
    const seconds = (ms: number): number => Number((ms / 1000).toFixed(9));
    const statements = statementCosts(database?.id).list(database?.id).map((
      { sql, calls, totalMs, worstMs, rows, conflicts },
    ) => (
      {
        sql,
        calls,
        total_seconds: seconds(totalMs),
        worst_seconds: seconds(worstMs),
        rows,
        conflicts,
      }
    ));
    const text = JSON.stringify({ statements });
    return this.#responses.json(pretty ? prettyJson(text) : text);
  }

  /** GET /readyz. */
  async readyz(exchange: Exchange): Promise<Response> {
    this.#counters.add("num_readyz");
    const { noLeader, leader, open, sync, timeoutMs } = exchange.options;
    const { role } = this.#admin;
    if (open && role === "closed") {
      return this.#responses.text("[+]node ok\n[+]store not open", { status: 503 });
    }
    if (leader && role !== "leader") {
      return this.#responses.text("[+]node ok\n[+]node is not the leader", { status: 503 });
    }
    if (noLeader) return this.#withTime(this.#responses.text("[+]node ok"));
    const readiness = await this.#admin.readiness({ sync, timeoutMs });
    const status = readiness.state === "ready" ? 200 : 503;
    return this.#withTime(this.#responses.text(readinessText(readiness, { sync }), { status }));
  }

  /** GET /health. */
  health(): Response {
    return this.#withTime(this.#responses.empty({ status: 200 }));
  }

  /** Gives clients and proxies the time for their keys (X3), once the node is open. */
  #withTime(response: Response): Response {
    if (this.#admin.role === "closed") return response;
    response.headers.append("Dust-Time", String(this.#streams.timeMs));
    return response;
  }

  /** POST /snapshot. */
  async snapshot(exchange: Exchange): Promise<Response> {
    this.#counters.add("user_snapshots");
    if (new URLSearchParams(exchange.query).has("purge")) {
      await this.#admin.purgeLog();
      return this.#responses.json('{"purged":true}');
    }
    const { trailingLogs } = exchange.options;
    const outcome = await this.#admin.snapshot({ trailingLogs });
    return this.#responses.empty({ status: outcome === "taken" ? 200 : 204 });
  }

  /** POST /history/flush. */
  async flushHistory({ database }: Exchange): Promise<Response> {
    const { clusterId, writeIndex, timeMs, isEnabled, error } = await this.#admin.flushHistory();
    const time = timeMs === undefined ? undefined : new Date(timeMs).toISOString();
    const text = JSON.stringify({
      cluster: clusterId,
      write_index: writeIndex,
      database: database?.name,
      time,
      error,
    });
    const status = error === undefined ? 200 : isEnabled ? 503 : 409;
    return this.#responses.text(text, { status, contentType: JSON_TYPE });
  }

  /** POST /reap. In rqlite it deletes old snapshots; Dust keeps none. */
  reap(): Response {
    this.#counters.add("user_reaps");
    return this.#responses.json('{"snapshots_reaped":0,"wals_checkpointed":0}\n');
  }

  /** /debug/vars, with one line per variable. It omits Go's `cmdline`, which can hold secrets. */
  variables(exchange: Exchange): Response {
    const variables: [string, StatusTree][] = [
      ["http", this.#counters.variables()],
      ...Object.entries(this.#admin.variables()),
    ];
    const { key } = exchange.options;
    const lines = variables
      .filter(([name]) => key === undefined || name === key)
      .map(([name, value]) => `${goString(name)}: ${goJson(value)}`);
    return this.#responses.json(`{\n${lines.join(",\n")}\n}\n`);
  }

  /** GET /metrics. */
  async metrics(): Promise<Response> {
    const text = await this.#admin.metricsText();
    return this.#responses.text(text + this.#counters.metricsText(), {
      contentType: "text/plain; version=0.0.4; charset=utf-8",
    });
  }

  /** GET /licenses. */
  licenses(): Response {
    return this.#responses.text(LICENSES_TEXT);
  }
}

/** Returns the subtree at the path `keys`, or `{}` if missing. Stops early at a non-object. */
function select(tree: StatusTree, keys: readonly string[]): StatusTree {
  let value = tree;
  for (const key of keys) {
    if (value === null || typeof value !== "object" || isList(value)) return value;
    const next: StatusTree | undefined = Object.hasOwn(value, key) ? value[key] : undefined;
    if (next === undefined) return {};
    value = next;
  }
  return value;
}

/** Encodes one node as JSON, with members in rqlite's order. */
function nodeJson(node: MemberReport, { health } = { health: false }): string {
  const { contact } = node;
  const members: (readonly [name: string, json: string])[] = [];
  if (node.id !== "") members.push(["id", goString(node.id)]);
  if (contact.reachable) members.push(["api_addr", goString(contact.apiUrl)]);
  members.push(
    ["addr", goString(node.address)],
    ["version", goString(contact.reachable ? contact.version : "")],
    ["voter", String(node.voter)],
    ["reachable", String(contact.reachable)],
    ["leader", String(contact.reachable && contact.leader)],
  );
  if (contact.reachable) {
    members.push(
      ["time", goSeconds(contact.durationMs)],
      ["time_s", goString(formatDuration(contact.durationMs))],
    );
    if (health && contact.health !== undefined) {
      members.push(["health", healthJson(contact.health)]);
    }
    if (health && contact.roundTripMs !== undefined) {
      members.push(["round_trip_ms", contact.roundTripMs.toFixed(1)]);
    }
  } else {
    members.push(["error", goString(contact.error)]);
  }
  return `{${members.map(([name, json]) => `"${name}":${json}`).join()}}`;
}

function healthJson({ backup, history, ...health }: MemberHealth): string {
  return JSON.stringify({
    applied_index: health.appliedIndex,
    commit_index: health.commitIndex,
    reads: health.reads,
    requests: health.requests,
    request_microseconds: health.requestMicroseconds,
    alarms: health.alarms,
    ready: health.isReady,
    damaged_databases: health.damagedCount,
    leader_priority: health.leaderPriority,
    backup: backup && {
      destination: backup.destination,
      interval: backup.interval,
      last_time: backup.lastTime,
      last_error: backup.lastError,
    },
    history: history && historyStatus(history),
  });
}

/** Formats the /readyz body as rqlite does: every line starts with `[+]`, even for a failure. */
function readinessText(readiness: Readiness, options: { readonly sync: boolean }): string {
  const upToStore = "[+]node ok\n[+]leader ok\n[+]store ok\n";
  const synced = options.sync ? "[+]sync ok\n" : "";
  switch (readiness.state) {
    case "ready":
      return `${upToStore}${synced}[+]db ok`;
    case "no_leader":
      return "[+]node ok\n[+]leader does not exist";
    case "leader_not_contactable":
      return `[+]node ok\n[+]leader not contactable: ${readiness.error}`;
    case "store_not_ready":
      return `[+]node ok\n[+]leader ok\n[+]store not ready${
        readiness.error === undefined ? "" : `: ${readiness.error}`
      }`;
    case "stranded":
      return `[+]node ok\n[+]store not ready: ${readiness.error}`;
    case "sync_failed":
      return `${upToStore}[+]sync ${readiness.error}`;
    case "database_failed":
      return `${upToStore}${synced}[+]db not ok: (${readiness.error})`;
    default:
      return unreachable(readiness);
  }
}

/** One line per component. */
const LICENSES_TEXT = `Dust: MIT License
Copyright (c) 2026 The Dust authors

Parts that Dust is distributed with:
Deno runtime: MIT License
V8: BSD 3-Clause License
SQLite: in the public domain
@grpc/grpc-js, OpenTelemetry for JavaScript: Apache License 2.0
@peculiar/x509, jose, papaparse, string-width, ws: MIT License
asn1js, bcryptjs, diff: BSD 3-Clause License
CodeMirror, Lezer, Preact, uPlot: MIT License
reflect-metadata: Apache License 2.0
`;
