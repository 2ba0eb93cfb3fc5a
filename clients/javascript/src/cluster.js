// @ts-check
/** Chooses the node for each request, and notices one that is frozen or cut off. */

const SEARCH_INTERVAL_MS = 10_000;
const SEARCH_AFTER_FAILURE_MS = 500;
const CLOCK_MS_MAX = 30_000;
const CHECK_INTERVAL_MS = 1_000;
const CHECK_MS_MAX = 3_000;

export class Cluster {
  #keepOrder;
  #connectTimeoutMs;
  #preferred = 0;
  #searchAtMs = 0;
  /** When the cluster's time was read, and its distance from the monotonic clock. */
  #clock = { readAtMs: 0, offsetMs: /** @type {number | undefined} */ (undefined) };
  /** @type {Map<string, Promise<Response>>} The running health check of each node. */
  #checks = new Map();

  /** @param {readonly string[]} urls @param {import("../types/fetch.d.ts").FetchOptions} options */
  constructor(urls, { keepOrder = false, connectTimeoutMs = 10_000, fetch: send }) {
    this.origins = Array.isArray(urls) ? urls.map(originOf) : [];
    if (this.origins.length === 0) throw new TypeError("createFetch needs an array of URLs");
    this.fetch = send ?? ((url, init) => fetch(url, init));
    this.#keepOrder = keepOrder;
    this.#connectTimeoutMs = connectTimeoutMs;
  }

  /** The nodes for one request. @param {string | undefined} authorization */
  failover(authorization) {
    const count = this.origins.length;
    if (count > 1 && performance.now() >= this.#searchAtMs) {
      this.#searchAtMs = performance.now() + SEARCH_INTERVAL_MS;
      // Any node can serve the request, so it need not wait for the search.
      this.#search(authorization ? { authorization } : {});
    }
    let [at, failures, untilMs] = [this.#preferred, 0, Infinity];
    const failover = {
      node: String(this.origins[at]),
      /** Call after a failure. Resolves with whether to try `node`. @param {boolean} mayRepeat */
      next: async (mayRepeat) => {
        if (this.#preferred === at) {
          this.#preferred = (at + 1) % count;
          this.#searchAtMs = performance.now() + SEARCH_AFTER_FAILURE_MS;
        }
        at = (at + 1) % count;
        failover.node = String(this.origins[at]);
        untilMs = Math.min(untilMs, performance.now() + this.#connectTimeoutMs);
        if (!mayRepeat || ++failures % count !== 0) return mayRepeat;
        const pauseMs = Math.min(10 * 2 ** (failures / count), 500);
        if (performance.now() + pauseMs > untilMs) return false;
        await new Promise((resolve) => setTimeout(resolve, pauseMs));
        return true;
      },
    };
    return failover;
  }

  /** An `Idempotency-Key`; undefined if the node has not told the time. @param {string} node */
  async newKey(node) {
    // Unlike the monotonic clock, this one shows a suspended machine. Tests may freeze both.
    const ageMs = Date.now() - this.#clock.readAtMs;
    if (ageMs <= 0 || ageMs >= (this.#clock.offsetMs === undefined ? 1_000 : CLOCK_MS_MAX)) {
      const time = (await this.#check(node)).headers.get("dust-time");
      const offsetMs = time ? Number(time) - performance.now() : undefined;
      this.#clock = { readAtMs: Date.now(), offsetMs };
    }
    const { offsetMs } = this.#clock;
    if (offsetMs === undefined) return undefined;
    return `dust-${Math.floor(performance.now() + offsetMs)}-${crypto.randomUUID()}`;
  }

  /**
   * Aborts `work` if the node stops answering health checks, which a long statement does not cause.
   * @template T @param {string} node @param {AbortSignal} signal
   * @param {(signal: AbortSignal) => Promise<T>} work
   */
  async watch(node, signal, work) {
    signal.throwIfAborted();
    const abort = new AbortController();
    signal.addEventListener("abort", () => abort.abort(signal.reason));
    const timer = setInterval(() =>
      this.#check(node).catch((error) => {
        // A stopping node refuses new connections at once, but completes its requests.
        if (error.name !== "TimeoutError" || isDone) return;
        abort.abort(new Error(`${node} does not answer health checks`));
      }), CHECK_INTERVAL_MS);
    let isDone = false;
    try {
      return await work(abort.signal);
    } finally {
      isDone = true;
      clearInterval(timer);
    }
  }

  /** @param {string} node */
  #check(node) {
    const check = this.#checks.get(node) ??
      this.#get(`${node}/health`, {}).finally(() => this.#checks.delete(node));
    this.#checks.set(node, check);
    return check;
  }

  /** @param {Record<string, string>} headers */
  async #search(headers) {
    const count = this.origins.length;
    const [first, path] = this.#keepOrder ? [0, "/readyz"] : [this.#preferred, "/readyz?leader"];
    for (let at = first; at < first + count; at++) {
      const response = await this.#get(this.origins[at % count] + path, headers).catch(() => null);
      // Without the permission `ready`, a node that runs has to do.
      if (response?.ok || response?.status === 401) return void (this.#preferred = at % count);
    }
  }

  /** @param {string} url @param {Record<string, string>} headers */
  async #get(url, headers) {
    const response = await this.fetch(url, { headers, signal: AbortSignal.timeout(CHECK_MS_MAX) });
    await response.arrayBuffer();
    return response;
  }
}

/** No error shows a URL, because it may have a password. @param {string} url */
function originOf(url) {
  if (!/^\s*https?:\/\//i.test(url) || !URL.canParse(url)) {
    throw new TypeError("createFetch needs URLs such as http://HOST:4001 or https://HOST:4001");
  }
  return new URL(url).origin;
}
