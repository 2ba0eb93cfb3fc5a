/** One cluster or node for those tests of a file that change nothing but its tables and views. */
import { type ClusterOptions, mustExecute, TestCluster, values } from "./cluster.ts";
import type { TestNode } from "./process.ts";

/**
 * Call it at the top of a test file. The cluster starts at its first use, and stops after the last test.
 * @returns the function with which a test gets the cluster, without tables.
 */
export function shareCluster(size: number, options?: ClusterOptions): () => Promise<TestCluster> {
  let cluster: TestCluster | undefined;
  Deno.test.afterAll(() => cluster?.[Symbol.asyncDispose]());
  return async () => {
    if (cluster !== undefined) await dropTables((await cluster.leader()).node);
    return cluster ??= await TestCluster.start(size, options);
  };
}

export function shareNode(options?: ClusterOptions): () => Promise<TestNode> {
  const sharedCluster = shareCluster(1, options);
  return async () => (await (await sharedCluster()).leader()).node;
}

/** Drops views too. The newest go first, so that a child table precedes its parent. */
export async function dropTables(node: TestNode): Promise<void> {
  const sql = `SELECT json_group_array(format('DROP %s "%w"', type, name) ORDER BY rowid DESC)
    FROM sqlite_schema WHERE type IN ('table', 'view') AND name NOT GLOB 'sqlite_*'`;
  const [[drops]] = JSON.parse(await values({ node }, sql));
  await mustExecute({ node }, ["SELECT 1", ...JSON.parse(drops)]);
}
