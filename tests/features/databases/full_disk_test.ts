/** A drop gets through on a full disk (A3), and frees its space. Needs permission to mount. */
import { match, ok, strictEqual } from "node:assert/strict";
import { globSync, truncateSync } from "node:fs";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { LoopDisk, reasonAgainstLoopDisk } from "../../harnesses/crash/loop_disk.ts";
import { eventually, type Member, STEADY_LEADER } from "../../support/cluster.ts";
import { sleep, startNode } from "../../support/process.ts";
import { startTenants, Tenants } from "./tenants.ts";

const reason = await reasonAgainstLoopDisk();
const GROW = "INSERT INTO t VALUES(zeroblob(1000000))";
const ANSWER_MS_MAX = 10_000;

/** `hogged` are the nodes on which another program takes all free space, also that of the writer's ballast. */
const CASES = [
  { cause: "its own writes", hogged: [], sql: GROW, through: "follower" },
  {
    cause: "a write that cannot be applied",
    hogged: ["leader", "follower"],
    sql: GROW,
    through: "leader",
  },
  {
    cause: "a write that only the follower cannot apply",
    hogged: ["follower"],
    sql: GROW,
    through: "follower",
  },
  {
    cause: "an entry that the log cannot take",
    hogged: ["follower"],
    sql: `SELECT '${"x".repeat(3_000_000)}'`,
    through: "follower",
  },
] as const;

function send(api: Tenants, line: string, body?: unknown): Promise<string> {
  return Promise.race([
    api.send(line, body).catch(String),
    sleep(ANSWER_MS_MAX).then(() => "no answer"),
  ]);
}

async function dropsWhenFull(
  apis: readonly Tenants[],
  disks: readonly LoopDisk[],
  { hogged, sql, through }: typeof CASES[number],
): Promise<void> {
  const leader = await apis[0]?.json("GET /status?key=store.raft.state") === "Leader" ? 0 : 1;
  const places = { leader, follower: 1 - leader };
  const [writer, dropper] = [apis[leader], apis[places[through]]];
  ok(writer && dropper);
  await writer.create("big");
  for (let count = 0; count < 40; count++) await writer.write("big", GROW);
  await Promise.all(apis.map((api) => api.json("GET /v1/namespaces")));
  using fills = new DisposableStack();
  for (const disk of hogged.flatMap((role) => disks[places[role]] ?? [])) {
    for (const path of globSync(`${disk.path}/data/state/*/ballast`)) truncateSync(path);
    fills.adopt(disk.fill(), () => disk.empty());
  }
  if (hogged.length === 0) {
    while (/^200 (?!.*error)/.test(await send(writer, "POST /d/big/db/execute", [sql])));
  } else await Promise.race([send(writer, "POST /d/kept/db/execute", [sql]), sleep(2_000)]);
  strictEqual(await send(dropper, "DELETE /v1/namespaces/big"), "200 {}");
  await eventually(
    async () =>
      /^200 (?!.*error)/.test(
        await send(writer, "POST /d/kept/db/execute", ["DELETE FROM t WHERE a <> 'kept'"]),
      ),
    "a write",
  );
  for (const api of apis) {
    strictEqual(await api.rows("kept"), "kept");
    match(await api.send("GET /v1/namespaces/big/config"), /^404/);
  }
}

for (const flags of [[], ["--on-disk"]]) {
  Deno.test(
    testUnless(reason, `a drop frees a full disk, in ${flags.length ? "disk" : "memory"} mode`),
    async (t) => {
      await using stack = new AsyncDisposableStack();
      const [apis, disks]: [Tenants[], LoopDisk[]] = [[], []];
      for (const nodeId of ["n1", "n2"]) {
        const [disk, memory] = [
          stack.use(await LoopDisk.make(200)),
          stack.use(new TemporaryFolder()),
        ];
        const join = apis.map(({ node }) => `--join=${node.raftAddress}`);
        const node = await startNode({
          nodeId,
          dataDirectory: `${disk.path}/data`,
          flags: [...STEADY_LEADER, ...flags, ...join, "--ram-dir", memory.path],
        });
        apis.push(new Tenants(stack.use(node), {}));
        disks.push(disk);
      }
      await apis[0]?.create("kept");
      for (const each of CASES) {
        if (!await t.step(`after ${each.cause}`, () => dropsWhenFull(apis, disks, each))) return;
      }
    },
  );
}

for (const isNoticed of [true, false]) {
  const when = isNoticed ? "has noticed its full disk" : "notices its full disk meanwhile";
  Deno.test(
    testUnless(reason, `a replica that ${when} forwards the requests for a new database`),
    async () => {
      await using disk = await LoopDisk.make(256);
      using folder = new TemporaryFolder();
      await using cluster = await startTenants(folder);
      const { node, flags: all } = cluster.members[0] as Member;
      const shared = all.slice(0, all.indexOf("--history"));
      const flags = [...shared, "--raft-non-voter", "--join-as=admin", "--join", node.raftAddress];
      await using replica = await startNode({
        nodeId: "r",
        dataDirectory: `${disk.path}/data`,
        flags,
      });
      const [leader, api] = [new Tenants(node), new Tenants(replica)];
      disk.fill();
      await leader.json("POST /db/execute", [`SELECT '${"x".repeat(20_000_000)}'`]);
      const isFull = () => /Out of disk space/.test(replica.log());
      if (isNoticed) {
        await eventually(isFull, "the full disk");
      }
      await api.manage("new/create");
      const expect = async (line: string, body: unknown, answer: RegExp, client = api) =>
        match(await send(client, line, body), answer);
      await expect("POST /d/new/db/execute", ["CREATE TABLE t(a)"], /^200 {"results":\[{}\]}/);
      await expect(
        "POST /d/new/db/request",
        ["INSERT INTO t VALUES(1)"],
        /^200 .*"rows_affected":1/,
      );
      const sqls = ["INSERT INTO t VALUES(2)", "BEGIN", "INSERT INTO t VALUES(3)", "COMMIT"];
      const requests = sqls.map((sql) => ({ type: "execute", stmt: { sql } }));
      await expect("POST /d/new/v2/pipeline", { requests }, /^200 (?!.*"error")/);
      await expect("POST /d/new/db/query", ["SELECT sum(a) FROM t"], /^200 .*\[\[6\]\]/);
      await expect("POST /d/new/db/query", ["SELECT 1"], /^401/, api.as({}));
      await expect("POST /d/other/db/query", ["SELECT 1"], /^404/);
      ok(isFull());
    },
  );
}
