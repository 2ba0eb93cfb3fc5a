/**
 * The cluster under test: its nodes, the links between them, and direct access for the judge that
 * bypasses all faults.
 */
import { ChaosNode } from "./chaos_node.ts";
import { TestNetwork } from "../support/test_network.ts";

const READY_MS_MAX = 60_000;
const ASK_MS_MAX = 5_000;

export class ChaosCluster {
  readonly nodes: ChaosNode[] = [];
  readonly network = new TestNetwork();

  constructor(folder: string, modes: readonly boolean[]) {
    modes.forEach((isOnDisk, place) => {
      const name = `n${place + 1}`;
      this.nodes.push(new ChaosNode({ name, folder, isOnDisk }, this.network));
    });
  }

  /** Starts all nodes, and waits until each is ready. */
  async start(): Promise<void> {
    for (const node of this.nodes) {
      this.startNode(node);
      await this.untilReady(node);
    }
  }

  /**
   * Starts a node; a new one joins through any other node. The others are listed even if all are
   * down, because a new node without join addresses would bootstrap its own cluster.
   */
  startNode(node: ChaosNode, tracer?: readonly string[]): void {
    const others = this.nodes.filter((each) => each !== node && each.hasBegun);
    const join = others.map((each) => each.advertisedRaftAddress).join(",");
    node.start({
      join: join === "" ? undefined : join,
      ...(tracer === undefined ? {} : { tracer }),
    });
  }

  /** Whether a majority of the nodes are running voters that can all reach each other. */
  hasConnectedMajority(): boolean {
    const names = this.nodes
      .filter((node) => node.isRunning && node.hasAnswered && node.membership === "voter")
      .map(({ site }) => site.name);
    let groups: (readonly string[])[] = [[]];
    for (const name of names) {
      const joinable = groups.filter((group) =>
        group.every((other) => this.network.areConnected(name, other))
      );
      groups = [...groups, ...joinable.map((group) => [...group, name])];
    }
    return groups.some(({ length }) => length > this.nodes.length / 2);
  }

  /** @throws {Error} on timeout. */
  async untilReady(node: ChaosNode): Promise<void> {
    const untilMs = performance.now() + READY_MS_MAX;
    while (performance.now() < untilMs) {
      if (await get(`${node.directUrl}/readyz`) !== undefined) return;
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    throw new Error(`${node.site.name} is not ready after ${READY_MS_MAX} ms`);
  }

  /** The leader according to the nodes; undefined if none knows of one. */
  async leader(): Promise<ChaosNode | undefined> {
    for (const { directUrl, isRunning } of this.nodes) {
      if (!isRunning) continue;
      const text = await get(`${directUrl}/status?key=store.leader.node_id`);
      const found = this.nodes.find(({ site }) => JSON.stringify(site.name) === text);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  async close(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill("SIGKILL")));
    this.network[Symbol.dispose]();
  }
}

/** The body of a GET that returns 200; undefined otherwise. */
export async function get(url: string): Promise<string | undefined> {
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(ASK_MS_MAX) });
    const text = await response.text();
    return response.ok ? text : undefined;
  } catch {
    // The node is unreachable.
    return undefined;
  }
}
