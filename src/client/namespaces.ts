/** Calls the routes that manage databases. */
import { DEFAULT_NAME, nameProblem } from "../base/named_database.ts";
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
  const names: string[] = [];
  for (let after: Json | undefined = ""; typeof after === "string";) {
    const page = await callNamespaces(client, { method: "GET", path: `?after=${after}` });
    names.push(
      ...elementsOf(memberOf(page, "namespaces")).map((each) => plainText(memberOf(each, "name"))),
    );
    after = memberOf(page, "next");
  }
  return names;
}

/** The usage error for `--all` beside the choice of a database. */
export function conflictWithAll({ target: { database } }: NodeClient): string | undefined {
  return database && `--all covers every database, but ${database} is selected`;
}
