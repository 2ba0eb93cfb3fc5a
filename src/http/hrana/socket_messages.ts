/** The messages of Hrana over WebSocket, and their JSON encoding. */
import type { SocketMessage } from "../server/websocket.ts";
import type { HranaError } from "./errors.ts";
import { parseJson, protocolError } from "./request.ts";
import { withoutInfinities } from "./statement_result.ts";

/** An object from a client, whose members have not been validated. */
export type Unchecked = { readonly [name: string]: unknown };

/** Converts between the messages on a socket and their JSON form. */
export interface SocketEncoding {
  /** @throws {OperatingError} `bad_request`; `too_large` */
  decode(message: SocketMessage): unknown;
  encode(json: string): SocketMessage;
}

/** The subprotocols hrana1, hrana2 and hrana3. */
export const JSON_ENCODING: SocketEncoding = {
  decode(message): unknown {
    if (typeof message !== "string") throw protocolError("JSON needs text messages");
    return parseJson(message, "message");
  },
  encode: withoutInfinities,
};

const OK_HEAD = '{"type":"ok",';
const ERROR_HEAD = '{"type":"error",';

/** A successful StreamResult, the form that `Pipelines.run` returns. `members` begin with a comma. */
export function okResult(type: string, members = ""): string {
  return `${OK_HEAD}"response":{"type":"${type}"${members}}}`;
}

export function errorResult(error: HranaError): string {
  return `${ERROR_HEAD}"error":${JSON.stringify(error)}}`;
}

function isErrorResult(result: string): boolean {
  return result.startsWith(ERROR_HEAD);
}

/** The message that carries a StreamResult. */
export function responseMessage(requestId: number, result: string): string {
  const [type, head] = isErrorResult(result) ? ["error", ERROR_HEAD] : ["ok", OK_HEAD];
  return `{"type":"response_${type}","request_id":${requestId},${result.slice(head.length)}`;
}

/** @throws {OperatingError} `bad_request` */
export function integerOf(value: Unchecked, name: string): number {
  const member = value[name];
  if (typeof member === "number" && Number.isSafeInteger(member)) return member;
  throw protocolError(`${name} must be an integer`);
}
