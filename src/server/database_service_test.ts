import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import type { ClusterView } from "../node/membership/cluster_view.ts";
import { LEADER_WAIT_MS_MAX } from "../node/limits.ts";
import type { Node } from "../node/node.ts";
import type { StateMachinePort } from "../node/ports.ts";
import { FakeClock } from "../os/testing/fake_clock.ts";
import { NO_NODE } from "../raft/types.ts";
import { DatabaseService } from "./database_service.ts";
import { fixedAddresses } from "../discovery/discovery.ts";

const IDENTITY = {
  nodeId: "a",
  raftAddress: "a:4002",
  apiUrl: "http://a:4001",
  version: "0",
  dataDirectory: "data",
  snapshotEntries: 1,
  snapshotIntervalMs: 1,
  trailingEntries: 1,
};

const PARTS = {
  fingerprint: "",
  identity: IDENTITY,
  discovery: fixedAddresses([]),
  stop: new AbortController().signal,
};

Deno.test("status() formats the uptime as a Go duration, like rqlite (13.1)", async () => {
  const clock = new FakeClock();
  const service = new DatabaseService({ ...PARTS, clock });
  clock.advance(3_690_500);
  const { node } = await service.status();
  deepStrictEqual(Object.entries(node ?? {}).at(-1), ["uptime", "1h1m30.5s"]);
});

Deno.test("hasLeader() waits for an election as long as other requests do", async () => {
  const clock = new FakeClock();
  const service = new DatabaseService({ ...PARTS, clock });
  const waitsMs: number[] = [];
  const elected = [2, NO_NODE];
  const untilKnown = (timeoutMs: number): Promise<number | undefined> => {
    waitsMs.push(timeoutMs);
    return Promise.resolve(elected.shift());
  };
  const node = { leaderId: NO_NODE, leaderWaiters: { untilKnown } } as unknown as Node;
  service.database.attach({ node, stateMachine: {} as unknown as StateMachinePort });
  ok(await service.hasLeader({ timeoutMs: 30_000 }));
  ok(!(await service.hasLeader({ timeoutMs: 100 })));
  deepStrictEqual(waitsMs, [LEADER_WAIT_MS_MAX, 100]);
});

Deno.test("leaderUrlFor() does not redirect to this node's own address, as shared behind a load balancer", async () => {
  const urlOf = (apiUrl: string): Promise<string | undefined> => {
    const service = new DatabaseService({ ...PARTS, clock: new FakeClock() });
    const leaderWaiters = { untilKnown: () => Promise.resolve(1) };
    const node = { id: 2, isLeader: false, leaderWaiters } as unknown as Node;
    const cluster = { members: [{ nodeId: 1, apiUrl }] } as unknown as ClusterView;
    service.database.attach({ node, cluster, stateMachine: {} as unknown as StateMachinePort });
    return service.leaderUrlFor(undefined, { timeoutMs: 0 });
  };
  strictEqual(await urlOf("http://b:4001"), "http://b:4001");
  strictEqual(await urlOf(IDENTITY.apiUrl), undefined);
});
