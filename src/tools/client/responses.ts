/** Turns a node's error statuses and malformed responses into errors for the user. */
import { unlessInvalidJson } from "../../base/formats/json_syntax.ts";
import { suggestedCommand } from "../../base/messages/suggested_command.ts";
import { ClientError, PermissionError } from "./client_error.ts";
import { type Json, parseExactJson } from "./exact_json.ts";
import type { NodeClient, NodeRequest, NodeResponse } from "./node_client.ts";

export type NodeConnection = Pick<NodeClient, "address" | "baseUrl" | "send" | "target">;

/** Maximum length of a response that is quoted in an error message. */
const QUOTED_CHARACTERS_MAX = 200;

/** Sends a request. @throws {ClientError} with the response text unless the status is 2xx. */
export async function fetchOk(client: NodeConnection, request: NodeRequest): Promise<NodeResponse> {
  const response = await client.send(request);
  if (response.status >= 200 && response.status < 300) return response;
  throw statusError(response);
}

/** Like `fetchOk`, but parses the body. @throws {ClientError} if it is not JSON. */
export async function fetchJson(client: NodeConnection, request: NodeRequest): Promise<Json> {
  return parseResponse((await fetchOk(client, request)).text);
}

/** The error for a response with an unexpected status. */
export function statusError(response: NodeResponse): ClientError {
  const reason = refusalIn(response.text);
  const text = reason ?? errorIn(response.text) ?? response.text.trim();
  const message = `status ${response.status}${text === "" ? "" : `: ${text}`}`;
  return response.status === 401 ? new PermissionError(message, reason) : new ClientError(message);
}

/** The message of a body that is `{"error": ...}` and nothing else. */
function errorIn(body: string): string | undefined {
  const { error, ...others } = Object(unlessInvalidJson(body));
  return typeof error === "string" && Object.keys(others).length === 0 ? error : undefined;
}

/** The message in a refusal that is about a token or a database. */
export function refusalIn(body: string): string | undefined {
  const quoted = /^\{"error":("(?:[^"\\]|\\["\\])*"),.*"code":"(?:AUTH|NAMESPACE)_\w+"\}$/.exec(
    body,
  )?.[1];
  const reason: string | undefined = quoted && JSON.parse(quoted);
  return body.includes('"AUTH_JWT_MISSING"') ? `${reason}; set DUST_TOKEN or DUST_USER` : reason;
}

/** @throws {ClientError} if `text` is not JSON. */
export function parseResponse(text: string): Json {
  try {
    return parseExactJson(text);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    const quoted = text.slice(0, QUOTED_CHARACTERS_MAX);
    throw new ClientError(`response is not JSON: ${quoted}`, { cause: error });
  }
}

/** Like `fetchOk`. A token may not use /db/backup, but gets the same SQL from /dump. */
export async function fetchDownload(
  client: NodeConnection,
  request: NodeRequest,
): Promise<NodeResponse> {
  const path = request.path.replace(/^db\/backup(?=\?fmt=sql)/, "dump");
  try {
    return await fetchOk(client, request);
  } catch (error) {
    if (!(error instanceof PermissionError) || path === request.path) throw error;
    return await fetchOk(client, { ...request, path });
  }
}

/** @throws {ClientError} if no database was selected, and the backup leaves named ones out. */
export async function refusePartialBackup(
  { target }: NodeConnection,
  { content, headers }: { readonly content: ReadableStream<Uint8Array>; readonly headers: Headers },
): Promise<void> {
  const count = Number(headers.get("dust-omitted-databases") ?? 0);
  if (count === 0) return;
  await content.cancel();
  const command = suggestedCommand("backup", target, { flags: { all: true }, path: "FILE" });
  throw new ClientError(
    `nothing was saved, because the backup would leave out ${count} named ` +
      `database${count === 1 ? "" : "s"}. For the default database alone, pass --db default. ` +
      `Save all with: ${command}`,
  );
}
