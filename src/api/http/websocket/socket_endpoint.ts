/** Hrana over WebSocket: accepts handshakes, and tracks the open sockets of a node. */
import { runInBackground } from "../../../base/async/background.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import { hranaLevel } from "../../hrana/stream/caller.ts";
import type { Exchange } from "../shared/exchange.ts";
import { DISCONNECT_WATCH_DELAY_MS } from "../limits.ts";
import { DelayedCalls } from "../shared/delayed_calls.ts";
import { JSON_ENCODING } from "../../hrana/protocol/socket_messages.ts";
import { type SocketPeer, SocketSession, type SocketSessionOptions } from "./socket_session.ts";

/** Each version contains the earlier ones, so each may send all requests. */
const PROTOCOLS: readonly string[] = ["hrana1", "hrana2", "hrana3", "hrana3-protobuf"];

const STOPPING = "This node is stopping";

export class SocketEndpoint {
  readonly #options: SocketSessionOptions;
  readonly #sessions = new Set<SocketSession>();
  #isStopping = false;

  constructor(options: Omit<SocketSessionOptions, "disconnects">) {
    const { clock } = options;
    const disconnects = new DelayedCalls({ clock, delayMs: DISCONNECT_WATCH_DELAY_MS });
    this.#options = { ...options, disconnects };
    options.users?.onReplaced(() => {
      for (const session of this.#sessions) session.checkAccess();
    });
  }

  /** GET / with `Upgrade: websocket`. A client that offers no subprotocol speaks hrana1. */
  async upgrade(
    { request, client, databaseName, options, isFromAnyPage }: Exchange,
  ): Promise<Response> {
    if (client?.upgrade === undefined) {
      throw new OperatingError("bad_request", "A WebSocket handshake needs Connection: Upgrade");
    }
    if (this.#isStopping) throw new OperatingError("not_ready", STOPPING);
    const offered = request.headers.get("sec-websocket-protocol")?.split(",");
    const protocol = offered?.map((name) => name.trim()).find((name) => PROTOCOLS.includes(name));
    if (offered !== undefined && protocol === undefined) {
      const message = `Unknown WebSocket subprotocol: use one of ${PROTOCOLS.join(", ")}`;
      throw new OperatingError("bad_request", message);
    }
    // Deno forgets the address once the request is upgraded.
    const origin = { remoteAddr: client.remoteAddr };
    const encoding = protocol === "hrana3-protobuf"
      ? (await import("../../hrana/protocol/protobuf.ts")).PROTOBUF_ENCODING
      : JSON_ENCODING;
    const isBeforeHrana3 = protocol?.startsWith("hrana3") !== true;
    const peer = {
      encoding,
      origin,
      databaseName,
      isBeforeHrana3,
      needsToken: isFromAnyPage,
      level: hranaLevel(options.level),
    };
    return client.upgrade({
      protocol,
      messageBytesMax: this.#options.bodyBytesMax,
      onOpen: (socket) => this.#open({ socket, ...peer }),
    });
  }

  /** Refuses new sockets, closes each after its running requests, and resolves when their streams are closed. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    const sessions = [...this.#sessions];
    for (const session of sessions) session.drain(new OperatingError("not_ready", STOPPING));
    await Promise.all(sessions.map(({ ended }) => ended));
  }

  #open(peer: SocketPeer): SocketSession {
    const session = new SocketSession(this.#options, peer);
    this.#sessions.add(session);
    runInBackground(session.ended.then(() => this.#sessions.delete(session)), requestFailure);
    // Its handshake was in flight when the others were closed.
    if (this.#isStopping) session.drain(new OperatingError("not_ready", STOPPING));
    return session;
  }
}
