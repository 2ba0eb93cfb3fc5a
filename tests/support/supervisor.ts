/**
 * Restarts the members of a test cluster whenever their processes exit, as systemd or a container runtime does.
 */
import { runInBackground } from "../../src/base/async/background.ts";
import { type Member, ramDirectoryOf } from "./cluster.ts";
import { sleep, startNode } from "./process.ts";

const POLL_MS = 20;

/** Dispose of it before the cluster. */
export class Supervisor implements AsyncDisposable {
  /** By member name. */
  readonly restarts = new Map<string, number>();
  /** Added to each member's flags at its next restart. */
  flags: readonly string[] = [];
  readonly #logs = new Map<string, string>();
  readonly #loops: Promise<void>[];
  readonly #losesMemory: boolean;
  #isStopped = false;

  /** `losesMemory`: each restart finds an empty RAM folder, as a new container does. */
  constructor(members: readonly Member[], { losesMemory = false } = {}) {
    this.#losesMemory = losesMemory;
    this.#loops = members.map((member) => this.#supervise(member));
    // A failure is thrown by the disposal.
    for (const loop of this.#loops) runInBackground(loop, () => void (this.#isStopped = true));
  }

  /** What all processes of the member have logged. */
  log(member: Member): string {
    return (this.#logs.get(member.name) ?? "") + member.node.log();
  }

  async #supervise(member: Member): Promise<void> {
    const { name: nodeId, dataDirectory } = member;
    for (; !this.#isStopped; await sleep(POLL_MS)) {
      if (member.node.ended() === undefined) continue;
      await member.node.stop("SIGKILL");
      if (this.#losesMemory) {
        await Deno.remove(ramDirectoryOf(member), { recursive: true });
        await Deno.mkdir(ramDirectoryOf(member), { mode: 0o700 });
      }
      const { environment, program, node: at } = member;
      const flags = [...member.flags, ...this.flags];
      const options = { nodeId, dataDirectory, at, flags, environment, program };
      const node = await startNode({ ...options, isNotAwaited: true });
      this.#logs.set(nodeId, this.log(member));
      member.node = node;
      this.restarts.set(nodeId, (this.restarts.get(nodeId) ?? 0) + 1);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }
}
