/** Clients that keep inserting rows into `steady`, through one node, until they are disposed of. */
import { execute, type Member } from "./cluster.ts";
import { sleep } from "./process.ts";

export const STEADY_TABLE = "CREATE TABLE steady(value)";

/** Larger than the packets that a wrong MTU lets pass. */
const INSERT = ["INSERT INTO steady VALUES(?)", "x".repeat(1200)];

export class SteadyWrites implements AsyncDisposable {
  /** The `performance.now()` of each acknowledgement. */
  readonly timesMs: number[] = [];
  readonly errors: string[] = [];
  readonly #clients: Promise<unknown>;
  #isOver = false;

  constructor(target: Pick<Member, "node">, { clients, pauseMs } = { clients: 2, pauseMs: 20 }) {
    this.#clients = Promise.all(Array.from({ length: clients }, async () => {
      while (!this.#isOver) {
        const response = await execute(target, [INSERT]);
        if (response.includes('"rows_affected":1')) this.timesMs.push(performance.now());
        else this.errors.push(response);
        if (pauseMs > 0) await sleep(pauseMs);
      }
    }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true;
    await this.#clients;
  }
}
