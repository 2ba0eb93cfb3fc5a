/** What a client or an operator has heard about a request holds for every attempt of it (X3, F7). */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import {
  eventually,
  get,
  type Member,
  metric,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
} from "../../support/cluster.ts";
import { pipeline, type PipelineReply, summaryOf, timedKey } from "./libsql_clients.ts";
import { NEVER_IDLE, type Target } from "./transaction_client.ts";

const COUNT = "SELECT count(*) FROM t";
const CLAIM = "UPDATE t SET a = 'claimed' WHERE a IS NULL";

async function execute(
  { url }: Target,
  sql: string,
  headers: Record<string, string>,
): Promise<string> {
  const body = JSON.stringify([sql]);
  const response = await fetch(`${url}/db/execute`, {
    method: "POST",
    headers: { ...headers, "content-type": "application/json" },
    body,
  });
  return `${response.status} ${await response.text()}`;
}

function batchOf(...steps: [sql: string, type?: "ok" | "error", step?: number][]) {
  const stepOf = ([sql, type, step]: typeof steps[number]) => ({
    stmt: { sql },
    condition: type && { type, step },
  });
  return { type: "batch", batch: { steps: steps.map(stepOf) } };
}

/** The response without what differs between two attempts. */
function contentOf({ results }: PipelineReply): string {
  return JSON.stringify(results).replace(/"query_duration_ms":[\d.]+/g, "");
}

/** Cancels the only activity of this kind. */
async function cancel(member: Member, kind: string): Promise<Response> {
  let id;
  await eventually(async () => {
    const { activity } = JSON.parse(await get(member, "/activity"));
    return (id = activity.find((each: { kind: string }) => each.kind === kind)?.id) !== undefined;
  }, `a ${kind}`);
  return await fetch(`${member.node.url}/activity/${id}`, { method: "DELETE" });
}

for (const database of ["", "/d/named"]) {
  Deno.test(`Every attempt has one outcome${database && ", in a named database"}`, async (test) => {
    await using cluster = await TestCluster.start(3, {
      flags: [...STEADY_LEADER, NEVER_IDLE],
      flagsOf: (number) => number === 2 ? ["--http-threads=2"] : [],
    });
    const first = await cluster.leader();
    if (database) {
      const url = `${first.node.url}/v1/namespaces/named/create`;
      match(await (await fetch(url, { method: "POST", body: "{}" })).text(), /"epoch"/);
    }
    const nodes = [first, ...cluster.others(first)].map(({ node }) => ({
      url: node.url + database,
    }));
    const [leader, follower] = nodes as [Target, Target];
    const run = async (...sql: string[]) => summaryOf(await pipeline(leader, sql));
    const step = (name: string, work: () => Promise<void>) =>
      test.step(name, async () => {
        await run("DROP TABLE IF EXISTS t", "DROP TABLE IF EXISTS u", "CREATE TABLE t(a UNIQUE)");
        await work();
      });

    await step("two transactions with one key for all their requests both commit", async () => {
      const key = "order-1";
      deepStrictEqual(summaryOf(await pipeline(leader, ["INSERT INTO t VALUES(0)"], { key })), [
        "ok",
      ]);
      const both = [
        await pipeline(leader, ["BEGIN"], { key }),
        await pipeline(follower, ["BEGIN"], { key }),
      ];
      for (let value = 1; value <= 4; value++) {
        let reply = both.shift() ?? await pipeline(follower, ["BEGIN IMMEDIATE"], { key });
        for (const sql of [`INSERT INTO t VALUES(${value})`, "COMMIT"]) {
          reply = await pipeline(follower, [sql], { key, baton: reply.baton });
          deepStrictEqual(summaryOf(reply), ["ok"]);
        }
      }
      deepStrictEqual(await run(COUNT), ["5"]);
    });

    await step("a whole transaction with the key of another request gets KEY_REUSED", async () => {
      for (const earlier of [
        ["INSERT INTO t VALUES(1)"],
        ["BEGIN", "INSERT INTO t VALUES(2)", "COMMIT"],
      ]) {
        for (const key of [crypto.randomUUID(), await timedKey(leader)]) {
          await pipeline(leader, earlier, { key });
          const reply = await pipeline(follower, ["BEGIN", "INSERT INTO t VALUES(3)", "COMMIT"], {
            key,
          });
          deepStrictEqual(summaryOf(reply), ["KEY_REUSED"]);
          deepStrictEqual(await run("SELECT count(*) FROM t WHERE a = 3", "DELETE FROM t"), [
            "0",
            "ok",
          ]);
        }
      }
    });

    await step("a request with the key of another never gets its rows", async () => {
      for (const key of [crypto.randomUUID(), await timedKey(leader)]) {
        await pipeline(leader, ["SELECT 'secret'", "DELETE FROM t"], { key });
        for (const before of [["SELECT 'own'"], []]) {
          const reply = await pipeline(follower, [...before, "INSERT INTO t VALUES(1)"], { key });
          deepStrictEqual(summaryOf(reply), [...before.map(() => "KEY_REUSED"), "KEY_REUSED"]);
        }
      }
      deepStrictEqual(await run(COUNT), ["0"]);
    });

    await step("a late copy of a transaction that has changed nothing has no effect", async () => {
      const whole = ["BEGIN IMMEDIATE", CLAIM, "COMMIT"];
      const key = await timedKey(leader);
      const heard = await pipeline(leader, whole, { key });
      const { baton } = await pipeline(leader, ["BEGIN IMMEDIATE", "DELETE FROM t WHERE a = 7"]);
      const heardLater = await pipeline(leader, [CLAIM, "COMMIT"], { baton });
      await run("INSERT INTO t VALUES(NULL)");
      for (const node of nodes) {
        strictEqual(contentOf(await pipeline(node, whole, { key })), contentOf(heard));
        strictEqual(
          contentOf(await pipeline(node, [CLAIM, "COMMIT"], { baton })),
          contentOf(heardLater),
        );
      }
      deepStrictEqual(await run("SELECT count(*) FROM t WHERE a IS NULL"), ["1"]);
    });

    const READ_THEN_DELETE = [
      ["SELECT a FROM t", "DELETE FROM t"],
      ["BEGIN", "SELECT a FROM t", "COMMIT", "DELETE FROM t"],
      ["BEGIN", "SELECT a FROM t", "ROLLBACK", "DELETE FROM t"],
    ];
    await step("a read before a write gives its first rows again", async () => {
      for (const requests of READ_THEN_DELETE) {
        for (const sender of nodes) {
          await run("INSERT INTO t VALUES('message')");
          const key = await timedKey(leader);
          const heard = await pipeline(sender, requests, { key });
          ok(summaryOf(heard).includes("message"));
          for (const node of nodes) {
            strictEqual(contentOf(await pipeline(node, requests, { key })), contentOf(heard));
          }
        }
      }
    });

    await step("or an error, if they were too large to keep", async () => {
      await run("INSERT INTO t VALUES(hex(randomblob(100000)))");
      const [key, requests] = [await timedKey(leader), ["SELECT a FROM t", "DELETE FROM t"]];
      strictEqual(
        String(summaryOf(await pipeline(follower, requests, { key }))[0]).length,
        200_000,
      );
      await run("INSERT INTO t VALUES('next')");
      deepStrictEqual(summaryOf(await pipeline(leader, requests, { key })), [
        "RESULT_LOST",
        "RESULT_LOST",
      ]);
      deepStrictEqual(await run(COUNT), ["1"]);
    });

    await step("a batch takes one branch of a condition", async () => {
      const key = await timedKey(leader);
      const renaming = batchOf(
        ["SELECT * FROM t"],
        ["ALTER TABLE t RENAME TO u", "ok", 0],
        ["INSERT INTO u VALUES('both')", "error", 0],
      );
      const send = async (node: Target) => {
        const body = JSON.stringify({ requests: [renaming] });
        const headers = { "idempotency-key": key };
        const response = await fetch(`${node.url}/v3/pipeline`, { method: "POST", headers, body });
        return contentOf(await response.json());
      };
      const heard = await send(follower);
      for (const node of nodes) strictEqual(await send(node), heard);
      deepStrictEqual(await run("SELECT count(*) FROM u"), ["0"]);
    });

    await step("a transaction that has failed in its request fails in the same way", async () => {
      await run("INSERT INTO t VALUES(1)");
      const key = await timedKey(leader);
      const requests = [
        "BEGIN",
        "INSERT OR ROLLBACK INTO t VALUES(1)",
        "ROLLBACK",
        "INSERT INTO t VALUES(2)",
      ];
      const heard = summaryOf(await pipeline(leader, requests, { key }));
      deepStrictEqual(heard, ["ok", "SQLITE_CONSTRAINT", "ok", "ok"]);
      await run("DELETE FROM t");
      deepStrictEqual(summaryOf(await pipeline(follower, requests, { key })), heard);
      deepStrictEqual(await run(COUNT), ["0"]);
    });

    await step("a canceled write stays canceled when its client repeats it", async () => {
      for (const node of [leader, follower]) {
        for (const key of [crypto.randomUUID(), await timedKey(leader)]) {
          const holder = await pipeline(leader, ["BEGIN IMMEDIATE"]);
          const headers = { "idempotency-key": key };
          const waiting = execute(node, "INSERT INTO t VALUES(1)", {
            ...headers,
            "dust-first-attempt": "1",
          });
          match(await (await cancel(first, "write")).text(), /aborted/);
          match(await waiting, /canceled by an operator/);
          await pipeline(leader, ["COMMIT"], holder);
          match(await execute(node, "INSERT INTO t VALUES(1)", headers), /canceled by an operator/);
        }
      }
      deepStrictEqual(await run(COUNT), ["0"]);
    });

    await step(
      "transactions that only read take no entries, which would restart a writer",
      async () => {
        const before = await metric(first, "dust_raft_commit_index");
        for (let round = 0; round < 10; round++) {
          const send = async (sql: string[], baton?: string | null) =>
            await pipeline(follower, sql, { baton, key: await timedKey(leader) });
          deepStrictEqual(summaryOf(await send(["BEGIN", COUNT, "COMMIT"])), ["ok", "0", "ok"]);
          const { baton } = await send(["BEGIN", COUNT]);
          deepStrictEqual(summaryOf(await send(["COMMIT"], baton)), ["ok"]);
        }
        // The leader has a few entries of its own.
        ok(await metric(first, "dust_raft_commit_index") < before + 10);
      },
    );

    await step("a key with a time in the future is refused", async () => {
      const key = `dust-${Date.now() + 5 * 60_000}-early`;
      const headers = { "idempotency-key": key, "dust-first-attempt": "1" };
      match(await execute(follower, "INSERT INTO t VALUES(1)", headers), /ahead of the cluster/);
      const reply = await pipeline(leader, ["BEGIN", "INSERT INTO t VALUES(1)", "COMMIT"], { key });
      match(JSON.stringify(reply), /ahead of the cluster/);
      deepStrictEqual(await run(COUNT), ["0"]);
    });
  });
}

Deno.test("A leader without a majority does not report a transaction as canceled", async () => {
  await using cluster = await TestCluster.start(3, { flags: [...STEADY_LEADER, NEVER_IDLE] });
  const leader = await cluster.leader();
  await mustExecute(leader, ["CREATE TABLE t(a)"]);
  await pipeline(leader.node, ["BEGIN IMMEDIATE", "INSERT INTO t VALUES(1)"]);
  const [{ id }] = JSON.parse(await get(leader, "/activity")).activity;
  await Promise.all(cluster.others(leader).map(({ node }) => node.stop("SIGKILL")));
  const response = await fetch(`${leader.node.url}/activity/${id}`, { method: "DELETE" });
  match(`${response.status} ${await response.text()}`, /^409 .*Cannot cancel/);
});

Deno.test("A write that finds the lock taken speaks for no other use of its key", async () => {
  await using cluster = await TestCluster.start(1, { flags: [NEVER_IDLE] });
  const first = await cluster.leader();
  const { node } = first;
  const insert = (key: string) =>
    execute(node, `INSERT INTO t VALUES('${key}')`, { "idempotency-key": key });
  await mustExecute(first, ["CREATE TABLE t(a)"]);
  const heard = await insert("applied");
  await pipeline(node, ["INSERT INTO t VALUES(1)"], { key: "reused" });

  const holder = await pipeline(node, ["BEGIN IMMEDIATE"]);
  const [repeated, refused, reused] = await Promise.all([
    insert("applied"),
    insert("refused"),
    pipeline(node, ["INSERT INTO t VALUES(2)"], { key: "reused" }),
  ]);
  await pipeline(node, ["COMMIT"], holder);
  deepStrictEqual(
    [/may have been applied/.test(repeated), refused.slice(0, 22), summaryOf(reused)],
    [true, "503 database is locked", ["OUTCOME_UNKNOWN"]],
  );

  strictEqual(await insert("applied"), heard);
  match(await insert("refused"), /"rows_affected":1/);
  deepStrictEqual(summaryOf(await pipeline(node, [COUNT])), ["3"]);
});
