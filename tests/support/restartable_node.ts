/**
 * A single node that a test starts many times on one data directory, with different flags.
 */
import { strictEqual } from "node:assert/strict";
import { dust, type Outcome, startNode, type StartOptions, type TestNode } from "./process.ts";

export class RestartableNode implements AsyncDisposable {
  readonly #folder = Deno.makeTempDirSync({ prefix: "dust-test-" });
  readonly #flags: readonly string[];
  readonly dataDirectory: string;
  readonly ramDirectory = `${this.#folder}/memory`;
  #node: TestNode | undefined;

  /** `flags` are passed at every start. The caller must remove a `dataDirectory` that it gives. */
  constructor(options: Pick<StartOptions, "flags" | "dataDirectory"> = {}) {
    this.dataDirectory = options.dataDirectory ?? `${this.#folder}/data`;
    const { flags = [] } = options;
    this.#flags = ["--ram-dir", this.ramDirectory, "--raft-log-level", "INFO", ...flags];
    Deno.mkdirSync(this.ramDirectory, { mode: 0o700 });
  }

  /** The process that was started last. */
  get process(): TestNode {
    if (this.#node === undefined) throw new Error("RestartableNode: never started");
    return this.#node;
  }

  /** @throws {Error} with the node's output if it does not become ready. */
  async start(flags: readonly string[] = [], options: StartOptions = {}): Promise<void> {
    this.#node = await startNode({
      ...options,
      ...(this.#node === undefined ? {} : { at: this.#node }),
      dataDirectory: this.dataDirectory,
      flags: [...this.#flags, ...flags],
    });
  }

  /** Sends SIGTERM and expects status 0. @returns the node's log. */
  async stop(): Promise<string> {
    strictEqual((await this.process.stop("SIGTERM")).code, 0, this.process.log());
    return this.process.log();
  }

  async kill(): Promise<void> {
    await this.process.stop("SIGKILL");
  }

  /** Deletes what a reboot loses or invalidates: the RAM folder and the progress file. */
  reboot(): void {
    Deno.removeSync(this.ramDirectory, { recursive: true });
    Deno.mkdirSync(this.ramDirectory, { mode: 0o700 });
    Deno.removeSync(`${this.dataDirectory}/state/progress`);
  }

  /** Runs one statement. @returns its error, or else its rows, as JSON. */
  async sql(statement: string): Promise<string> {
    const body = JSON.stringify([statement]);
    const response = await fetch(`${this.process.url}/db/request`, { method: "POST", body });
    const text = await response.text();
    strictEqual(response.status, 200, text);
    const [{ error, values = [] }] = JSON.parse(text).results;
    return JSON.stringify(error ?? values);
  }

  /** Runs a command such as `dust check` on the directory. */
  offline(command: string, ...flags: readonly string[]): Promise<Outcome> {
    return dust(command, "--ram-dir", this.ramDirectory, ...flags, this.dataDirectory);
  }

  /** The generations in the data directory. */
  generations(): readonly string[] {
    const names = [...Deno.readDirSync(`${this.dataDirectory}/state`)].map(({ name }) => name);
    return names.filter((name) => /^\d+$/.test(name)).sort();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#node?.stop("SIGKILL");
    await Deno.remove(this.#folder, { recursive: true });
  }
}
