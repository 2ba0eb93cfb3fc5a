/**
 * Nodes that find each other by DNS (`--disco-mode`), as rqlite's manifests for Kubernetes start them: by a short
 * name, which the system completes. After a restart each has another address, as pods do. Each node sees a
 * resolv.conf of the test's own, which takes root.
 */
import { deepStrictEqual, ok } from "node:assert/strict";
import { eventually, execute, get, type Member, values } from "../support/cluster.ts";
import { NameServer } from "../support/fakes/name_server.ts";
import { startNode } from "../support/process.ts";

const NAME_SERVER = "127.0.0.53";
const RESOLVER = `nameserver ${NAME_SERVER}\nsearch nowhere.test test\noptions ndots:5\n`;
const VOTERS = ["a", "b", "c"];
const ALL = ["--disco-mode=dns", '--disco-config={"name":"dust-nodes"}', "--bootstrap-expect=3"];
const REPLICA = [
  ...["--disco-mode=dns-srv", '--disco-config={"name":"dust-nodes","service":"raft"}'],
  "--raft-non-voter",
];

/** Whether this machine lets the test give a process another resolv.conf, and answer names. */
async function mayResolve(): Promise<boolean> {
  const mount = ["-m", "mount", "--bind", "/etc/hosts", "/etc/resolv.conf"];
  try {
    const { success } = new Deno.Command("unshare", { args: mount, stderr: "null" }).outputSync();
    if (!success) return false;
    await using server = new NameServer({ hosts: {}, services: {} });
    await server.listen(NAME_SERVER);
    return true;
  } catch (error) {
    // No such command, or a port that this user may not have or somebody else has.
    if (error instanceof Error && "code" in error) return false;
    throw error;
  }
}

function freePort(): number {
  using listener = Deno.listen({ hostname: NAME_SERVER, port: 0 });
  return listener.addr.port;
}

Deno.test({
  name:
    "nodes form a cluster by the name of all, and find each other again when all have new addresses",
  ignore: !(await mayResolve()),
  fn: async () => {
    const folder = await Deno.makeTempDir({ prefix: "dust-discovery-" });
    const [httpPort, raftPort] = [freePort(), freePort()];
    const hosts: Record<string, string[]> = {};
    const services = { "_raft._tcp.dust-nodes.test": [{ host: "voters.test", port: raftPort }] };
    await using server = new NameServer({ hosts, services });
    await server.listen(NAME_SERVER);
    await Deno.writeTextFile(`${folder}/resolv.conf`, RESOLVER);
    const mount = 'mount --bind "$0" /etc/resolv.conf && exec "$@"';
    const start = async (name: string, host: string, options: string[]): Promise<Member> => {
      const dataDirectory = `${folder}/${name}`;
      const flags = [...options, "--insecure-peers", "--ram-dir", `${folder}/ram-${name}`];
      await Deno.mkdir(`${folder}/ram-${name}`, { mode: 0o700, recursive: true });
      const node = await startNode({
        nodeId: name,
        dataDirectory,
        at: { httpAddress: `${host}:${httpPort}`, raftAddress: `${host}:${raftPort}` },
        flags,
        under: ["unshare", "-m", "sh", "-c", mount, `${folder}/resolv.conf`],
      });
      return { name, dataDirectory, flags, environment: {}, program: undefined, node };
    };
    let members: Member[] = [];
    try {
      for (const network of ["127.0.1", "127.0.2"]) {
        const voters = VOTERS.map((_, at) => `${network}.${at + 1}`);
        hosts["dust-nodes.test"] = voters;
        hosts["voters.test"] = voters;
        members = await Promise.all(
          VOTERS.map((name, at) => start(name, voters[at] ?? "", ALL)),
        );
        members.push(await start("replica", `${network}.9`, REPLICA));
        const [first] = members;
        const last = members.at(-1);
        ok(first !== undefined && last !== undefined);
        await execute(first, [
          "CREATE TABLE IF NOT EXISTS t(a)",
          `INSERT INTO t VALUES('${network}')`,
        ]);
        await eventually(async () => {
          const ids = Object.keys(JSON.parse(await get(first, "/nodes?nonvoters")));
          return ids.sort().join() === [...VOTERS, "replica"].join();
        }, "all members to be known");
        const facts = JSON.parse(await get(last, "/status?key=disco"));
        deepStrictEqual(facts.last_addresses, voters.map((host) => `${host}:${raftPort}`));
        await eventually(
          async () => (await values(last, "SELECT max(a) FROM t")) === `[["${network}"]]`,
          "the replica",
        );
        for (const { node } of members) await node.stop("SIGKILL");
      }
    } finally {
      for (const { node } of members) await node.stop("SIGKILL");
      await Deno.remove(folder, { recursive: true });
    }
  },
});
