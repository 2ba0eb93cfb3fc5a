/**
 * Connections that the runtime does not look after; the C library does. Whoever connects to a port with TLS and says
 * nothing stays connected when the server is aborted, and who hangs up while his request is in work may go unnoticed
 * (http/server/hangup_poller.ts). Only on Linux: elsewhere there are none.
 */
import { openCLibrary } from "../deno_c_library.ts";

const SYMBOLS = {
  getsockname: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  getpeername: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  getsockopt: { parameters: ["i32", "i32", "i32", "buffer", "buffer"], result: "i32" },
  shutdown: { parameters: ["i32", "i32"], result: "i32" },
} as const;

const SHUT_RDWR = 2;

/** IPPROTO_TCP and TCP_INFO: what the system knows of a connection, its state first. */
const OF_TCP = 6;
const INFO = 11;

/** The other side sends nothing more. */
const CLOSE_WAIT = 8;

/** AF_INET and AF_INET6. The runtime has sockets of other families for itself, and ends when one of them does. */
const FAMILIES: ReadonlySet<number> = new Set([2, 10]);

/** Length of a `sockaddr_in6`. In it, as in a `sockaddr_in`, the port is the second 16 bits, big-endian. */
const ADDRESS_BYTES = 28;
const PORT_OFFSET = 2;

/**
 * The system gives out the lowest descriptor that is free, so behind so many that are no sockets there are no more. Fewer
 * where it is looked time and again, and one that is missed does no harm.
 */
const GAP_MAX = 10_000;
const LOOK_GAP_MAX = 500;

type Calls = Deno.DynamicLibrary<typeof SYMBOLS>["symbols"];

/** Ends all connections to `port` of this process, which their owners learn by the next read. */
export function endConnections(port: number): void {
  const options = { port, gapMax: GAP_MAX };
  visitConnections(options, ({ descriptor, calls }) => calls.shutdown(descriptor, SHUT_RDWR));
}

/** The ports of those who are connected to `port` of this process, and have hung up. */
export function hungUpPorts(port: number): ReadonlySet<number> {
  const hungUp = new Set<number>();
  /** Clients on different machines may have the same port. */
  const others = new Set<number>();
  const state = new Uint8Array(1);
  visitConnections({ port, gapMax: LOOK_GAP_MAX }, ({ descriptor, peerPort, calls }) => {
    calls.getsockopt(descriptor, OF_TCP, INFO, state, Uint32Array.of(state.length));
    (state[0] === CLOSE_WAIT ? hungUp : others).add(peerPort);
  });
  return hungUp.difference(others);
}

function visitConnections(
  { port, gapMax }: { readonly port: number; readonly gapMax: number },
  visit: (connection: {
    readonly descriptor: number;
    readonly peerPort: number;
    readonly calls: Calls;
  }) => void,
): void {
  const library = Deno.build.os === "linux" ? openCLibrary(SYMBOLS) : undefined;
  if (library === undefined) return;
  const { symbols: calls } = library;
  const address = new Uint8Array(ADDRESS_BYTES);
  const family = new Uint16Array(address.buffer, 0, 1);
  const portOf = new DataView(address.buffer, PORT_OFFSET);
  const length = new Uint32Array(1);
  /** Undefined for what is no such socket, 0 for one of the runtime's own. */
  const portBy = (call: Calls["getsockname"], descriptor: number): number | undefined => {
    length[0] = ADDRESS_BYTES;
    if (call(descriptor, address, length) !== 0) return undefined;
    return FAMILIES.has(family[0] ?? 0) ? portOf.getUint16(0) : 0;
  };
  for (let descriptor = 0, gap = 0; gap < gapMax; descriptor++, gap++) {
    const ownPort = portBy(calls.getsockname, descriptor);
    if (ownPort === undefined) continue;
    gap = 0;
    if (ownPort !== port) continue;
    // A listening socket has no peer.
    const peerPort = portBy(calls.getpeername, descriptor);
    if (peerPort !== undefined) visit({ descriptor, peerPort, calls });
  }
  library.close();
}
