/** Founds a test cluster with `--bootstrap-expect`, all nodes at once. */
import { TestCluster } from "./cluster.ts";
import { freePort, READY_MS_MAX, startNode, waitUntilReady } from "./process.ts";

/** Starts one node for each of `programs` (undefined for this build). The first one proposes. */
export async function foundCluster(
  programs: readonly (string | undefined)[],
  extraFlags: readonly string[] = [],
): Promise<TestCluster> {
  const folder = await Deno.makeTempDir({ prefix: "dust-cluster-" });
  const cluster = new TestCluster({ folder });
  const places = programs.map(() => ({
    httpAddress: `127.0.0.1:${freePort()}`,
    raftAddress: `127.0.0.1:${freePort()}`,
  }));
  const join = places.map(({ raftAddress }) => raftAddress).join();
  try {
    for (const [place, at] of places.entries()) {
      const [name, program] = [`n${place + 1}`, programs[place]];
      const [dataDirectory, ramDirectory] = [`${folder}/${name}`, `${folder}/ram-${name}`];
      await Deno.mkdir(ramDirectory, { mode: 0o700 });
      const flags = [
        ...["--bootstrap-expect", `${places.length}`, "--join", join],
        ...["--ram-dir", ramDirectory, ...extraFlags],
      ];
      const start = { nodeId: name, dataDirectory, at, flags, program, isNotAwaited: true };
      const node = await startNode(start);
      cluster.members.push({ name, dataDirectory, flags, environment: {}, program, node });
    }
    for (const { node } of cluster.members) await waitUntilReady(node, READY_MS_MAX);
    return cluster;
  } catch (error) {
    await cluster[Symbol.asyncDispose]();
    throw error;
  }
}
