/**
 * Compares passwords with bcrypt hashes, one at a time, on a dedicated thread (bcrypt_worker.ts).
 * Each comparison takes 10 ms or more and must not delay other requests. Identical concurrent
 * checks share one result.
 */
import { FatalError, OperatingError } from "../base/errors.ts";
import type { HashCheck } from "./bcrypt_worker.ts";
import { startWorker } from "../os/deno_embedded_files.ts";

/** Maximum number of queued checks; further requests get status 503. */
const CHECKS_WAITING_MAX = 64;

/** Maximum queued checks per client, so that one password guesser cannot lock out all others. */
const CHECKS_PER_CLIENT_MAX = 16;

interface PendingCheck extends PromiseWithResolvers<boolean> {
  readonly client: string | undefined;
}

/** The queue of bcrypt checks and its worker thread. One per process. */
export class HashChecks {
  readonly #worker: Worker;
  readonly #waiting = new Map<string, PendingCheck>();
  #failure: FatalError | undefined;

  /** Starts the thread immediately: later the process may be out of file descriptors. */
  constructor() {
    this.#worker = startWorker(new URL("./bcrypt_worker.ts", import.meta.url), "dust-passwords");
    this.#worker.onmessage = ({ data }: MessageEvent<boolean>) => {
      // Results arrive in request order, which is also the insertion order of the map.
      const [first] = this.#waiting;
      if (first === undefined) return;
      this.#waiting.delete(first[0]);
      first[1].resolve(data);
    };
    this.#worker.onerror = (event) => {
      event.preventDefault();
      this.#failure = new FatalError(74, `The password thread crashed: ${event.message}`);
      for (const { reject } of this.#waiting.values()) reject(this.#failure);
    };
  }

  /**
   * Returns whether the password matches the hash. `address` is the client's IP address, or
   * undefined for a request forwarded by another node, which acts for many clients.
   * @throws {OperatingError} `overloaded`.
   * @throws {FatalError}
   */
  async check(request: HashCheck, address: string | undefined): Promise<boolean> {
    if (this.#failure !== undefined) throw this.#failure;
    const key = `${request.hash} ${request.password}`;
    const known = this.#waiting.get(key);
    if (known !== undefined) return await known.promise;
    const client = address === undefined ? undefined : clientAt(address);
    const ofClient = this.#waiting.values().filter((each) => each.client === client);
    if (
      this.#waiting.size >= CHECKS_WAITING_MAX ||
      (client !== undefined && ofClient.toArray().length >= CHECKS_PER_CLIENT_MAX)
    ) {
      throw new OperatingError("overloaded", "Cannot check password: too many checks are queued");
    }
    const result = { ...Promise.withResolvers<boolean>(), client };
    this.#waiting.set(key, result);
    this.#worker.postMessage(request);
    return await result.promise;
  }

  /** Terminates the thread. Pending checks never settle. */
  close(): void {
    this.#worker.terminate();
  }
}

/**
 * Maps an IP address to the client it counts against. An IPv6 client usually controls a whole /64
 * network, so only the first four of the eight groups are used.
 */
function clientAt(address: string): string {
  // An IPv4 address may be in IPv4-mapped form, `::ffff:192.0.2.1`.
  if (!address.includes(":") || address.includes(".")) return address;
  const [front = [], back = []] = address.split("::").map((part) => part.split(":"));
  const zeros = Array.from({ length: 8 - front.length - back.length }, () => "0");
  return [...front, ...zeros, ...back].slice(0, 4).join(":");
}
