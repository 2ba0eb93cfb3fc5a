/**
 * Manages RPC calls in both directions. Outbound calls use one connection per address, separate
 * from the Raft connections, so that a large request never delays a heartbeat. Inbound calls are
 * limited in number and total size.
 */
import { OperatingError } from "../../base/errors/errors.ts";
import type { Clock } from "../../base/os/clock.ts";
import { scaledLimit } from "../../base/os/deno_memory_budget.ts";
import type { ByteStream, StreamEvents } from "../grpc/byte_stream.ts";
import { GrpcChannel } from "../grpc/grpc_endpoint.ts";
import { makeHello } from "../handshake.ts";
import { InboundCall } from "./inbound_call.ts";
import {
  CALL_BODIES_BYTES_MAX,
  CALL_CHANNELS_MAX,
  CALLS_IN_FLIGHT_MAX,
  PIECE_BYTES,
  STREAMED_CALL_MS_MAX,
} from "../limits.ts";
import { OutboundCall } from "./outbound_call.ts";
import type { PeerRequest, PeerResponses } from "./peer_calls.ts";
import type { LocalIdentity } from "../peer_identity.ts";
import type { PeerServices } from "../peer_services.ts";
import type { PeerTls } from "../tls/peer_tls.ts";

/** All RPC calls of one `PeerNetwork`. */
export class PeerCalls {
  readonly #options: {
    readonly clock: Clock;
    readonly services: PeerServices;
    readonly tls: PeerTls | undefined;
    readonly identity: () => LocalIdentity;
  };
  /** Keyed by address, least recently used first. */
  readonly #channels = new Map<string, GrpcChannel>();
  /** These take no more calls. */
  readonly #retired = new Set<GrpcChannel>();
  #inFlight = 0;
  #bodyBytes = 0;
  #isClosed = false;

  constructor(options: {
    readonly clock: Clock;
    readonly services: PeerServices;
    readonly tls: PeerTls | undefined;
    readonly identity: () => LocalIdentity;
  }) {
    this.#options = options;
  }

  /** Implements `PeerNetwork.call`. */
  async call<Kind extends PeerRequest["kind"]>(
    address: string,
    request: Extract<PeerRequest, { readonly kind: Kind }>,
    { timeoutMs, signal }: { readonly timeoutMs: number; readonly signal?: AbortSignal },
  ): Promise<PeerResponses[Kind]> {
    if (this.#isClosed) {
      throw new OperatingError("not_ready", "Cannot call other nodes: this node is shutting down");
    }
    const { clock, identity, services } = this.#options;
    const channel = this.#channelTo(address);
    const local = identity();
    const deadlineMs = timeoutMs + (mayStream(request) ? STREAMED_CALL_MS_MAX : 0);
    const call = new OutboundCall<Kind>({
      clock,
      request,
      address,
      open: (events) => channel.open("call", events, deadlineMs),
      local,
      hello: makeHello(local, {}),
      timeoutMs,
      signal,
      onBug: services.onBug,
    });
    return await call.answer;
  }

  /** Accepts a call from another node. */
  accept(stream: ByteStream): StreamEvents {
    if (this.#inFlight >= CALLS_IN_FLIGHT_MAX) {
      queueMicrotask(() => stream.close({ kind: "busy", text: "Too many concurrent calls" }));
      return { onBytes: () => undefined, onHalfClose: () => undefined, onEnd: () => undefined };
    }
    this.#inFlight += 1;
    const { clock, identity, services } = this.#options;
    return new InboundCall(stream, {
      clock,
      local: identity,
      hello: () => makeHello(identity(), {}),
      services,
      reserve: (bytes) => {
        // A body arrives before its request can wait for memory.
        const bytesMax = bytes > PIECE_BYTES
          ? scaledLimit(CALL_BODIES_BYTES_MAX)
          : CALL_BODIES_BYTES_MAX;
        if (this.#bodyBytes > PIECE_BYTES && this.#bodyBytes + bytes > bytesMax) return false;
        this.#bodyBytes += bytes;
        return true;
      },
      onEnd: (bytes) => {
        this.#inFlight -= 1;
        this.#bodyBytes -= bytes;
      },
    }).events;
  }

  /** Lets the next call to `address` connect at once, because that node appears to be up again. */
  skipBackoff(address: string): void {
    const channel = this.#channels.get(address);
    if (channel?.isBackingOff !== true) return;
    channel.close();
    this.#channels.delete(address);
  }

  /** Later calls get new connections. */
  renew(): void {
    for (const channel of this.#channels.values()) this.#retired.add(channel);
    this.#channels.clear();
  }

  /** Closes the earlier connections whose calls have ended. Call regularly. */
  closeRetired(): void {
    for (const channel of this.#retired) {
      if (channel.isIdle && this.#retired.delete(channel)) channel.close();
    }
  }

  /** Ends all outbound calls in flight and closes their connections. */
  close(): void {
    this.#isClosed = true;
    this.renew();
    for (const channel of this.#retired) channel.close();
    this.#retired.clear();
  }

  #channelTo(address: string): GrpcChannel {
    const known = this.#channels.get(address);
    const channel = known ?? new GrpcChannel(address, { tls: this.#options.tls });
    this.#channels.delete(address);
    this.#channels.set(address, channel);
    if (this.#channels.size > CALL_CHANNELS_MAX) {
      const [oldest] = this.#channels;
      if (oldest !== undefined) {
        oldest[1].close();
        this.#channels.delete(oldest[0]);
      }
    }
    return channel;
  }
}

/** Returns whether the response may be streamed. */
function mayStream(request: PeerRequest): boolean {
  if (request.kind !== "forward") return false;
  return ["query", "request", "load"].includes(request.work.kind);
}
