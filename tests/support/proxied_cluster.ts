/**
 * A test cluster whose members reach each other only through a `TestNetwork`, in which they have
 * their own names. Clients connect directly.
 */
import { type ClusterOptions, type Member, TestCluster } from "./cluster.ts";
import { freePort, READY_MS_MAX, startNode, type TestNode, waitUntilReady } from "./process.ts";
import { TestNetwork } from "./test_network.ts";

type ProxiedOptions = Pick<ClusterOptions, "flags">;

export class ProxiedCluster extends TestCluster {
  readonly network = new TestNetwork();
  readonly #folder: string;
  readonly #flags: readonly string[];
  /** The advertised Raft addresses. */
  readonly #addresses: string[] = [];

  constructor(options: ProxiedOptions & { readonly folder: string }) {
    super(options);
    this.#folder = options.folder;
    this.#flags = options.flags ?? [];
  }

  static override async start(size: number, options: ProxiedOptions = {}): Promise<ProxiedCluster> {
    const folder = await Deno.makeTempDir({ prefix: "dust-cluster-" });
    const cluster = new ProxiedCluster({ ...options, folder });
    try {
      for (let count = 1; count <= size; count++) await cluster.add(`n${count}`);
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  override async add(
    name: string,
    flags: readonly string[] = [],
    environment: Member["environment"] = {},
  ): Promise<Member> {
    const at = { httpAddress: `127.0.0.1:${freePort()}`, raftAddress: `127.0.0.1:${freePort()}` };
    const join = this.#addresses.length === 0 ? [] : ["--join", this.#addresses.join(",")];
    const address = this.network.expose({ name, target: at.raftAddress });
    this.#addresses.push(address);
    const ramDirectory = `${this.#folder}/ram-${name}`;
    await Deno.mkdir(ramDirectory, { mode: 0o700 });
    const own = ["--raft-adv-addr", address, "--ram-dir", ramDirectory];
    const settings = {
      name,
      dataDirectory: `${this.#folder}/${name}`,
      flags: [...this.#flags, ...flags, ...join, ...own],
      environment,
      program: undefined,
    };
    const member = { ...settings, node: await this.#launch(settings, at) };
    this.members.push(member);
    await waitUntilReady(member.node, READY_MS_MAX);
    return member;
  }

  override async restart(member: Member, flags: readonly string[] = []): Promise<void> {
    member.node = await this.#launch(
      { ...member, flags: [...member.flags, ...flags] },
      member.node,
    );
    await waitUntilReady(member.node, READY_MS_MAX);
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    using _network = this.network;
    await super[Symbol.asyncDispose]();
  }

  /** Does not wait for readiness, because the network must know the process before it connects. */
  async #launch(
    { name, ...settings }: Omit<Member, "node">,
    at: Pick<TestNode, "httpAddress" | "raftAddress">,
  ): Promise<TestNode> {
    const node = await startNode({ ...settings, nodeId: name, at, isNotAwaited: true });
    this.network.setProcess(name, node.pid);
    return node;
  }
}
