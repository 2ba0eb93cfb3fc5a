/** New clusters of Dust or rqlited with default settings, for figures that compare the two. */
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { eventually, TestCluster } from "../support/cluster.ts";
import { inMemoryGroup } from "../support/memory_group.ts";
import { freePort, isReady } from "../support/process.ts";
import { AUTHORIZATION, prepareProduction } from "../support/production.ts";
import { type ProxyName, startProxy } from "../support/proxies.ts";

export interface Server {
  readonly url: string;
  readonly pid: number;
}

export interface Cluster extends AsyncDisposable {
  /** Followers first, and the leader last. */
  readonly servers: readonly Server[];
  readonly leader: Server;
}

export async function dust(
  nodeCount: number,
  flags: readonly string[],
  program?: string,
  memoryBytes?: number,
): Promise<Cluster> {
  await using stack = new AsyncDisposableStack();
  const groups = stack.use(new DisposableStack());
  const under = () => memoryBytes === undefined ? [] : inMemoryGroup(memoryBytes, groups);
  const ramFolder = await Deno.makeTempDir({ dir: "/dev/shm", prefix: "dust-figures-" });
  stack.defer(() => Deno.remove(ramFolder, { recursive: true }));
  // Test nodes have one HTTP thread, whatever the machine.
  const own = program === undefined
    ? { flags: ["--http-threads=0", ...flags] }
    : { flags, program };
  const cluster = stack.use(await TestCluster.start(nodeCount, { ...own, ramFolder, under }));
  const leader = await cluster.leader();
  const servers = [...cluster.others(leader), leader].map(({ node }) => node);
  return Object.assign(stack.move(), { servers, leader: leader.node });
}

/** Three nodes as in docs/production.md. The proxies list the leader last. */
export async function dustInProduction() {
  await using stack = new AsyncDisposableStack();
  const setUp = stack.use(await prepareProduction(stack.use(new TemporaryFolder()).path));
  const { servers, leader } = stack.use(await dust(3, setUp.flags));
  const nodes = servers.map(({ url }) => new URL(url).host);
  const client = { authorization: AUTHORIZATION, caCerts: setUp.caCerts };
  const start = async (name: ProxyName) => {
    const { url, pid } = stack.use(startProxy(name, { ...setUp, nodes }));
    await eventually(() => isReady(url), name);
    return { url, pid, ...client };
  };
  const proxies = { haproxy: await start("haproxy"), nginx: await start("nginx") };
  return Object.assign(stack.move(), {
    setUp,
    servers,
    leader: { ...leader, ...client },
    ...proxies,
  });
}

export async function rqlited(
  nodeCount: number,
  program: string,
  flags: readonly string[] = [],
): Promise<Cluster> {
  await using stack = new AsyncDisposableStack();
  const folder = stack.use(new TemporaryFolder());
  const servers: Server[] = [];
  let join: readonly string[] | undefined;
  for (let number = 1; number <= nodeCount; number++) {
    const [http, raft] = [`127.0.0.1:${freePort()}`, `127.0.0.1:${freePort()}`];
    const addresses = ["-http-addr", http, "-raft-addr", raft, ...join ?? []];
    const args = [...addresses, ...flags, folder.file(`${number}`)];
    const child = new Deno.Command(program, { args, stdout: "null", stderr: "null" }).spawn();
    let hasEnded = false;
    const ended = child.status.then(() => hasEnded = true);
    // After SIGTERM it would finish a load first.
    stack.defer(async () => {
      if (!hasEnded) child.kill("SIGKILL");
      await ended;
    });
    const url = `${flags.includes("-http-cert") ? "https" : "http"}://${http}`;
    await eventually(() => isReady(url), "rqlited");
    servers.unshift({ url, pid: child.pid });
    join ??= ["-join", raft];
  }
  return Object.assign(stack.move(), { servers, leader: servers.at(-1) as Server });
}
