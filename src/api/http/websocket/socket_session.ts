/**
 * One WebSocket of a libSQL client: authenticates it, enforces its limits and closes it.
 * socket_requests.ts runs its requests.
 */
import { Buffer } from "node:buffer";
import { parseToken } from "../../auth/credentials.ts";
import type { Permission } from "../../auth/permission.ts";
import { EXPIRED } from "../../auth/tokens.ts";
import { accessRemoved, type Origin } from "../../auth/users.ts";
import { runInBackground } from "../../../base/async/background.ts";
import { type ErrorCode, failureOf, OperatingError } from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import { protocolErrorOf, requestError } from "../../hrana/protocol/errors.ts";
import { integerOf, protocolError, type Unchecked } from "../../hrana/protocol/request.ts";
import type { ServerMessage, SocketEncoding } from "../../hrana/protocol/socket_messages.ts";
import type { CallerOptions } from "../../hrana/stream/caller.ts";
import type { Timer } from "../../../base/os/clock.ts";
import { countLarge } from "../../../base/os/deno_memory_budget.ts";
import { admitToDatabase, type DatabaseAccessOptions } from "../access/database_access.ts";
import { BODY_IDLE_MS_MAX, SOCKET_REQUESTS_MAX, UNREAD_BYTES_MAX } from "../limits.ts";
import { type BodyReader, tooLarge } from "../request/request_body.ts";
import type { UnreadResponses } from "../response/result_stream.ts";
import type { ServerSocket, SocketListener, SocketMessage } from "../shared/websocket.ts";
import { SocketRequests, type SocketRequestsOptions } from "./socket_requests.ts";

/** WebSocket close codes (RFC 6455), by the error that ends the session. */
const CLOSE_CODES: { readonly [code in ErrorCode]?: number } = {
  not_ready: 1001,
  bad_request: 1002,
  too_large: 1009,
  server_error: 1011,
};
const POLICY_VIOLATION = 1008;
const REASON_BYTES_MAX = 123;

const DENIED = {
  message: "The token is missing or wrong, or its user lacks the permission query",
  code: "UNAUTHORIZED",
};

/** How long a stopping server waits for the last responses and the close frame to be delivered. */
const CLOSE_MS_MAX = 250;

/** The longest wait before a token's expiry is checked again, since the wall clock may jump. */
const EXPIRY_CHECK_MS_MAX = 60_000;

export interface SocketSessionOptions extends SocketRequestsOptions, DatabaseAccessOptions {
  /** Messages in flight share the node's budget for request bodies. */
  readonly bodies: BodyReader;
  /** So do cursor entries, with the responses that clients have not read. */
  readonly unread: UnreadResponses;
}

export interface SocketPeer extends Pick<CallerOptions, "level"> {
  readonly socket: ServerSocket;
  readonly encoding: SocketEncoding;
  readonly origin: Origin;
  readonly isBeforeHrana3: boolean;
  /** Whether a `hello` without a token is refused, whatever the user `*` may do. */
  readonly needsToken?: boolean | undefined;
  readonly databaseName?: string | undefined;
}

export class SocketSession implements SocketListener {
  readonly #options: SocketSessionOptions;
  readonly #peer: SocketPeer;
  readonly #requests: SocketRequests;
  readonly #ended = Promise.withResolvers<void>();
  readonly #disconnected = Promise.withResolvers<void>();
  /** Undefined until `hello` has succeeded. */
  #user: CallerOptions | undefined;
  /** Messages start in order. Only `hello` makes the next one wait for its end. */
  #started: Promise<void> = Promise.resolve();
  #sent: Promise<void> = Promise.resolve();
  /** When the token of the last `hello` expires, on the wall clock. */
  #untilMs = Infinity;
  /** Closes the socket if no `hello` arrives, and later when its token expires. */
  #accessTimer: Timer;
  #inFlight = 0;
  #unfetchedCharacters = 0;
  /** While `draining`, running requests still get their responses, and no other one starts. */
  #state: "open" | "draining" | "closed" = "open";

  constructor(options: SocketSessionOptions, peer: SocketPeer) {
    this.#options = options;
    this.#peer = peer;
    this.#requests = new SocketRequests(options);
    this.#accessTimer = options.clock.startTimer(BODY_IDLE_MS_MAX, () => {
      this.#abort(new OperatingError("timeout", "Timed out waiting for a hello"));
    });
  }

  /** Resolves when the socket and all its streams are closed. */
  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  onMessage(message: SocketMessage): void {
    if (this.#state !== "open") return;
    runInBackground(this.#serve(message), (error) => this.#fail(error));
  }

  onClose(): void {
    this.#disconnected.resolve();
    this.#abort(new OperatingError("canceled", "The WebSocket was closed"));
  }

  /** Closes the socket once its running requests are finished, so that their outcome is known. */
  drain(cause: OperatingError): void {
    if (this.#state !== "open") return;
    this.#state = "draining";
    this.#accessTimer.cancel();
    runInBackground(this.#end(cause).finally(this.#ended.resolve), requestFailure);
  }

  /** Closes the socket if its `hello` would now get less access. Later messages wait for this check. */
  checkAccess(): void {
    this.#started = this.#started.then(async () => {
      if (this.#user === undefined || this.#state !== "open") return;
      const { credentials, database, mayWrite } = this.#user;
      const needs: readonly Permission[] = mayWrite ? ["query", "execute"] : ["query"];
      if (await this.#options.users?.allows(credentials, needs, this.#peer.origin, database)) {
        return;
      }
      this.drain(accessRemoved());
    });
    runInBackground(this.#started, (error) => this.#fail(error));
  }

  async #serve(message: SocketMessage): Promise<void> {
    const { bodies, bodyBytesMax } = this.#options;
    const sizeBytes = Buffer.byteLength(message);
    if (sizeBytes > bodyBytesMax) throw tooLarge(bodyBytesMax, "message");
    if (this.#inFlight >= SOCKET_REQUESTS_MAX) {
      const text = `Too many requests: ${SOCKET_REQUESTS_MAX} are in flight on this WebSocket`;
      throw new OperatingError("overloaded", text);
    }
    const held = bodies.hold(sizeBytes);
    this.#inFlight++;
    try {
      let response: Promise<void> | undefined;
      this.#started = Promise.all([this.#started, held]).then(async () => {
        // The timer may be late.
        if (this.#options.clock.wallMs() >= this.#untilMs) this.#watchExpiry();
        if (this.#state !== "open") return;
        const decoded: Unchecked = Object(await this.#peer.encoding.decode(message));
        if (decoded.type === "hello") return await this.#hello(decoded);
        const start = await this.#read(decoded);
        if (this.#state === "open") response = start();
      });
      await this.#started;
      await response;
    } finally {
      this.#inFlight--;
      if (await failureOf(held) === undefined) bodies.release(sizeBytes);
    }
  }

  async #hello({ jwt = null }: Unchecked): Promise<void> {
    if (jwt !== null && typeof jwt !== "string") throw protocolError("jwt must be a string");
    const { users, counters } = this.#options;
    const { origin, databaseName: name } = this.#peer;
    const credentials = users === undefined || jwt === null ? undefined : `Bearer ${jwt}`;
    const { decision, database } = await admitToDatabase(this.#options, {
      name,
      credentials,
      permissions: ["query"],
      origin,
      isHrana: true,
    });
    const lacksToken = this.#peer.needsToken === true &&
      (users?.tokens === undefined || parseToken(credentials) === undefined);
    if (lacksToken || decision !== undefined && decision.kind !== "grant") {
      counters.add("auth_fail");
      const { message, code } = decision?.kind === "refusal" ? decision : DENIED;
      await this.#send({ type: "hello_error", error: { message, code } });
      throw new OperatingError("unauthorized", message);
    }
    if (users !== undefined) counters.add("auth_ok");
    const mayWrite = await users?.allows(credentials, ["execute"], origin, database) ?? true;
    this.#user = {
      credentials,
      mayWrite,
      database,
      level: this.#peer.level,
      usesProtobuf: this.#peer.encoding.isProtobuf,
      isBeforeHrana3: this.#peer.isBeforeHrana3,
      address: origin.remoteAddr.hostname,
    };
    this.#untilMs = decision?.untilMs ?? Infinity;
    const sent = this.#send({ type: "hello_ok" });
    this.#watchExpiry();
    await sent;
  }

  /** Closes the socket when its token expires, also an idle one, which may hold the write lock. */
  #watchExpiry(): void {
    this.#accessTimer.cancel();
    if (this.#untilMs === Infinity || this.#state !== "open") return;
    const { clock } = this.#options;
    const leftMs = Math.min(this.#untilMs - clock.wallMs(), EXPIRY_CHECK_MS_MAX);
    if (leftMs > 0) this.#accessTimer = clock.startTimer(leftMs, () => this.#watchExpiry());
    else this.drain(new OperatingError("unauthorized", EXPIRED.message));
  }

  /** @returns the function that starts it. A malformed request throws before the next one starts. */
  async #read(message: Unchecked): Promise<() => Promise<void>> {
    if (message.type !== "request") throw protocolError("A message must be a hello or a request");
    if (this.#user === undefined) throw protocolError("The first message must be a hello");
    if (this.#user.database !== undefined) {
      this.#options.databases.assertAdmitted(this.#user.database);
    }
    const requestId = integerOf(message, "request_id");
    const start = await this.#requests.read(Object(message.request), this.#user);
    return () =>
      Promise.resolve(start()).then((result) =>
        this.#send({ type: "response", requestId, result })
      );
  }

  /** Encodes and sends a reply after all earlier ones. */
  #send(reply: ServerMessage): Promise<void> {
    return this.#sent = this.#sent.then(async () => {
      if (this.#state !== "closed") this.#write(reply, await this.#peer.encoding.encode(reply));
    }).catch((error) => this.#fail(error));
  }

  #write(reply: ServerMessage, encoded: string | Uint8Array): void {
    if (this.#state === "closed") return;
    countLarge(encoded.length);
    const { socket } = this.#peer;
    const { unfetchedCharacters } = this.#requests;
    const isFetch = reply.type === "response" && reply.result.kind === "fetch_cursor";
    // A client that fetches has not stalled, even if its cursor has refilled to the same size.
    if (isFetch || unfetchedCharacters !== this.#unfetchedCharacters) {
      this.#options.unread.hold(this.#abort, this.#unfetchedCharacters = unfetchedCharacters);
    }
    if (socket.bufferedAmount + unfetchedCharacters <= UNREAD_BYTES_MAX) {
      return socket.send(encoded);
    }
    const message = `The client has left over ${UNREAD_BYTES_MAX} bytes of results unread`;
    this.#abort(new OperatingError("overloaded", message));
  }

  #fail(thrown: unknown): void {
    const error = requestFailure(thrown);
    if (error.code !== "overloaded") return this.#abort(error);
    if (this.#state === "open") this.#options.counters.add("overloaded");
    this.drain(error);
  }

  /** Closes the socket at once, and cancels its running requests. */
  readonly #abort = (cause: OperatingError): void => {
    if (this.#state === "closed") return;
    this.drain(cause);
    this.#closeSocket(cause);
    this.#requests.cancelAll();
  };

  async #end(cause: OperatingError): Promise<void> {
    await this.#requests.closeAll(protocolErrorOf(cause) ?? requestError(cause));
    await this.#sent;
    this.#closeSocket(cause);
    await Promise.race([this.#disconnected.promise, this.#options.clock.sleep(CLOSE_MS_MAX)]);
  }

  #closeSocket({ code, message }: OperatingError): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#options.unread.hold(this.#abort, 0);
    const reason = message.slice(0, REASON_BYTES_MAX).replaceAll(/[^ -~]/g, "?");
    this.#peer.socket.close(CLOSE_CODES[code] ?? POLICY_VIOLATION, reason);
  }
}
