/** The messages of Hrana over WebSocket, and their JSON encoding. */
import type { HranaError } from "./errors.ts";
import { parseJson, protocolError } from "./request.ts";
import { type Apart, contentMember, type StreamResult, withRows } from "./response.ts";

export type ServerMessage =
  | { readonly type: "hello_ok" }
  | { readonly type: "hello_error"; readonly error: HranaError }
  | { readonly type: "response"; readonly requestId: number; readonly result: StreamResult };

export interface SocketEncoding {
  readonly isProtobuf: boolean;
  /** @returns the message in its JSON form. @throws {OperatingError} `bad_request`; `too_large` */
  decode(message: string | Uint8Array): Promise<unknown>;
  encode(message: ServerMessage): Promise<string | Uint8Array>;
}

/** The subprotocols hrana1, hrana2 and hrana3. */
export const JSON_ENCODING: SocketEncoding = {
  isProtobuf: false,
  async decode(message): Promise<unknown> {
    if (typeof message !== "string") throw protocolError("JSON needs text messages");
    return await parseJson(message, "message");
  },
  async encode(message): Promise<string> {
    if (message.type !== "response") return JSON.stringify(message);
    const { requestId, result } = message;
    const type = result.kind === "error" ? "response_error" : "response_ok";
    const apart: Apart = [];
    const content = await contentMember(result, apart);
    // A socket's caller does not take rows as bytes.
    return withRows(`{"type":"${type}","request_id":${requestId},${content}}`, apart).join("");
  },
};
