/**
 * Dead-leader detection (E2): collects evidence that a peer's process has exited. The evidence is
 * that its streams ended without this node closing them, and that two connections to its address,
 * PROBE_GAP_MS apart, were refused. Anything else, such as a timeout or an unreachable host, is not
 * evidence, and the election timers decide.
 *
 * The kernel closes the connections and the listener of a killed process one after the other, so
 * the first probe may still connect. Probing is therefore repeated for up to PROBE_ROUNDS_MAX
 * rounds.
 */
import { runInBackground } from "../base/async/background.ts";
import type { Clock } from "../base/os/clock.ts";
import { PROBE_GAP_MS, PROBE_PAUSE_MS, PROBE_ROUNDS_MAX, PROBE_TIMEOUT_MS } from "./limits.ts";

/** The result of a connection attempt. */
export type ProbeResult = "refused" | "connected" | "unknown";

/** Attempts a connection. Must not reject. */
export type Probe = (address: string) => Promise<ProbeResult>;

/** Probes one peer. */
export class PeerDeathDetector {
  readonly #options: {
    readonly clock: Clock;
    readonly probe: Probe;
    readonly onBug: (error: unknown) => void;
  };
  #round: AbortController | undefined;

  constructor(options: {
    readonly clock: Clock;
    readonly probe: Probe;
    readonly onBug: (error: unknown) => void;
  }) {
    this.#options = options;
  }

  /** Starts probing `address`, unless probing is in progress. Calls `onGone` at most once. */
  begin(address: string, onGone: () => void): void {
    if (this.#round !== undefined) return;
    const controller = new AbortController();
    this.#round = controller;
    runInBackground(this.#runProbes(address, { onGone, signal: controller.signal }), (error) => {
      if (!controller.signal.aborted) this.#options.onBug(error);
    });
  }

  /** Stops probing, because the process is alive or the result is no longer needed. */
  cancel(): void {
    this.#round?.abort();
    this.#round = undefined;
  }

  async #runProbes(
    address: string,
    { onGone, signal }: { readonly onGone: () => void; readonly signal: AbortSignal },
  ): Promise<void> {
    const { clock, probe } = this.#options;
    for (let round = 0; round < PROBE_ROUNDS_MAX; round++) {
      const isRefused = async (): Promise<boolean> => (await probe(address)) === "refused";
      if (await isRefused()) {
        await clock.sleep(PROBE_GAP_MS, signal);
        if (await isRefused() && !signal.aborted) {
          this.#round = undefined;
          onGone();
          return;
        }
      }
      await clock.sleep(PROBE_PAUSE_MS, signal);
    }
    if (!signal.aborted) this.#round = undefined;
  }
}

/** Probes with a plain TCP connection, because gRPC hides why a connection failed. */
export async function probeByTcp(address: string): Promise<ProbeResult> {
  const at = address.lastIndexOf(":");
  const hostname = address.slice(0, at).replace(/^\[|\]$/g, "");
  const attempt = Deno.connect({ hostname, port: Number(address.slice(at + 1)) }).then(
    (connection): ProbeResult => {
      connection.close();
      return "connected";
    },
    (error): ProbeResult => error instanceof Deno.errors.ConnectionRefused ? "refused" : "unknown",
  );
  const { promise, resolve } = Promise.withResolvers<ProbeResult>();
  const timer = setTimeout(() => resolve("unknown"), PROBE_TIMEOUT_MS);
  try {
    return await Promise.race([attempt, promise]);
  } finally {
    clearTimeout(timer);
  }
}
