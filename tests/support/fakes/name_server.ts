/**
 * A DNS server for tests (RFC 1035, 2782). It answers A and SRV queries from a given zone.
 */
import { createSocket } from "node:dgram";
import { findMissingProgram } from "../toolchains.ts";

const HEADER_BYTES = 12;
const PORT = 53;
const TYPE_A = 1;
const TYPE_SRV = 33;
const CLASS_INTERNET = 1;
/** Header flags of a response to a recursive query. */
const FLAGS = 0x8180;
const NO_SUCH_NAME = 3;
const POINTER_TO_QUESTION = 0xc000 | HEADER_BYTES;

/** The DNS records to serve. */
export interface Zone {
  /** IPv4 addresses by host. */
  readonly hosts: Readonly<Record<string, readonly string[]>>;
  /** Hosts and ports by service. */
  readonly services: Readonly<Record<string, readonly { host: string; port: number }[]>>;
}

/** Serves until disposed. */
export class NameServer implements AsyncDisposable {
  readonly #socket = createSocket("udp4");
  readonly #zone: Zone;

  constructor(zone: Zone) {
    this.#zone = zone;
  }

  /** @throws {Error} if the address cannot be bound. */
  async listen(address: string): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#socket.once("error", reject);
    this.#socket.bind(PORT, address, resolve);
    await promise;
    this.#socket.on("message", (query, { port, address }) => {
      this.#socket.send(this.#answer(query), port, address);
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#socket.close(resolve);
    await promise;
  }

  #answer(query: Uint8Array): Uint8Array {
    const { name, type, end } = readQuestion(query);
    const hosts = this.#zone.hosts[name];
    const services = this.#zone.services[name];
    const records = type === TYPE_A
      ? (hosts ?? []).map((address) => address.split(".").map(Number))
      : type === TYPE_SRV
      ? (services ?? []).map(({ host, port }) => [...numbers(0, 0, port), ...labels(host)])
      : [];
    const code = hosts === undefined && services === undefined ? NO_SUCH_NAME : 0;
    return Uint8Array.from([
      ...query.subarray(0, 2),
      ...numbers(FLAGS | code, 1, records.length, 0, 0),
      ...query.subarray(HEADER_BYTES, end),
      ...records.flatMap((data) => {
        const lifetime = numbers(0, 1);
        const head = numbers(POINTER_TO_QUESTION, type, CLASS_INTERNET);
        return [...head, ...lifetime, ...numbers(data.length), ...data];
      }),
    ]);
  }
}

/** Parses the queried name and type, and the offset at which the question ends. */
function readQuestion(query: Uint8Array): { name: string; type: number; end: number } {
  const parts: string[] = [];
  let at = HEADER_BYTES;
  for (let size = query[at] ?? 0; size > 0; size = query[at] ?? 0) {
    parts.push(new TextDecoder().decode(query.subarray(at + 1, at + 1 + size)));
    at += 1 + size;
  }
  const type = (query[at + 1] ?? 0) << 8 | (query[at + 2] ?? 0);
  return { name: parts.join(".").toLowerCase(), type, end: at + 5 };
}

function labels(name: string): number[] {
  const parts = name.split(".").map((part) => [...new TextEncoder().encode(part)]);
  return [...parts.flatMap((part) => [part.length, ...part]), 0];
}

/** Encodes each value in 16 bits. */
function numbers(...values: readonly number[]): number[] {
  return values.flatMap((value) => [value >> 8, value & 255]);
}

/** The reason why a test cannot serve names at `address` to a process with its own resolv.conf. */
export async function reasonAgainstNameServer(address: string): Promise<string | undefined> {
  if (findMissingProgram("unshare -m mount --bind /etc/hosts /etc/resolv.conf") !== undefined) {
    return "needs root and mount namespaces";
  }
  try {
    await using server = new NameServer({ hosts: {}, services: {} });
    await server.listen(address);
    return undefined;
  } catch (error) {
    if (error instanceof Error && "code" in error) return `cannot serve names: ${error.message}`;
    throw error;
  }
}
