import { rejects } from "node:assert";
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { LEADER_WAIT_MS_MAX } from "../../node/limits.ts";
import { asNodeParts } from "../../node/testing/exposed_node.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { NO_NODE } from "../../raft/types.ts";
import { DatabaseService, type DatabaseServiceOptions } from "./database_service.ts";
import { fixedAddresses } from "../../services/discovery/discovery.ts";

const IDENTITY = { name: "a", raftAddress: "a:4002", apiUrl: "http://a:4001" };

/** Without `node`, the node is still opening. */
function serviceOf(clock: FakeClock, node?: object): DatabaseService {
  return new DatabaseService({
    ...{ clock, identity: IDENTITY, discovery: fixedAddresses([]) },
    ...{ foreignNodes: new Map(), background: { services: {} }, otlpStatus: () => undefined },
    cluster: () => node && { node: asNodeParts(node) },
  } as unknown as DatabaseServiceOptions);
}

Deno.test("DatabaseService reports a closed store while the node opens", async () => {
  const service = serviceOf(new FakeClock());
  deepStrictEqual((await service.status())["store"], { open: false });
  deepStrictEqual(await service.readiness({ sync: false, timeoutMs: 0 }), { state: "no_leader" });
  strictEqual(await service.leader({ timeoutMs: 0 }), undefined);
  await rejects(service.nodes({ timeoutMs: 0, nonVoters: true }), { message: "store not open" });
});

Deno.test("status() formats the uptime as a Go duration, like rqlite (13.1)", async () => {
  const clock = new FakeClock();
  const service = serviceOf(clock);
  clock.advance(3_690_500);
  const { node } = await service.status();
  deepStrictEqual(Object.entries(node ?? {}).at(-1), ["uptime", "1h1m30.5s"]);
});

Deno.test("hasLeader() waits for an election as long as other requests do", async () => {
  const clock = new FakeClock();
  const waitsMs: number[] = [];
  const elected = [2, NO_NODE];
  const untilKnown = (timeoutMs: number): Promise<number | undefined> => {
    waitsMs.push(timeoutMs);
    return Promise.resolve(elected.shift());
  };
  const service = serviceOf(clock, { leaderId: NO_NODE, leaderWaiters: { untilKnown } });
  ok(await service.hasLeader({ timeoutMs: 30_000 }));
  ok(!(await service.hasLeader({ timeoutMs: 100 })));
  deepStrictEqual(waitsMs, [LEADER_WAIT_MS_MAX, 100]);
});

Deno.test("leaderUrlFor() does not redirect to this node's own address, as shared behind a load balancer", async () => {
  const urlOf = (apiUrl: string): Promise<string | undefined> => {
    const leaderWaiters = { untilKnown: () => Promise.resolve(1) };
    const node = { id: 2, isLeader: false, leaderWaiters, row: () => ({ apiUrl }) };
    const service = serviceOf(new FakeClock(), node);
    return service.leaderUrlFor(undefined, { timeoutMs: 0 });
  };
  strictEqual(await urlOf("http://b:4001"), "http://b:4001");
  strictEqual(await urlOf(IDENTITY.apiUrl), undefined);
});
