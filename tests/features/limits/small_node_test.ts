/** Nodes that the kernel kills if they take more than 512 MB. */
import { type Client, createClient } from "@libsql/client/ws";
import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { STEADY_LEADER, TestCluster } from "../../support/cluster.ts";
import { findMissingMemoryGroups, inMemoryGroup } from "../../support/memory_group.ts";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { connect, valueOf } from "../libsql/libsql_clients.ts";

const ADD = "UPDATE t SET n = n + 1";
const blobs = (count: number) => `SELECT zeroblob(1000000) FROM generate_series(1, ${count})`;
/** 12 MB that take twice as much as a string. */
const TEXTS = "SELECT '数' || printf('%.*c', 1000000, 'x') FROM generate_series(1, 12)";
const rows = (count: number) => `SELECT value, '数' || value FROM generate_series(1, ${count})`;

/** Each is below the limit of 64 MiB of values, and has far more than 16 MiB of JSON. */
const TOO_LARGE = [
  [blobs(48)],
  ["SELECT printf('%.*c', 1000000, char(1)) FROM generate_series(1, 60)"],
  [rows(1_500_000)],
  Array(1_500).fill("SELECT zeroblob(40000)"),
];

const codeOf = (run: Promise<unknown>) => run.then(() => "ok", (error) => error.code ?? error);

const name = "Large results do not get a small node killed";

Deno.test(testUnless(findMissingMemoryGroups(), name), async (test) => {
  using groups = new DisposableStack();
  await using cluster = await TestCluster.start(2, {
    flags: STEADY_LEADER,
    under: () => inMemoryGroup(512e6, groups),
  });
  const leader = await cluster.leader();
  await connect(leader.node).executeMultiple("CREATE TABLE t(n); INSERT INTO t VALUES(0)");

  for (const { node } of [leader, ...cluster.others(leader)]) {
    const role = node === leader.node ? "leader" : "follower";
    const client = connect(node);
    const request = (queries: readonly string[]) =>
      fetch(`${node.url}/db/request`, { method: "POST", body: JSON.stringify([ADD, ...queries]) });
    const assertAdded = async (count: number) => {
      strictEqual(await valueOf(client, "SELECT n FROM t"), count);
      await client.execute("UPDATE t SET n = 0");
    };

    await test.step(`${role}: past its limit, the write runs once and says so`, async () => {
      const socket = createClient({ url: node.url.replace("http", "ws") });
      for (const queries of TOO_LARGE) {
        for (const each of [client, socket]) {
          await rejects(each.batch([ADD, ...queries], "write"), { code: "RESULT_LOST" });
        }
        const response = await request(queries);
        deepStrictEqual([response.status, /has run/.test(await response.text())], [409, true]);
        await assertAdded(3);
      }
      socket.close();
    });

    await test.step(`${role}: in a transaction, it is rolled back`, async () => {
      for (let round = 0; round < 3; round++) {
        const transaction = await client.transaction("write");
        await rejects(transaction.execute(`${ADD} RETURNING printf('%.*c', 30000000, char(1))`), {
          code: "TOO_LARGE",
        });
        transaction.close();
      }
      await assertAdded(0);
    });

    await test.step(`${role}: below its limit, it has its results`, async () => {
      for (let round = 0; round < 3; round++) {
        strictEqual((await client.batch([ADD, TEXTS], "write"))[1]?.rows.length, 12);
        strictEqual((await client.batch([ADD, rows(200_000)], "write"))[1]?.rows.length, 200_000);
        strictEqual((await (await request([TEXTS])).json()).results[1].values.length, 12);
      }
      await assertAdded(9);
    });

    await test.step(`${role}: concurrent requests have their results, or an error that says why not`, async () => {
      const overSocket = async (run: (socket: Client) => Promise<unknown>) => {
        const socket = createClient({ url: node.url.replace("http", "ws") });
        const outcome = await codeOf(run(socket));
        socket.close();
        return outcome;
      };
      const kinds: readonly [() => Promise<unknown>, readonly unknown[]][] = [
        [() => codeOf(client.batch([ADD, TEXTS], "write")), ["ok", "RESULT_LOST"]],
        [() => overSocket((socket) => socket.batch([ADD, TEXTS], "write")), ["ok", "RESULT_LOST"]],
        [() => request([TEXTS]).then((reply) => reply.bytes().then(() => reply.status)), [
          200,
          409,
        ]],
        [() => overSocket((socket) => socket.execute(TEXTS)), ["ok", "TOO_LARGE"]],
      ];
      for (const [send, expected] of kinds) {
        const outcomes = await Promise.all(Array.from({ length: 10 }, send));
        ok(outcomes.every((each) => expected.includes(each)), `${outcomes}`);
      }
      await assertAdded(30);
    });
  }
});
