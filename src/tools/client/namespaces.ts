/** Calls the routes that manage databases. */
import { DEFAULT_NAME, nameProblem } from "../../base/names/named_database.ts";
import { type Flag, listFlag } from "../../config/flag.ts";
import { ClientError } from "./client_error.ts";
import { elementsOf, type Json, memberOf, plainText } from "./exact_json.ts";
import type { NodeClient, NodeRequest } from "./node_client.ts";
import { fetchJson } from "./responses.ts";

/** @returns the name, which is then safe in a path. @throws {ClientError} */
export function checkedName(name: string): string {
  const problem = name === DEFAULT_NAME ? undefined : nameProblem(name);
  if (problem !== undefined) throw new ClientError(problem);
  return name;
}

/** `path` follows /v1/namespaces. @throws {ClientError} */
export function callNamespaces(client: NodeClient, request: NodeRequest): Promise<Json> {
  return fetchJson(client.forDatabase(undefined), {
    ...request,
    path: `v1/namespaces${request.path}`,
  });
}

/** The names of all databases but the default one, sorted. @throws {ClientError} */
export async function listDatabases(client: NodeClient): Promise<readonly string[]> {
  return [...(await listEpochs(client)).keys()];
}

/**
 * Like `listDatabases`, with the epoch of each, which differs in a new database of the same name.
 * @param options.afterForks first waits for the forks that are running.
 */
export async function listEpochs(
  client: NodeClient,
  { afterForks = false } = {},
): Promise<ReadonlyMap<string, string>> {
  const epochs = new Map<string, string>();
  for (let after: Json | undefined = ""; typeof after === "string";) {
    const waits = afterForks && after === "";
    const page = await callNamespaces(client, {
      method: "GET",
      path: waits ? "?after_forks" : `?after=${after}`,
      unlimited: waits,
    });
    for (const each of elementsOf(memberOf(page, "namespaces"))) {
      epochs.set(plainText(memberOf(each, "name")), plainText(memberOf(each, "epoch")));
    }
    after = memberOf(page, "next");
  }
  return epochs;
}

/** `--match`, for the commands with `--all`. */
export function matchFlag(group: string): Flag<readonly string[]> {
  return {
    ...listFlag({
      group,
      repeat: "adds",
      placeholder: "PATTERN",
      description: "With --all: only the databases with such a name, as in 'tenant-*'",
    }),
    expected: "a database name in which * stands for any text",
    // An empty pattern, as from an unset variable, must not select all.
    parse: (text) => /^[a-z0-9_*-]{1,100}$/.test(text) ? [text] : undefined,
  };
}

/** Whether `name` fits the value of `matchFlag`. */
export function isMatch(name: string, patterns: readonly string[]): boolean {
  return patterns.length === 0 ||
    patterns.some((pattern) => new RegExp(`^${pattern.replace(/\*+/g, ".*")}$`).test(name));
}

/** @throws {ClientError} if there is no name, or a pattern selects none of them. */
export function checkSelection(names: readonly string[], patterns: readonly string[]): void {
  const unused = patterns.filter((pattern) => !names.some((name) => isMatch(name, [pattern])));
  if (unused.length > 0) throw new ClientError(`no named database matches ${unused.join(" or ")}`);
  if (names.length === 0) {
    throw new ClientError("the cluster has only the default database; leave out --all");
  }
}

/** The usage error for `--all` beside the choice of a database. */
export function conflictWithAll({ target: { database } }: NodeClient): string | undefined {
  return database && `--all covers every database, but ${database} is selected`;
}
