/**
 * Bootstrap promises (M2): a node holds one at a time, keeps it across a crash, and is released
 * only by the proposer. Without any one of these, the same nodes could bootstrap two clusters.
 */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { FatalError, OperatingError } from "../../base/errors/errors.ts";
import { nodeId } from "../../base/names/ids.ts";
import { encodeGenesis } from "../../command/genesis.ts";
import type { MemberRow } from "../../command/member_table.ts";
import { parseConfig } from "../../config/config.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import type {
  BootstrapPromiseRequest,
  BootstrapPromiseResponse,
  PeerRequest,
} from "../../transport/rpc/peer_calls.ts";
import type { LocalIdentity } from "../../transport/peer_identity.ts";
import type { PeerNetwork } from "../../transport/peer_network.ts";
import { encodeConfiguration, votersOnly } from "../../raft/membership/configuration.ts";
import { NO_NODE } from "../../raft/types.ts";
import { SimFileSystem } from "../../../tests/harnesses/sim/sim_file_system.ts";
import { fixedAddresses } from "../../services/discovery/discovery.ts";
import { ClusterBootstrap, type ClusterBootstrapOptions } from "./cluster_bootstrap.ts";

const FLAGS = ["--bootstrap-expect", "3", "--join", "a:1,b:1,c:1,d:1", "--node-id", "b", "/data"];
const [ONE, TWO] = [bytes(1), bytes(2)];
const GENESIS = encodeGenesis({
  configuration: encodeConfiguration(votersOnly([nodeId(1)])),
  members: { nextNodeId: 2, members: [] },
  foreignKeys: false,
  softLimitSteps: 1,
});

function bytes(fill: number): Uint8Array {
  return new Uint8Array(16).fill(fill);
}

function identity(name: string, clusterId?: Uint8Array): LocalIdentity {
  return {
    clusterId,
    nodeId: NO_NODE,
    incarnation: bytes(name.charCodeAt(0)),
    bootNonce: new Uint8Array(8),
    name,
    raftAddress: `${name}:1`,
    apiUrl: `http://${name}:2`,
    build: { fingerprint: "", predecessors: [] },
    allowsOtherSqlite: false,
    featureLevel: 8,
    version: "",
  };
}

function proposal(clusterId: Uint8Array, proposer: string): BootstrapPromiseRequest {
  const names = [...new Set([proposer, "b", "c"])];
  return { kind: "pledge", clusterId, members: names.map((name) => identity(name)) };
}

async function emptyDisk(): Promise<SimFileSystem> {
  const disk = new SimFileSystem();
  await disk.makeDirectory("/data");
  await disk.makeDirectory("/data/raft");
  await disk.syncDirectory("/data");
  await disk.syncDirectory("/");
  return disk;
}

/** Node b on `disk`. Its RPCs are served by `answer`. */
function node(
  fileSystem: SimFileSystem,
  options: {
    readonly answer?: (address: string, request: PeerRequest) => unknown;
    readonly stop?: AbortSignal;
    readonly clock?: FakeClock;
    readonly open?: ClusterBootstrapOptions["port"]["open"];
    readonly sink?: (line: string) => void;
    /** Addresses returned by DNS discovery; the node then expects no other nodes. */
    readonly found?: readonly string[];
    readonly flags?: readonly string[];
    readonly featureLevel?: number;
  } = {},
): ClusterBootstrap {
  const alone = ["--bootstrap-expect", "1", "--disco-mode", "dns", "--node-id", "b", "/data"];
  const argv = [...(options.flags ?? []), ...(options.found === undefined ? FLAGS : alone)];
  const outcome = parseConfig({ argv, environment: {} });
  ok(outcome.kind === "run");
  const { clock = new FakeClock() } = options;
  const call = (address: string, request: PeerRequest): Promise<unknown> => {
    const answer = options.answer?.(address, request);
    if (answer !== undefined) return Promise.resolve(answer);
    return Promise.reject(new OperatingError("not_ready", "connection refused"));
  };
  return new ClusterBootstrap({
    config: outcome.config,
    port: {
      identity: { ...identity("b"), featureLevel: options.featureLevel ?? 8 },
      credentials: undefined,
      call: call as ClusterBootstrapOptions["port"]["call"],
      open: options.open ?? (() => Promise.resolve({} as PeerNetwork)),
    },
    clock,
    entropy: { bytes: (count) => new Uint8Array(count).fill(7), below: () => 0 },
    others: fixedAddresses(options.found ?? outcome.config.cluster.join),
    fileSystem,
    logger: new Logger({
      level: "WARN",
      format: "text",
      component: "test",
      sink: options.sink ?? (() => undefined),
      wallClockMs: () => 0,
    }),
    stop: options.stop ?? new AbortController().signal,
  });
}

/** A process restarted on `disk`: it reads its promise and is then stopped. */
async function restarted(disk: SimFileSystem): Promise<ClusterBootstrap> {
  const bootstrap = node(disk, { stop: AbortSignal.abort() });
  await rejects(bootstrap.form(), FatalError);
  return bootstrap;
}

function taken(clusterId: Uint8Array): BootstrapPromiseResponse["outcome"] {
  return { kind: "taken", clusterId };
}

Deno.test("ClusterBootstrap.promise() promises to only one of two simultaneous proposers (M2)", async () => {
  const bootstrap = node(await emptyDisk());
  const outcomes = await Promise.all([
    bootstrap.promise(proposal(ONE, "a")),
    bootstrap.promise(proposal(TWO, "c")),
  ]);
  deepStrictEqual(outcomes, [{ kind: "pledged" }, taken(ONE)]);
  deepStrictEqual(await bootstrap.promise(proposal(ONE, "a")), { kind: "pledged" }, "asked again");
});

Deno.test("ClusterBootstrap.promise() survives a power failure (M2)", async () => {
  const disk = await emptyDisk();
  deepStrictEqual(await node(disk).promise(proposal(ONE, "a")), { kind: "pledged" });
  const after = disk.afterPowerCut(() => 0);
  deepStrictEqual(await (await restarted(after)).promise(proposal(TWO, "c")), taken(ONE));
});

Deno.test("ClusterBootstrap.promise() can be replaced if the proposer lost its disk before restoring the backup", async () => {
  for (
    const [flags, outcome] of [
      [["--auto-restore", "f"], { kind: "pledged" }],
      [[], taken(ONE)],
    ] as const
  ) {
    const bootstrap = node(await emptyDisk(), { flags });
    deepStrictEqual(await bootstrap.promise(proposal(ONE, "a")), { kind: "pledged" });
    deepStrictEqual(await bootstrap.promise(proposal(TWO, "c")), taken(ONE));
    deepStrictEqual(await bootstrap.promise(proposal(TWO, "a")), outcome);
  }
});

Deno.test("ClusterBootstrap.abort() durably releases only the promise for the given cluster (M2)", async () => {
  const disk = await emptyDisk();
  const bootstrap = node(disk);
  await bootstrap.promise(proposal(ONE, "a"));
  await bootstrap.abort(TWO);
  deepStrictEqual(await bootstrap.promise(proposal(TWO, "c")), taken(ONE));
  await bootstrap.abort(ONE);
  const next = await restarted(disk.afterPowerCut(() => 0));
  deepStrictEqual(await next.promise(proposal(TWO, "c")), { kind: "pledged" });
});

Deno.test("ClusterBootstrap.promise() rejects a proposal that does not include this node", async () => {
  const bootstrap = node(await emptyDisk());
  const request = { ...proposal(ONE, "a"), members: [identity("a"), identity("c")] };
  await rejects(bootstrap.promise(request), { code: "conflict" });
});

Deno.test("ClusterBootstrap.form(): a node that has asked to join promises to no other proposer, even after a crash (M2)", async () => {
  const disk = await emptyDisk();
  let asked = 0;
  const joined = Promise.withResolvers<void>();
  const stop = new AbortController();
  const bootstrap = node(disk, {
    stop: stop.signal,
    answer: (address, { kind }) => {
      if (address !== "a:1") return undefined;
      if (kind === "identify") {
        return {
          kind,
          identity: identity("a", ONE),
          leader: undefined,
          hasData: true,
          isQuarantined: false,
        };
      }
      asked += 1;
      joined.resolve();
      // The response never arrives: the node may be a member without knowing it.
      return new Promise(() => undefined);
    },
  });
  const formed = bootstrap.form();
  await Promise.race([joined.promise, formed]);
  strictEqual(asked, 1);
  deepStrictEqual(await bootstrap.promise(proposal(TWO, "c")), taken(ONE));
  const next = await restarted(disk.afterPowerCut(() => 0));
  deepStrictEqual(await next.promise(proposal(TWO, "c")), taken(ONE));
});

Deno.test("ClusterBootstrap.form() picks the lowest names if more nodes are up than expected (M2)", async () => {
  const promised: string[] = [];
  const bootstrap = node(await emptyDisk(), {
    answer: (address, { kind }) => {
      // The node at a's address has the highest name.
      const name = address.replace("a:1", "e").replace(":1", "");
      if (kind === "identify") return { kind, identity: identity(name), hasData: false };
      promised.push(name);
      return { kind, outcome: { kind: "pledged" } };
    },
  });
  const { genesis, nodeId } = await bootstrap.form();
  deepStrictEqual(genesis.members.members.map(({ name }) => name), ["b", "c", "d"]);
  deepStrictEqual([promised, nodeId], [["c", "d"], 1]);
});

Deno.test("ClusterBootstrap.form() creates the cluster alone when restoring a backup, so that the others copy its data", async () => {
  const promised: string[] = [];
  const bootstrap = node(await emptyDisk(), {
    flags: ["--auto-restore", "restore.json"],
    answer: (address, { kind }) => {
      const name = address.replace(":1", "");
      if (name === "a") return undefined;
      if (kind === "identify") return { kind, identity: identity(name), hasData: false };
      promised.push(name);
      return { kind, outcome: { kind: "pledged" } };
    },
  });
  const { genesis, isAlone } = await bootstrap.form();
  deepStrictEqual(genesis.members.members.map(({ name }) => name), ["b"]);
  deepStrictEqual([promised, isAlone], [["c", "d"], true]);
});

Deno.test("ClusterBootstrap.form() founds the cluster at the lowest feature level of its members", async () => {
  const found = async (levelOfD: number, flags: readonly string[]): Promise<number | undefined> => {
    const bootstrap = node(await emptyDisk(), {
      flags,
      featureLevel: 9,
      answer: (address, { kind }) => {
        const name = address.replace(":1", "");
        if (name === "a") return undefined;
        if (kind !== "identify") return { kind, outcome: { kind: "pledged" } };
        const featureLevel = name === "d" ? levelOfD : 9;
        return { kind, identity: { ...identity(name), featureLevel }, hasData: false };
      },
    });
    return (await bootstrap.form()).genesis.featureLevel;
  };
  for (const flags of [[], ["--auto-restore", "restore.json"]]) {
    const levels = [await found(10, flags), await found(8, flags)];
    deepStrictEqual(levels, [9, 8]);
  }
});

Deno.test("ClusterBootstrap.form() fails if the proposer created the cluster without the backup", async () => {
  const row = (name: string, id: number): MemberRow => {
    return { ...identity(name), nodeId: id, isReadOnly: false };
  };
  const genesis = encodeGenesis({
    configuration: encodeConfiguration(votersOnly([nodeId(1), nodeId(2)])),
    members: { nextNodeId: 3, members: [row("a", 1), row("b", 2)] },
    foreignKeys: false,
    softLimitSteps: 1,
  });
  const join = async (flags: readonly string[]): Promise<unknown> => {
    const bootstrap = node(await emptyDisk(), {
      flags,
      answer: (_, { kind }) =>
        kind === "identify"
          ? { kind, identity: identity("a", ONE), hasData: true }
          : { kind, clusterId: ONE, nodeId: nodeId(2), genesis },
    });
    return (await bootstrap.form()).nodeId;
  };
  strictEqual(await join([]), 2);
  await rejects(
    join(["--auto-restore", "f"]),
    /Cannot restore a backup: a created the cluster without/,
  );
});

Deno.test("ClusterBootstrap.form() keeps waiting while a member opens its data or restores a backup", async () => {
  const clock = new FakeClock();
  const bootstrap = node(await emptyDisk(), {
    clock,
    answer: (address, { kind }) => {
      if (address !== "a:1") return undefined;
      if (kind === "identify") return { kind, identity: identity("a", ONE), hasData: true };
      return clock.monotonicMs() > 1_000_000
        ? { kind, clusterId: ONE, nodeId: nodeId(5), genesis: GENESIS }
        : undefined;
    },
  });
  const formed = bootstrap.form();
  for (let look = 0; look < 15; look++) {
    await new Promise((resolve) => setTimeout(resolve, 0));
    clock.advance(100_000);
  }
  strictEqual((await formed).nodeId, 5);
});

Deno.test("ClusterBootstrap.form() starts alone only if no address is silent, since that may be a restarting member (M2)", async () => {
  strictEqual((await node(await emptyDisk(), { found: [] }).form()).genesis.members.nextNodeId, 2);
  const clock = new FakeClock();
  const formed = rejects(
    node(await emptyDisk(), { clock, found: ["a:1"] }).form(),
    /no other node has responded; connection refused/,
  );
  for (let look = 0; look < 5; look++) {
    await new Promise((resolve) => setTimeout(resolve, 0));
    clock.advance(100_000);
  }
  await formed;
});

/**
 * Node b proposes to c and d. Node d is briefly down before it responds, and a, with a lower name,
 * starts. @returns the resulting members and the nodes that were released.
 */
async function overtaken(
  a: BootstrapPromiseResponse["outcome"],
): Promise<{ readonly members: readonly string[]; readonly released: readonly string[] }> {
  const clock = new FakeClock();
  const up = new Set(["c", "d"]);
  const released: string[] = [];
  const stop = new AbortController();
  const bootstrap = node(await emptyDisk(), {
    clock,
    stop: stop.signal,
    answer: (address, { kind }) => {
      const name = address.replace(":1", "");
      if (kind === "identify") return up.has(name) ? { kind, identity: identity(name) } : undefined;
      if (kind === "abort_pledge") {
        released.push(name);
        if (released.length === 3) stop.abort();
        return { kind: "done" };
      }
      if (name === "a") return { kind, outcome: a };
      if (name !== "d" || up.has("a")) return { kind, outcome: { kind: "pledged" } };
      up.add("a");
      return undefined;
    },
  });
  const formed = bootstrap.form().then(
    ({ genesis }) => genesis.members.members.map(({ name }) => name),
    () => [],
  );
  while (clock.monotonicMs() < 200_000) {
    await new Promise((resolve) => setTimeout(resolve, 0));
    clock.advance(1_000);
  }
  return { members: await formed, released };
}

Deno.test("ClusterBootstrap.form() keeps a proposal that has promises when a lower name appears (M2)", async () => {
  const { members, released } = await overtaken({ kind: "pledged" });
  deepStrictEqual([members, released], [["b", "a", "c"], []]);
});

Deno.test("ClusterBootstrap.form() releases every node that may have promised to an abandoned proposal (M2)", async () => {
  const { members, released } = await overtaken(taken(TWO));
  deepStrictEqual([members, released.toSorted()], [[], ["a", "c", "d"]]);
});

Deno.test("ClusterBootstrap.form() logs once what to do about a node that promised to a lost proposer", async () => {
  const clock = new FakeClock();
  const lines: string[] = [];
  const bootstrap = node(await emptyDisk(), {
    clock,
    sink: (line) => lines.push(line),
    answer: (address, { kind }) => {
      if (address === "a:1") return undefined;
      if (kind === "identify") return { kind, identity: identity(address.replace(":1", "")) };
      return kind === "pledge" ? { kind, outcome: taken(TWO) } : { kind: "done" };
    },
    flags: ["--bootstrap-expect-timeout", "1s"],
  });
  const formed = rejects(
    bootstrap.form(),
    /c has given its bootstrap promise to another .*, remove raft\/pledge.json/,
  );
  for (let look = 0; look < 15; look++) {
    await new Promise((resolve) => setTimeout(resolve, 0));
    clock.advance(100);
  }
  await formed;
  strictEqual(lines.filter((line) => line.includes("Cannot bootstrap the cluster yet")).length, 1);
});

Deno.test("ClusterBootstrap.form() fails immediately if the peer port cannot be opened", async () => {
  const open = (): Promise<never> => Promise.reject(new OperatingError("conflict", "in use"));
  await rejects(node(await emptyDisk(), { open }).form(), { message: "in use" });
});

Deno.test("ClusterBootstrap.form() reports duplicate node names, which prevent bootstrap", async () => {
  const clock = new FakeClock();
  const bootstrap = node(await emptyDisk(), {
    clock,
    answer: (address, { kind }) => {
      if (address === "b:1") return undefined;
      // The last node has the same name as the first.
      const incarnation = bytes(address.charCodeAt(0));
      return { kind, identity: { ...identity("a"), incarnation }, hasData: false };
    },
  });
  const formed = rejects(
    bootstrap.form(),
    /several nodes are named a; give each a unique -node-id/,
  );
  for (let look = 0; look < 5; look++) {
    await new Promise((resolve) => setTimeout(resolve, 0));
    clock.advance(100_000);
  }
  await formed;
});

Deno.test("ClusterBootstrap.form() reports present and missing nodes in a delayed warning and in its final error", async () => {
  const clock = new FakeClock();
  const lines: string[] = [];
  const bootstrap = node(await emptyDisk(), {
    clock,
    sink: (line) => lines.push(line),
    answer: (address, { kind }) =>
      address === "a:1" ? { kind, identity: identity("a"), hasData: false } : undefined,
  });
  const formed = rejects(
    bootstrap.form(),
    /Timed out .* nodes: other nodes found: a; connection refused/,
  );
  const counts: number[] = [];
  for (const waitedMs of [9_000, 2_000, 200_000]) {
    await new Promise((resolve) => setTimeout(resolve, 0));
    counts.push(lines.length);
    clock.advance(waitedMs);
  }
  await formed;
  deepStrictEqual([counts, lines.length], [[0, 0, 1], 1]);
  match(lines[0] ?? "", /WARN .* Waiting for other nodes .* found: a; connection refused/);
});

Deno.test("ClusterBootstrap.form() names the node that should propose but does not, as with a different -bootstrap-expect", async () => {
  const clock = new FakeClock();
  const bootstrap = node(await emptyDisk(), {
    clock,
    answer: (address, { kind }) =>
      kind === "identify" && /^[ac]/.test(address)
        ? { kind, identity: identity(address.slice(0, 1)), leader: undefined, hasData: false }
        : undefined,
  });
  const formed = rejects(
    bootstrap.form(),
    /other nodes found: a,c; a has the lowest name/,
  );
  for (let look = 0; look < 3; look++) {
    await new Promise((resolve) => setTimeout(resolve, 0));
    clock.advance(100_000);
  }
  await formed;
});

Deno.test("ClusterBootstrap.form() proposes no cluster with nodes of an unrelated build, and says why (Q16)", async () => {
  const clock = new FakeClock();
  const kinds = new Set<string>();
  const bootstrap = node(await emptyDisk(), {
    clock,
    answer: (address, { kind }) => {
      kinds.add(kind);
      // Names after b, so that b is the one to propose.
      const other = {
        ...identity(address.startsWith("a") ? "d" : "c"),
        build: { fingerprint: "other", predecessors: [] },
      };
      return kind === "identify"
        ? { kind, identity: other, leader: undefined, hasData: false }
        : undefined;
    },
  });
  const formed = rejects(bootstrap.form(), /c has build fingerprint other/);
  for (let look = 0; look < 3; look++) {
    await new Promise((resolve) => setTimeout(resolve, 0));
    clock.advance(100_000);
  }
  await formed;
  deepStrictEqual([...kinds], ["identify"]);
});

Deno.test("ClusterBootstrap.form() rotates join requests among members, since removed ones may still be running", async () => {
  const asked: string[] = [];
  const clock = new FakeClock();
  const bootstrap = node(await emptyDisk(), {
    clock,
    answer: (address, { kind }) => {
      const name = address.replace(":1", "");
      // The first member knows no leader, and the second knows one that is gone.
      const leader = name === "a" ? undefined : { nodeId: nodeId(1) };
      if (kind === "identify") {
        return { kind, identity: identity(name, ONE), leader, hasData: true };
      }
      asked.push(name);
      return name === "d"
        ? { kind, clusterId: ONE, nodeId: nodeId(5), genesis: GENESIS }
        : undefined;
    },
  });
  const formed = bootstrap.form();
  for (let look = 0; look < 10; look++) {
    await new Promise((resolve) => setTimeout(resolve, 0));
    clock.advance(1_000);
  }
  deepStrictEqual(asked, ["c", "d"]);
  strictEqual((await formed).nodeId, 5);
});

Deno.test("ClusterBootstrap.form() joins a cluster that has no leader yet, even if an abandoned one is asked first", async () => {
  const clock = new FakeClock();
  const asked: string[] = [];
  const bootstrap = node(await emptyDisk(), {
    clock,
    answer: (address, { kind }) => {
      const name = address.replace(":1", "");
      if (name !== "a" && name !== "d") return undefined;
      const clusterId = name === "a" ? ONE : TWO;
      const leader = name === "d" && asked.length > 0 ? { nodeId: nodeId(1) } : undefined;
      if (kind === "identify") {
        return { kind, identity: identity(name, clusterId), leader, hasData: true };
      }
      asked.push(name);
      return name === "d" ? { kind, clusterId, nodeId: nodeId(5), genesis: GENESIS } : undefined;
    },
  });
  const formed = bootstrap.form();
  for (let look = 0; look < 10; look++) {
    await new Promise((resolve) => setTimeout(resolve, 0));
    clock.advance(1_000);
  }
  strictEqual((await formed).nodeId, 5);
  deepStrictEqual(asked, ["a", "d"]);
});

Deno.test("ClusterBootstrap.form() joins the recovered cluster after the one it first asked lost its quorum (M3)", async () => {
  const genesis = encodeGenesis({
    configuration: encodeConfiguration(votersOnly([nodeId(1)])),
    members: { nextNodeId: 2, members: [] },
    foreignKeys: false,
    softLimitSteps: 1,
  });
  const disk = await emptyDisk();
  const clock = new FakeClock();
  let cluster = ONE;
  const bootstrap = node(disk, {
    clock,
    answer: (address, { kind }) => {
      if (address !== "a:1") return undefined;
      if (kind === "identify") return { kind, identity: identity("a", cluster), hasData: true };
      if (cluster === TWO) return { kind, clusterId: TWO, nodeId: nodeId(5), genesis };
      cluster = TWO;
      return undefined;
    },
  });
  const formed = bootstrap.form();
  for (let look = 0; look < 10; look++) {
    await new Promise((resolve) => setTimeout(resolve, 0));
    clock.advance(1_000);
  }
  strictEqual((await formed).nodeId, 5);
  deepStrictEqual(await bootstrap.promise(proposal(ONE, "c")), taken(TWO));
});
