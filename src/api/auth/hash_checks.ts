/**
 * Compares passwords with bcrypt hashes, one at a time, on a dedicated thread (bcrypt_worker.ts).
 * Each comparison takes 10 ms or more and must not delay other requests. Identical concurrent
 * checks share one result.
 */
import { OperatingError } from "../../base/errors/errors.ts";
import { WorkerThread } from "../../base/os/deno_worker_thread.ts";
import type { HashCheck, matches } from "./bcrypt_worker.ts";

/** Maximum number of queued checks; further requests get status 503. */
const CHECKS_WAITING_MAX = 64;

/** Maximum queued checks per client, so that one password guesser cannot lock out all others. */
const CHECKS_PER_CLIENT_MAX = 16;

interface PendingCheck {
  readonly promise: Promise<boolean>;
  readonly client: string | undefined;
}

/** The queue of bcrypt checks and its worker thread. One per process. */
export class HashChecks {
  #thread: WorkerThread<{ readonly matches: typeof matches }> | undefined;
  readonly #waiting = new Map<string, PendingCheck>();

  /**
   * Returns whether the password matches the hash. `address` is the client's IP address, or
   * undefined for a request forwarded by another node, which acts for many clients.
   * @throws {OperatingError} `overloaded`.
   * @throws {FatalError}
   */
  async check(request: HashCheck, address: string | undefined): Promise<boolean> {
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
    this.#thread ??= new WorkerThread(new URL("./bcrypt_worker.ts", import.meta.url));
    const promise = this.#thread.call("matches", request).finally(() => this.#waiting.delete(key));
    this.#waiting.set(key, { promise, client });
    return await promise;
  }

  /** Ends the thread. Pending checks never settle. */
  close(): void {
    this.#thread?.[Symbol.dispose]();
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
