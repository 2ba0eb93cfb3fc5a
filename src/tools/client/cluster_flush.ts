/** Has a running cluster store all its writes in its history, and learns whether it did. */
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import { ClientError } from "./client_error.ts";
import { type Json, memberOf, plainText } from "./exact_json.ts";
import type { NodeClient } from "./node_client.ts";
import { type NodeConnection, parseResponse, statusError } from "./responses.ts";

type Flushed = NodeConnection & Partial<Pick<NodeClient, "database">>;

export interface ClusterFlush {
  /** Set if the client's database does not exist. */
  readonly isAbsent?: true;
  readonly hasHistory: boolean;
  /** Why that history may lack writes; undefined if it has all, or if there is none. */
  readonly failure: string | undefined;
  /** The last entry that changed the database. Absent if the node has not answered. */
  readonly last?: { readonly clusterId: string; readonly index: number };
  /** The replicated time (T1), if the node has told it. */
  readonly nowMs?: number | undefined;
}

class UnknownDatabaseError extends ClientError {}

/** @throws {ClientError} if the node cannot be reached, or rejects the user. */
export async function flushCluster(client: Flushed): Promise<ClusterFlush> {
  const response = await client.send({ method: "POST", path: "history/flush" });
  if (response.status === 404 && response.text.includes("NAMESPACE")) {
    throw new UnknownDatabaseError(statusError(response).message);
  }
  if (response.status === 401) throw statusError(response);
  if (!response.text.startsWith('{"cluster":')) return failed(statusError(response).message);
  const body = parseResponse(response.text);
  const served = textIn(body, "database") || DEFAULT_NAME;
  // Otherwise the past of one database would be applied to another.
  if (served !== (client.database ?? DEFAULT_NAME)) {
    throw new ClientError(`this user or host reaches the database ${served}; add --db ${served}`);
  }
  const hasHistory = response.status !== 409;
  return {
    hasHistory,
    failure: hasHistory && response.status !== 200 ? textIn(body, "error") : undefined,
    last: { clusterId: textIn(body, "cluster"), index: Number(textIn(body, "write_index")) },
    nowMs: Date.parse(textIn(body, "time")) || undefined,
  };
}

/** Like `flushCluster`, for a database that may be dropped. */
export function flushEvenIfDropped(client: NodeClient): Promise<ClusterFlush> {
  return flushCluster(client).catch(async (error) => {
    if (!(error instanceof UnknownDatabaseError) || client.database === DEFAULT_NAME) throw error;
    return { ...await flushCluster(client.forDatabase(DEFAULT_NAME)), isAbsent: true };
  });
}

/** Like `flushCluster`, where the command goes on without the node. */
export function tryFlushCluster(client: Flushed): Promise<ClusterFlush> {
  return flushCluster(client).catch((error) => {
    if (!(error instanceof ClientError)) throw error;
    return failed(error.message);
  });
}

function failed(failure: string): ClusterFlush {
  return { hasHistory: true, failure };
}

function textIn(object: Json | undefined, key: string): string {
  return plainText(memberOf(object, key) ?? "");
}
