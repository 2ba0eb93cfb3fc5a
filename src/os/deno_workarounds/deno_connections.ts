/**
 * Inspects and shuts down this process's TCP connections through the C library. Linux only:
 * elsewhere no connections are found.
 *
 * Defects (Deno 2.9.6):
 * 1. A client that connects to a TLS port and sends nothing stays connected after the server is
 * aborted. `endConnections` can be removed when aborting a server closes such connections.
 * 2. A client that disconnects while its request is being processed may go unnoticed
 * (http/server/hangup_poller.ts). `hungUpPorts` can be removed when Deno reports every disconnect.
 */
import { openCLibrary } from "../deno_c_library.ts";

const SYMBOLS = {
  getsockname: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  getpeername: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  getsockopt: { parameters: ["i32", "i32", "i32", "buffer", "buffer"], result: "i32" },
  shutdown: { parameters: ["i32", "i32"], result: "i32" },
} as const;

const SHUT_RDWR = 2;

/** IPPROTO_TCP and TCP_INFO. The first byte of `tcp_info` is the connection state. */
const IPPROTO_TCP = 6;
const TCP_INFO = 11;

/** The TCP state after the peer has closed its side. */
const CLOSE_WAIT = 8;

/**
 * AF_INET and AF_INET6. Deno uses sockets of other families internally, and exits if one of them is
 * shut down.
 */
const FAMILIES: ReadonlySet<number> = new Set([2, 10]);

/** Size of a `sockaddr_in6`. As in `sockaddr_in`, the port is the second 16 bits, big-endian. */
const ADDRESS_BYTES = 28;
const PORT_OFFSET = 2;

/**
 * A scan stops after this many consecutive descriptors that are not sockets: the kernel assigns the
 * lowest free descriptor, so none are expected beyond such a gap. The periodic poll uses a smaller
 * gap, because a missed socket is harmless there.
 */
const GAP_MAX = 10_000;
const POLL_GAP_MAX = 500;

type Calls = Deno.DynamicLibrary<typeof SYMBOLS>["symbols"];

/** Shuts down all connections to local port `port`. Their owners notice on the next read. */
export function endConnections(port: number): void {
  const options = { port, gapMax: GAP_MAX };
  visitConnections(options, ({ descriptor, calls }) => calls.shutdown(descriptor, SHUT_RDWR));
}

/** Returns the remote ports of the clients of local port `port` that have disconnected. */
export function hungUpPorts(port: number): ReadonlySet<number> {
  const hungUp = new Set<number>();
  /** Ports of live connections. Clients on different machines may use the same port. */
  const others = new Set<number>();
  const state = new Uint8Array(1);
  visitConnections({ port, gapMax: POLL_GAP_MAX }, ({ descriptor, peerPort, calls }) => {
    calls.getsockopt(descriptor, IPPROTO_TCP, TCP_INFO, state, Uint32Array.of(state.length));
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
  /** Returns undefined if the call fails (not a socket, or no peer), and 0 for a non-IP socket. */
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
