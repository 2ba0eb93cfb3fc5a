/**
 * Opens a fixture with some build and checks it. A fixture is NAME.tar.gz, the files that a release
 * left (archive.ts), and NAME.json, a `Fixture` with the responses of that release.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { ChangeReceiver, type ReceivedEntry } from "../support/fakes/change_receiver.ts";
import { eventually, mustExecute, STEADY_LEADER } from "../support/cluster.ts";
import { freePort, startNode, type TestNode, waitUntilReady } from "../support/process.ts";
import { nodePaths, unpack } from "./archive.ts";
import { checkNamed, type NamedContents } from "./named_workload.ts";

/** Covers replaying the log and an election on a busy machine. */
export const READY_MS_MAX = 120_000;

/** A POST with a JSON body. */
export interface Call {
  readonly path: string;
  readonly body: unknown;
  readonly idempotencyKey?: string;
}

/** A response. The body stays text, since JSON.parse would round 64-bit integers. */
export interface Reply {
  readonly status: number;
  readonly body: string;
  /** The header Dust-Raft-Index; 0 without it. */
  readonly index: number;
}

export interface FixtureNode {
  readonly id: string;
  readonly onDisk: boolean;
  /** The address that the cluster's stored membership has for this node. */
  readonly raftAddress: string;
}

export interface Fixture {
  readonly nodes: readonly FixtureNode[];
  /** Response bodies by query, from before the nodes were stopped. */
  readonly contents: Readonly<Record<string, string>>;
  readonly databases?: NamedContents;
  /** Writes with an idempotency key, and their first responses. */
  readonly keyedWrites: readonly { readonly call: Call; readonly reply: Reply }[];
  /** The last log entry whose CDC events the endpoint accepted; 0 if the nodes run without CDC. */
  readonly deliveredIndex: number;
  /** The last write that was acknowledged to a client. */
  readonly acknowledgedIndex: number;
  /** The CDC events after `deliveredIndex`, up to `acknowledgedIndex`. */
  readonly pendingChanges: readonly ReceivedEntry[];
}

export interface OpenOptions {
  /** Nodes that start without their RAM folder, as after a reboot. */
  readonly ramLost: readonly string[];
  /** A member that is not started. */
  readonly absent?: string | undefined;
  /** The main.ts to run; this build's by default. */
  readonly program?: string;
}

export async function post(node: TestNode, call: Call): Promise<Reply> {
  const { path, body, idempotencyKey } = call;
  const response = await fetch(node.url + path, {
    method: "POST",
    headers: {
      "content-type": "application/json",
      ...(idempotencyKey === undefined ? {} : { "idempotency-key": idempotencyKey }),
    },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(READY_MS_MAX),
  });
  const index = Number(response.headers.get("dust-raft-index"));
  return { status: response.status, body: await response.text(), index };
}

/**
 * Runs queries on the node's own replica once it has applied `minIndex`. Returns bodies by query.
 */
export async function readContents(
  node: TestNode,
  queries: readonly string[],
  minIndex: number,
): Promise<Record<string, string>> {
  const path = `/db/query?level=none&min_index=${minIndex}&timeout=${READY_MS_MAX}ms`;
  const contents: Record<string, string> = {};
  for (const sql of queries) contents[sql] = (await post(node, { path, body: [sql] })).body;
  return contents;
}

/**
 * The flags of a fixture's node. Periodic ANALYZE is off: it would add tables, depending on the
 * date.
 */
export function nodeFlags(
  root: string,
  node: FixtureNode,
  receiver: ChangeReceiver | undefined,
): string[] {
  const { ramDirectory } = nodePaths(root, node.id);
  Deno.mkdirSync(ramDirectory, { recursive: true, mode: 0o700 });
  return [
    ...["--ram-dir", ramDirectory, "--auto-optimize-int=0s", `--on-disk=${node.onDisk}`],
    ...(receiver === undefined ? [] : ["--cdc-config", `http://${receiver.address}/`]),
  ];
}

/** Makes a temporary folder that `stack` removes. Returns its real path. */
export function temporaryRoot(stack: AsyncDisposableStack): string {
  const root = Deno.realPathSync(Deno.makeTempDirSync({ prefix: "dust-released-" }));
  stack.defer(() => Deno.remove(root, { recursive: true }));
  return root;
}

/**
 * Starts the fixture's nodes, and checks contents, idempotency keys and a new write on each.
 * @returns the CDC events that arrived of those that `pendingChanges` covers.
 */
export async function checkFixture(
  archive: Uint8Array,
  fixture: Omit<Fixture, "pendingChanges">,
  options: OpenOptions,
): Promise<ReceivedEntry[]> {
  await using stack = new AsyncDisposableStack();
  const root = temporaryRoot(stack);
  unpack(archive, root, options.ramLost);
  const receiver = fixture.deliveredIndex > 0 ? stack.use(new ChangeReceiver()) : undefined;
  const nodes = await startNodes(stack, { root, members: fixture.nodes, receiver, ...options });
  const [first] = nodes;
  ok(first !== undefined);
  const checkContents = async (): Promise<void> => {
    const barrier = await post(first, { path: "/db/query?level=strong", body: ["SELECT 1"] });
    ok(barrier.index >= fixture.acknowledgedIndex, barrier.body);
    for (const node of nodes) {
      const contents = await readContents(node, Object.keys(fixture.contents), barrier.index);
      deepStrictEqual({ [node.nodeId]: contents }, { [node.nodeId]: fixture.contents });
      if (fixture.databases !== undefined) await checkNamed(node, fixture.databases);
    }
  };
  await checkContents();
  for (const { call, reply } of fixture.keyedWrites) {
    deepStrictEqual(await post(first, call), reply);
    strictEqual((await post(first, { ...call, body: ["DELETE FROM item"] })).status, 422);
  }
  await checkContents();
  if (fixture.databases !== undefined) {
    await mustExecute({ node: { url: `${first.url}/d/late-fork` } }, ["INSERT INTO t VALUES(1)"]);
  }
  const index = await checkNewWrite(first, nodes);
  if (receiver === undefined) return [];
  const hasArrived = (): boolean => receiver.entries.some((entry) => entry.index === index);
  await eventually(() => Promise.resolve(hasArrived()), "the CDC event of the new write");
  return receiver.firstEntries.filter((entry) =>
    entry.index > fixture.deliveredIndex && entry.index <= fixture.acknowledgedIndex
  );
}

/** Returns the log index of the write. */
async function checkNewWrite(first: TestNode, nodes: readonly TestNode[]): Promise<number> {
  const body = ["INSERT INTO item(name) VALUES('after the upgrade')"];
  const write = await post(first, { path: "/db/execute", body });
  strictEqual(JSON.parse(write.body).results?.[0]?.rows_affected, 1, write.body);
  const sql = "SELECT name FROM item ORDER BY id DESC LIMIT 1";
  for (const node of nodes) {
    const contents = await readContents(node, [sql], write.index);
    deepStrictEqual(JSON.parse(contents[sql] ?? "").results[0].values, [["after the upgrade"]]);
  }
  return write.index;
}

/** Starts all members on free ports. Members of a cluster find each other again through --join. */
async function startNodes(
  stack: AsyncDisposableStack,
  options: OpenOptions & {
    readonly root: string;
    readonly members: readonly FixtureNode[];
    readonly receiver: ChangeReceiver | undefined;
  },
): Promise<TestNode[]> {
  const { root, members, receiver, program } = options;
  const isCluster = members.length > 1;
  if (isCluster) { for (const { raftAddress } of members) await occupy(stack, raftAddress); }
  const placed = members.filter(({ id }) => id !== options.absent).map((member) => ({
    member,
    raftAddress: `127.0.0.1:${freePort()}`,
  }));
  const nodes: TestNode[] = [];
  for (const { member, raftAddress } of placed) {
    const peer = placed.find((other) => other.member !== member);
    const join = peer === undefined ? [] : ["--join", peer.raftAddress, ...STEADY_LEADER];
    const node = await startNode({
      nodeId: member.id,
      dataDirectory: nodePaths(root, member.id).dataDirectory,
      at: { httpAddress: `127.0.0.1:${freePort()}`, raftAddress },
      flags: [...nodeFlags(root, member, receiver), ...join],
      isNotAwaited: true,
      program,
    });
    nodes.push(stack.use(node));
  }
  for (const node of nodes) await waitUntilReady(node, READY_MS_MAX);
  return nodes;
}

/**
 * Listens on a member's stored address and drops every connection. Its peers dial that address
 * until they learn the new one, and must not reach an unrelated process. Waits while another run
 * holds it.
 */
async function occupy(stack: AsyncDisposableStack, address: string): Promise<void> {
  const { hostname, port } = new URL(`http://${address}`);
  const dropConnections = async (listener: Deno.Listener): Promise<void> => {
    for await (const connection of listener) connection.close();
  };
  const tryListen = (): boolean => {
    try {
      const listener = Deno.listen({ hostname, port: Number(port) });
      const done = dropConnections(listener);
      stack.defer(() => {
        listener.close();
        return done;
      });
      return true;
    } catch (error) {
      if (error instanceof Deno.errors.AddrInUse) return false;
      throw error;
    }
  };
  await eventually(() => Promise.resolve(tryListen()), `${address} to be free`);
}
