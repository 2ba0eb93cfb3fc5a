/**
 * What Deno does not tell about this process's TCP sockets, through the C library. Linux only:
 * elsewhere no socket is found, and callers do without.
 */
import { assert } from "../errors/assert.ts";
import { openCLibrary } from "./deno_c_library.ts";

const SYMBOLS = {
  getsockname: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  getpeername: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  getsockopt: { parameters: ["i32", "i32", "i32", "buffer", "buffer"], result: "i32" },
  setsockopt: { parameters: ["i32", "i32", "i32", "buffer", "u32"], result: "i32" },
  inet_ntop: { parameters: ["i32", "buffer", "buffer", "u32"], result: "pointer" },
  ioctl: { parameters: ["i32", "u64", "buffer"], result: "i32" },
  recv: { parameters: ["i32", "buffer", "usize", "i32"], result: "isize" },
  shutdown: { parameters: ["i32", "i32"], result: "i32" },
  fcntl: { parameters: ["i32", "i32", "i32"], result: "i32" },
  socket: { parameters: ["i32", "i32", "i32"], result: "i32" },
  dup3: { parameters: ["i32", "i32", "i32"], result: "i32" },
  close: { parameters: ["i32"], result: "i32" },
  getrlimit: { parameters: ["i32", "buffer"], result: "i32" },
  setrlimit: { parameters: ["i32", "buffer"], result: "i32" },
} as const;

const AF_UNIX = 1;
const AF_INET = 2;
const AF_INET6 = 10;
const SOL_SOCKET = 1;
const SO_RCVBUF = 8;
const SO_RCVLOWAT = 18;
const SOCK_DGRAM = 2;
const O_NONBLOCK = 0x800;
const O_CLOEXEC = 0x80000;
const IPPROTO_TCP = 6;
const TCP_NODELAY = 1;
const TCP_DEFER_ACCEPT = 9;
const TCP_INFO = 11;
const FIONREAD = 0x541bn;
const F_DUPFD_CLOEXEC = 1030;
const MSG_PEEK = 0x02;
const MSG_DONTWAIT = 0x40;
const SHUT_RDWR = 2;
const RLIMIT_NOFILE = 7;

/** Offsets in `tcp_info`, and its state while both sides are open. */
const INFO = {
  state: 0,
  unaccepted: 24,
  bytesAcked: 120,
  bytesReceived: 128,
  minRtt: 148,
  size: 152,
} as const;
const ESTABLISHED = 1;

/** A search for a socket passes over the files of named databases, which limits their number. */
export const NAMED_DESCRIPTORS_MAX = 32_768;

/** The kernel assigns the lowest free descriptor, so no socket is expected beyond such a gap. */
const GAP_MAX = NAMED_DESCRIPTORS_MAX + 4_096;

/** Takes no byte of an address, and so only tells a socket from other files. */
const NO_ROOM = new Uint32Array(new ArrayBuffer(4));

type Calls = Deno.DynamicLibrary<typeof SYMBOLS>["symbols"];

/** An IP address as Deno and Node print it, and a port. */
export interface SocketAddress {
  readonly hostname: string;
  readonly port: number;
}

/** Where the next search begins. New sockets mostly follow the last one. */
let lastDescriptor = 0;
/** A socket on which nothing arrives; -1 where `withoutInput` cannot work. */
let emptySocket: number | undefined;

/** One TCP connection. Deno or Node owns it, and may close it at any time. */
export class TcpSocket {
  readonly #localPort: number;
  readonly #peer: SocketAddress;
  /** Undefined until it is needed; -1 if it was not found. */
  #descriptor: number | undefined;

  constructor(localPort: number, peer: SocketAddress, descriptor?: number) {
    this.#localPort = localPort;
    this.#peer = peer;
    this.#descriptor = descriptor;
  }

  static of(connection: Deno.Conn<Deno.NetAddr>): TcpSocket {
    // Deno sets this only without TLS.
    const descriptor = internalOf(connection, "Deno.internal.fd");
    return new TcpSocket(connection.localAddr.port, connection.remoteAddr, descriptor);
  }

  /** Whether the peer has closed its side. */
  get hasHungUp(): boolean {
    return (this.#info()?.getUint8(INFO.state) ?? ESTABLISHED) !== ESTABLISHED;
  }

  /** The bytes that this process has read so far, and those that the peer has acknowledged. */
  get traffic(): { readonly readBytes: number; readonly deliveredBytes: number } | undefined {
    const info = this.#info();
    const unread = new Int32Array(1);
    if (info === undefined || callsOf()?.ioctl(this.#find(), FIONREAD, unread) !== 0) {
      return undefined;
    }
    return {
      readBytes: Number(info.getBigUint64(INFO.bytesReceived, IS_LITTLE_ENDIAN)) - (unread[0] ?? 0),
      deliveredBytes: Number(info.getBigUint64(INFO.bytesAcked, IS_LITTLE_ENDIAN)),
    };
  }

  /** The shortest recent round trip. */
  get roundTripMs(): number {
    return (this.#info()?.getUint32(INFO.minRtt, IS_LITTLE_ENDIAN) ?? 0) / 1000;
  }

  /** Fixes the size, which the kernel otherwise raises to megabytes. */
  setReceiveBuffer(sizeBytes: number): void {
    if (!this.#isAt(this.#find())) return;
    callsOf()?.setsockopt(this.#find(), SOL_SOCKET, SO_RCVBUF, Int32Array.of(sizeBytes), 4);
  }

  /**
   * Makes the socket look empty to `read`, where that is possible. Deno then leaves it alone until the next
   * turn of the event loop. `read` must neither write nor close it.
   */
  withoutInput<Result>(read: () => Result): Result {
    const [calls, own] = [callsOf(), this.#find()];
    const empty = emptySocket ??= openEmptySocket();
    // After the peer's end, Deno would retry the read forever.
    const saved = empty >= 0 && this.#isAt(own) && !this.hasHungUp ? this.duplicate() : -1;
    if (calls === undefined || saved < 0) return read();
    calls.dup3(empty, own, O_CLOEXEC);
    try {
      return read();
    } finally {
      assert(calls.dup3(saved, own, O_CLOEXEC) === own, "TcpSocket: cannot restore its descriptor");
      calls.close(saved);
      // This reports the waiting bytes to epoll again.
      calls.setsockopt(own, SOL_SOCKET, SO_RCVLOWAT, Int32Array.of(1), 4);
    }
  }

  /** Sets TCP_NODELAY. @returns whether it is known to have been set already. */
  ensureNoDelay(): boolean {
    const value = new Int32Array(1);
    callsOf()?.getsockopt(this.#find(), IPPROTO_TCP, TCP_NODELAY, value, Uint32Array.of(4));
    callsOf()?.setsockopt(this.#find(), IPPROTO_TCP, TCP_NODELAY, Int32Array.of(1), 4);
    return value[0] !== 0;
  }

  /** Copies bytes that have arrived into `buffer` without consuming them. @returns their count. */
  peek(buffer: Uint8Array<ArrayBuffer>): number {
    const count = callsOf()?.recv(
      this.#find(),
      buffer,
      BigInt(buffer.length),
      MSG_PEEK | MSG_DONTWAIT,
    );
    return Math.max(0, Number(count ?? 0));
  }

  /** Returns another descriptor of the connection, which the caller owns; -1 on failure. */
  duplicate(): number {
    return callsOf()?.fcntl(this.#find(), F_DUPFD_CLOEXEC, 0) ?? -1;
  }

  /** Ends the connection at once, whatever its owner still wants to send or read. */
  shutDown(): void {
    // The descriptor may have been closed and reused.
    if (this.#isAt(this.#find())) callsOf()?.shutdown(this.#find(), SHUT_RDWR);
  }

  #info(): DataView | undefined {
    return infoOf(this.#find());
  }

  #find(): number {
    return this.#descriptor ??= findDescriptor((descriptor) => this.#isAt(descriptor));
  }

  #isAt(descriptor: number): boolean {
    const peer = addressOf("getpeername", descriptor);
    return peer?.port === this.#peer.port && peer.hostname === this.#peer.hostname &&
      addressOf("getsockname", descriptor)?.port === this.#localPort;
  }
}

/**
 * Makes this process's listeners on `port` accept a connection only once its first bytes have
 * arrived, or after about a second, so that `peek` finds them.
 */
export function deferAccepting(port: number): void {
  enableOnListeners(port, TCP_DEFER_ACCEPT);
}

/**
 * Sets TCP_NODELAY on the connections that arrive at `port` from now on; Deno cannot with TLS.
 * Otherwise the second part of a response may wait 40 ms for the client's delayed acknowledgment.
 */
export function sendWithoutDelay(port: number): void {
  enableOnListeners(port, TCP_NODELAY);
}

/** Whether a connection waits at one of this process's listeners on `port`. */
export function hasUnaccepted(port: number): boolean {
  return listenersOn(port).values().some((descriptor) =>
    (infoOf(descriptor)?.getUint32(INFO.unaccepted, IS_LITTLE_ENDIAN) ?? 0) > 0
  );
}

function enableOnListeners(port: number, option: number): void {
  for (const descriptor of listenersOn(port)) {
    callsOf()?.setsockopt(descriptor, IPPROTO_TCP, option, Int32Array.of(1), 4);
  }
}

function listenersOn(port: number): ReadonlySet<number> {
  const found = new Set<number>();
  findDescriptor((descriptor) => {
    const isListener = addressOf("getsockname", descriptor)?.port === port &&
      addressOf("getpeername", descriptor) === undefined;
    if (isListener) found.add(descriptor);
    return false;
  });
  return found;
}

function infoOf(descriptor: number): DataView | undefined {
  const bytes = new Uint8Array(INFO.size);
  const size = Uint32Array.of(bytes.length);
  const status = callsOf()?.getsockopt(descriptor, IPPROTO_TCP, TCP_INFO, bytes, size);
  return status === 0 ? new DataView(bytes.buffer) : undefined;
}

/** The limit on this process's file descriptors, as `ulimit -n` shows it. */
export function openFilesLimit(): number {
  const limits = new BigUint64Array(2);
  return callsOf()?.getrlimit(RLIMIT_NOFILE, limits) === 0 ? Number(limits[0]) : Infinity;
}

/**
 * Raises that limit as far as a process may. `deno run` does so itself, and an executable from `deno compile`
 * does not. After a refusal, the lower limit holds, and `openFilesLimit` reports it.
 */
export function raiseOpenFilesLimit(): void {
  const [calls, limits] = [callsOf(), new BigUint64Array(2)];
  if (calls?.getrlimit(RLIMIT_NOFILE, limits) === 0) {
    calls.setrlimit(RLIMIT_NOFILE, limits.copyWithin(0, 1));
  }
}

const IS_LITTLE_ENDIAN = true;

function callsOf(): Calls | undefined {
  return Deno.build.os === "linux" ? openCLibrary(SYMBOLS)?.symbols : undefined;
}

/** SO_RCVLOWAT wakes a reader from Linux 4.18 on. */
function openEmptySocket(): number {
  const [major = 0, minor = 0] = Deno.osRelease().split(".").map(Number);
  if (major * 1000 + minor < 4_018) return -1;
  return callsOf()?.socket(AF_UNIX, SOCK_DGRAM | O_NONBLOCK | O_CLOEXEC, 0) ?? -1;
}

function internalOf(object: object, description: string): number | undefined {
  const key = Object.getOwnPropertySymbols(object).find((each) => each.description === description);
  return key === undefined ? undefined : Reflect.get(object, key);
}

/** @returns -1 if none is wanted. */
function findDescriptor(isWanted: (descriptor: number) => boolean): number {
  const calls = callsOf();
  if (calls === undefined) return -1;
  const scan = (from: number, gapMax: number): number => {
    for (let descriptor = from, gap = 0; gap < gapMax; descriptor++, gap++) {
      NO_ROOM[0] = 0;
      if (calls.getsockname(descriptor, NO_ROOM, NO_ROOM) !== 0) continue;
      if (isWanted(descriptor)) return lastDescriptor = descriptor;
      gap = 0;
    }
    return -1;
  };
  const near = scan(lastDescriptor, 16);
  return near >= 0 ? near : scan(0, Math.min(GAP_MAX, openFilesLimit()));
}

/** Undefined unless the descriptor is an IP socket, and for `getpeername` a connected one. */
function addressOf(
  call: "getsockname" | "getpeername",
  descriptor: number,
): SocketAddress | undefined {
  const calls = callsOf();
  const address = new Uint8Array(28);
  if (calls?.[call](descriptor, address, Uint32Array.of(address.length)) !== 0) return undefined;
  const [family = 0] = new Uint16Array(address.buffer);
  if (family !== AF_INET && family !== AF_INET6) return undefined;
  return {
    port: new DataView(address.buffer).getUint16(2),
    get hostname(): string {
      const text = new Uint8Array(46);
      calls.inet_ntop(family, address.subarray(family === AF_INET ? 4 : 8), text, text.length);
      return new TextDecoder().decode(text.subarray(0, text.indexOf(0)));
    },
  };
}
