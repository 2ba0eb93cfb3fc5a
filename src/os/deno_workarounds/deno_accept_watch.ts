/**
 * Keeps a port of node:net open where the runtime does not: when the process has no file descriptors left, Deno 2.9.6
 * accepts nobody there any more, for good, and tells nobody. Members of a cluster that restart could not come back. So the
 * port is asked now and then by a connection that says nothing. Where that is not let in, all who are connected are
 * dropped, which frees descriptors, and the port is opened again.
 */
import { Server } from "node:net";
import { assert } from "../../base/assert.ts";
import { runInBackground } from "../../base/background.ts";
import type { Clock, Timer } from "../clock.ts";
import { isOutOfFiles } from "./deno_out_of_files.ts";

/** How often the port is looked at, and for how many steps of what length a connection may wait to be let in. */
export const ACCEPT_CHECK_MS = 5_000;
export const ACCEPT_STEPS = 20;
export const ACCEPT_STEP_MS = 100;

/** See the file's header. One per port. */
export class AcceptWatch {
  readonly #options: ConstructorParameters<typeof AcceptWatch>[0];
  readonly #place: { readonly host: string; readonly port: number };
  #acceptedCount = 0;
  /** Whether this node reached its own port since it was last opened: a firewall may allow that to other members alone. */
  #isReachable = false;
  /** Whether there was no descriptor even to look. */
  #isOutOfFiles = false;
  #timer: Timer | undefined;

  /** `listener` is bound. */
  constructor(options: {
    readonly listener: Server;
    readonly clock: Clock;
    /** Drops all connections that came through the port. */
    readonly dropAll: () => void;
    readonly onBug: (error: unknown) => void;
  }) {
    this.#options = options;
    const place = options.listener.address();
    assert(typeof place === "object" && place !== null, "AcceptWatch: the port is not open");
    this.#place = { host: place.address, port: place.port };
    options.listener.on("connection", () => {
      this.#acceptedCount += 1;
    });
    // Too few descriptors still, or the old port is not closed yet: the next look tries again.
    options.listener.on("error", () => undefined);
    this.#plan();
  }

  /** The port is about to be closed. */
  end(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #plan(): void {
    const { clock, onBug } = this.#options;
    this.#timer = clock.startTimer(ACCEPT_CHECK_MS, () => runInBackground(this.#look(), onBug));
  }

  async #look(): Promise<void> {
    const { listener } = this.#options;
    const isStuck = listener.listening && !(await this.#isLetIn()) &&
      (this.#isReachable || this.#isOutOfFiles);
    if (this.#timer === undefined) return;
    if (isStuck || !listener.listening) this.#openAgain();
    this.#plan();
  }

  #openAgain(): void {
    const { listener, dropAll } = this.#options;
    this.#isReachable = false;
    dropAll();
    // That of HTTP/2 would say goodbye to those who are connected (transport/grpc/close_without_goaway.ts).
    if (listener.listening) Server.prototype.close.call(listener);
    listener.listen(this.#place);
  }

  async #isLetIn(): Promise<boolean> {
    const { clock } = this.#options;
    const countBefore = this.#acceptedCount;
    this.#isOutOfFiles = false;
    this.#knock();
    // In steps: a pause of the whole process takes one of them, not the time of who came meanwhile.
    for (let step = 0; step < ACCEPT_STEPS && this.#acceptedCount === countBefore; step++) {
      await clock.sleep(ACCEPT_STEP_MS);
      if (this.#isOutOfFiles) this.#knock();
    }
    return this.#acceptedCount > countBefore;
  }

  #knock(): void {
    const { host: hostname, port } = this.#place;
    const attempt = Deno.connect({ hostname, port }).then(
      (connection) => {
        // The system has answered for the runtime.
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
