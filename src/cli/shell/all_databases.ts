/** `dust shell --all`: runs each query in many databases, and joins the results into one. */
import { assert } from "../../base/errors/assert.ts";
import { hasReason, receivedError } from "../../base/errors/error_reasons.ts";
import { ClientError, PermissionError } from "../../tools/client/client_error.ts";
import { elementsOf, formatExactJson, type Json, memberOf } from "../../tools/client/exact_json.ts";
import { checkSelection, isMatch, listDatabases } from "../../tools/client/namespaces.ts";
import type { NodeClient, NodeRequest, NodeResponse } from "../../tools/client/node_client.ts";
import { type NodeConnection, parseResponse, statusError } from "../../tools/client/responses.ts";
import { tableOf } from "./result_text.ts";
import { runDotCommand } from "./shell_commands.ts";
import type { ShellSession } from "./shell_session.ts";
import { errorOf, INCOMPLETE } from "./sql_runner.ts";

const QUERY_ROUTE = /^db\/(?:request|query)\b/;
const ONLY_QUERIES = "--all runs only queries; change many databases with dust migrate --all";

/** The dot commands that need no database. */
const LOCAL_COMMANDS =
  /^\.(?:blobarray|consistency|exit|headers|help|mode|nullvalue|once|output|quit|read)\b/i;

export async function runLocalCommand(session: ShellSession, line: string): Promise<boolean> {
  if (LOCAL_COMMANDS.test(line)) return await runDotCommand(session, line);
  throw new ClientError(`${line.split(/\s/, 1)} does not work with --all`);
}

export class AllDatabases implements NodeConnection {
  readonly #client: NodeClient;
  readonly #patterns: readonly string[];

  constructor(client: NodeClient, patterns: readonly string[]) {
    this.#client = client;
    this.#patterns = patterns;
  }

  get address(): string {
    return this.#client.address;
  }

  get baseUrl(): string {
    return this.#client.baseUrl;
  }

  get target(): NodeConnection["target"] {
    return this.#client.target;
  }

  /** @throws {ClientError} if any database fails, because a sum over the others would mislead. */
  async send(request: NodeRequest): Promise<NodeResponse> {
    if (!QUERY_ROUTE.test(request.path)) throw new ClientError(ONLY_QUERIES);
    const path = request.path.replace(QUERY_ROUTE, "db/query");
    let columns: readonly string[] | undefined;
    const values: Json[] = [];
    for (const name of await this.#names()) {
      const fail = (reason: string): ClientError => new ClientError(`database ${name}: ${reason}`);
      const response = await this.#client.send({ ...request, path: `d/${name}/${path}` });
      if (response.status !== 200) throw fail(statusError(response).message);
      const body = parseResponse(response.text);
      const [result = body] = elementsOf(memberOf(body, "results"));
      const [error, table] = [errorOf(result), tableOf(result)];
      if (error === INCOMPLETE) return response;
      if (error !== undefined && !hasReason(receivedError("internal", error), "write_refused")) {
        throw fail(error);
      }
      if (table === undefined) throw new ClientError(ONLY_QUERIES);
      columns ??= table.columns;
      if (`${table.columns}` !== `${columns}`) {
        throw fail(`its columns are ${table.columns}, and not ${columns}`);
      }
      for (const row of table.rows) values.push([name, ...row]);
    }
    assert(columns !== undefined, "AllDatabases: no database was selected");
    const nameColumn = columns.includes("database") ? "dust_database" : "database";
    const text = formatExactJson({ results: [{ columns: [nameColumn, ...columns], values }] });
    return { status: 200, headers: new Headers(), text, bytes: new TextEncoder().encode(text) };
  }

  async #names(): Promise<readonly string[]> {
    const names = await listDatabases(this.#client).catch((error) => {
      throw error instanceof PermissionError
        ? new ClientError('--all needs a user with the "databases" permission')
        : error;
    });
    const selected = names.filter((name) => isMatch(name, this.#patterns));
    checkSelection(selected, this.#patterns);
    return selected;
  }
}
