/**
 * Reopens a `node:net` listener that has stopped accepting connections.
 *
 * Defect (Deno 2.9.6): once the process runs out of file descriptors, a `node:net` server stops
 * accepting connections permanently and reports no error. Restarted cluster members could then
 * never reconnect.
 *
 * Workaround: probe the port periodically with a connection that sends nothing. If the probe is not
 * accepted, drop all connections, which frees descriptors, and reopen the port.
 *
 * Remove this file when Deno's `node:net` resumes accepting after EMFILE.
 */
import { Server } from "node:net";
import { assert } from "../../base/assert.ts";
import { runInBackground } from "../../base/background.ts";
import type { Clock, Timer } from "../clock.ts";
import { isOutOfFiles } from "./deno_out_of_files.ts";

/** The probe interval, and the number and length of the steps that a probe waits for accept. */
export const ACCEPT_CHECK_MS = 5_000;
export const ACCEPT_STEPS = 20;
export const ACCEPT_STEP_MS = 100;

/** Monitors one listening port. */
export class AcceptWatch {
  readonly #options: ConstructorParameters<typeof AcceptWatch>[0];
  readonly #address: { readonly host: string; readonly port: number };
  #acceptedCount = 0;
  /**
   * Whether a probe has connected since the port was last opened. A firewall may admit only other
   * members, in which case a failed probe proves nothing.
   */
  #isReachable = false;
  /** Whether the last probe failed because no file descriptor was available. */
  #isOutOfFiles = false;
  #timer: Timer | undefined;

  /** `listener` must already be bound. */
  constructor(options: {
    readonly listener: Server;
    readonly clock: Clock;
    /** Drops all connections that were accepted on the port. */
    readonly dropAll: () => void;
    readonly onBug: (error: unknown) => void;
  }) {
    this.#options = options;
    const address = options.listener.address();
    assert(typeof address === "object" && address !== null, "AcceptWatch: the port is not open");
    this.#address = { host: address.address, port: address.port };
    options.listener.on("connection", () => {
      this.#acceptedCount += 1;
    });
    // Still too few descriptors, or the old port is not closed yet. The next check retries.
    options.listener.on("error", () => undefined);
    this.#scheduleCheck();
  }

  /** Stops monitoring. Call before closing the port. */
  end(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #scheduleCheck(): void {
    const { clock, onBug } = this.#options;
    this.#timer = clock.startTimer(ACCEPT_CHECK_MS, () => runInBackground(this.#check(), onBug));
  }

  async #check(): Promise<void> {
    const { listener } = this.#options;
    const isHung = listener.listening && !(await this.#isAccepting()) &&
      (this.#isReachable || this.#isOutOfFiles);
    if (this.#timer === undefined) return;
    if (isHung || !listener.listening) this.#reopen();
    this.#scheduleCheck();
  }

  #reopen(): void {
    const { listener, dropAll } = this.#options;
    this.#isReachable = false;
    dropAll();
    // The HTTP/2 server's own close() would send GOAWAY to its clients (see
    // transport/grpc/close_without_goaway.ts).
    if (listener.listening) Server.prototype.close.call(listener);
    listener.listen(this.#address);
  }

  async #isAccepting(): Promise<boolean> {
    const { clock } = this.#options;
    const countBefore = this.#acceptedCount;
    this.#isOutOfFiles = false;
    this.#probe();
    // Count steps, not elapsed time: a pause of the whole process then uses up one step rather than
    // the entire wait.
    for (let step = 0; step < ACCEPT_STEPS && this.#acceptedCount === countBefore; step++) {
      await clock.sleep(ACCEPT_STEP_MS);
      if (this.#isOutOfFiles) this.#probe();
    }
    return this.#acceptedCount > countBefore;
  }

  #probe(): void {
    const { host: hostname, port } = this.#address;
    const attempt = Deno.connect({ hostname, port }).then(
      (connection) => {
        // The kernel completed the TCP handshake, whether or not Deno accepts the connection.
        this.#isReachable = true;
        this.#isOutOfFiles = false;
        connection.close();
      },
      (error) => {
        this.#isOutOfFiles = isOutOfFiles(error);
      },
    );
    runInBackground(attempt, this.#options.onBug);
  }
}
