import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { notLeader } from "../../../base/errors/errors.ts";
import { logIndex, nodeId } from "../../../base/names/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { OWN_READ } from "../../../command/hrana/own_statements.ts";
import { NO_NODE } from "../../../raft/types.ts";
import { RequestRouter } from "../../requests/request_router.ts";
import type { OpenedNode } from "../../requests/opened_node.ts";
import { settle } from "../../testing/fakes.ts";
import type { AgeRecord } from "./age_file.ts";
import { ReadRequests } from "../../requests/read_requests.ts";
import { LEADER_SEARCH_MS, LocalReads } from "./local_reads.ts";
import { StalledReads } from "./stalled_reads.ts";

const HOUR_MS = 3_600_000;

function make(record?: AgeRecord) {
  const clock = new FakeClock();
  const wall = { offsetMs: 10 * HOUR_MS };
  clock.wallMs = () => clock.monotonicMs() + wall.offsetMs;
  const status = {
    appliedIndex: logIndex(10),
    leaderId: record ? NO_NODE : nodeId(2),
    leaderContactAgeMs: record ? undefined : 0,
  };
  const [asked, saved] = [[] as (() => void)[], [] as AgeRecord[]];
  const local = new LocalReads({
    ...{ clock, status, ageMsMax: HOUR_MS, mayRead: () => true, onChanged: () => {} },
    store: { record, save: (each) => Promise.resolve(void saved.push(each)), close: () => {} },
    confirm: () => new Promise<void>((resolve) => asked.push(resolve)),
    onFatal: (error) => Promise.reject(error),
  });
  const confirm = async (tookMs = 0): Promise<void> => {
    local.onTick(clock.monotonicMs());
    clock.advance(tookMs);
    asked.shift()?.();
    await settle();
  };
  return { clock, wall, status, saved, local, confirm };
}

Deno.test("LocalReads counts the age from the start of a confirmation, on the clock that says more (E8)", async () => {
  const { clock, wall, local, confirm } = make();
  strictEqual(local.isFresh(), false);
  await confirm(700);
  deepStrictEqual([local.ageMs, local.isFresh(701), local.isFresh(700)], [700, true, false]);
  wall.offsetMs -= HOUR_MS;
  clock.advance(HOUR_MS - 701);
  strictEqual(local.leftMs, 1);
  await confirm();
  // The machine sleeps.
  wall.offsetMs += HOUR_MS;
  strictEqual(local.isFresh(), false);
});

Deno.test("LocalReads needs a new confirmation after a response without an index, as that of a failed load (E8)", async () => {
  const { local, confirm } = make();
  await confirm();
  local.onResponse({ raftIndex: 0 });
  const begunBefore = confirm();
  local.onResponse({ raftIndex: 0 });
  await begunBefore;
  strictEqual(local.isFresh(), false);
  await confirm();
  strictEqual(local.isFresh(), true);
});

Deno.test("LocalReads holds up only the database whose entry it lacks, and then reports that it does not serve (E8)", async () => {
  const { status, local, confirm } = make();
  await confirm();
  local.onResponse({ raftIndex: logIndex(12) }, 7);
  deepStrictEqual([7, 8, undefined].map((id) => local.awaitedIndex(id)), [
    12,
    undefined,
    undefined,
  ]);
  await confirm(999);
  strictEqual(local.isServing, true);
  await confirm(1);
  strictEqual(local.isServing, false);
  status.appliedIndex = logIndex(12);
  deepStrictEqual([local.awaitedIndex(7), local.isServing], [undefined, true]);
});

Deno.test("LocalReads trusts a saved age only from the past, and once its index is applied (E8)", () => {
  const ageWith = (index: number, wallMs: number) => {
    const { clock, local } = make({ index, wallMs });
    strictEqual(local.isFresh(), false);
    clock.advance(LEADER_SEARCH_MS);
    return local.isFresh() ? local.ageMs - LEADER_SEARCH_MS : undefined;
  };
  strictEqual(ageWith(10, 9.5 * HOUR_MS), HOUR_MS / 2);
  strictEqual(ageWith(10, 9 * HOUR_MS), undefined);
  strictEqual(ageWith(11, 9.5 * HOUR_MS), undefined);
  strictEqual(ageWith(10, 10 * HOUR_MS + 1), undefined);
});

Deno.test("LocalReads saves a long age once a minute, and at a stop (E8)", async () => {
  const { saved, local, confirm } = make();
  for (let second = 0; second < 600; second++) await confirm(1_000);
  strictEqual(saved.length, 10);
  await Promise.all([local.close(), local.close()]);
  deepStrictEqual(saved.slice(10), [{ index: 10, wallMs: 10 * HOUR_MS + 599_000 }]);
});

Deno.test("A read without a level is forwarded as linearizable by a node with local reads, and otherwise as weak (E8)", async () => {
  for (const [local, expected] of [[make().local, "linearizable"], [undefined, "weak"]] as const) {
    const levels: string[] = [];
    const node = {
      status: { leaderId: 2, isLeader: false, clock: new FakeClock() },
      reads: { local, isBehind: true },
      stateMachine: { named: { defaultDamage: {} } },
      forwarding: {
        read: ({ request }: { request: { level: string } }) => {
          levels.push(request.level);
          return Promise.resolve({ results: "[]", raftIndex: 0 });
        },
      },
    };
    const database = new RequestRouter(() => node as unknown as OpenedNode);
    const body = { kind: "sql", text: "SELECT 1" } as const;
    await database.query({ ...OWN_READ, level: "default", format: 0, body });
    deepStrictEqual(levels, [expected]);
  }
});

Deno.test("A read-only transaction that waits for its node's write outlasts a change of leader (E8)", async () => {
  const { clock, local, confirm } = make();
  await confirm();
  local.onResponse({ raftIndex: logIndex(12) });
  let confirmations = 0;
  const node = {
    status: { clock, commitIndex: 10, leaderWaiters: { present: 2 } },
    reads: {
      ...{ local, stalled: new StalledReads(), answeredIndex: 0, assertReadable: () => {} },
      untilApplied: (index: number) => index === 0 ? undefined : new Promise(() => {}),
      confirm: () => ++confirmations === 1 ? Promise.reject(notLeader()) : Promise.resolve(12),
    },
  };
  await new ReadRequests(() => node as unknown as OpenedNode, Object({})).untilLocalRead(
    undefined,
  );
  strictEqual(confirmations, 2);
});
