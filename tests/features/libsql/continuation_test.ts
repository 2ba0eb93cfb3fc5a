/** An open transaction continues on the next leader, if it gives the same results there (F7). */
import { createClient } from "@libsql/client/ws";
import {
  deepStrictEqual,
  match,
  notStrictEqual,
  ok,
  rejects,
  strictEqual,
} from "node:assert/strict";
import { Buffer } from "node:buffer";
import { crc32c } from "../../../src/base/checksums/crc32c.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import {
  execute,
  get,
  type Member,
  mustExecute,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { sleep } from "../../support/process.ts";
import { clientsOf, startTenants } from "../databases/tenants.ts";
import { connect, pipeline, summaryOf, valueOf } from "./libsql_clients.ts";
import { begin, NEVER_IDLE } from "./transaction_client.ts";

const SCHEMA = [
  `CREATE TABLE t(id INTEGER PRIMARY KEY, at DEFAULT (strftime('%H:%M:%f')), dice DEFAULT (random()))`,
  "CREATE TABLE account(id INTEGER PRIMARY KEY, balance)",
  "INSERT INTO account VALUES(1, 100), (2, 100)",
];
const ROW = "id || ' ' || at || ' ' || dice";
const INSERT = `INSERT INTO t DEFAULT VALUES RETURNING ${ROW}`;
const BALANCE = "SELECT balance FROM account WHERE id = 1";
const BUSY = { code: "SQLITE_BUSY" };

/** Long enough for the leader to report that it has a transaction. */
const REPORT_MS = 600;

Deno.test("Transactions continue when the leader is lost", async (test) => {
  await using cluster = await TestCluster.start(3, { flags: [NEVER_IDLE, "--max-write-time=5m"] });
  await mustExecute(await cluster.leader(), SCHEMA);

  /** Runs `work` with a follower, and a function that kills the leader. */
  async function step(
    name: string,
    work: (follower: Member, kill: () => Promise<unknown>) => Promise<void>,
  ) {
    await test.step(name, async () => {
      const leader = await cluster.leader();
      const [follower] = cluster.others(leader) as [Member];
      await mustExecute(leader, ["DELETE FROM t", "UPDATE account SET balance = 100"]);
      try {
        await work(follower, () => sleep(REPORT_MS).then(() => leader.node.stop("SIGKILL")));
      } finally {
        await leader.node.stop("SIGKILL");
        await cluster.restart(leader);
      }
    });
  }

  for (const protocol of ["http", "ws"]) {
    await step(
      `over ${protocol}, with its times, random values and rowids, before a waiting write`,
      async (follower, kill) => {
        const url = follower.node.url.replace("http", protocol);
        const client = protocol === "ws" ? createClient({ url }) : connect({ url });
        const transaction = await client.transaction("write");
        const seen = [await valueOf(transaction, INSERT), await valueOf(transaction, BALANCE)];
        const waiting = execute(follower, ["UPDATE account SET balance = balance * 2"]);
        await kill();
        seen[1] = await valueOf(transaction, INSERT);
        await transaction.execute("UPDATE account SET balance = 1");
        await transaction.commit();
        client.close();
        match(await waiting, /"rows_affected":2/);
        strictEqual(
          await values(follower, `SELECT ${ROW} FROM t`),
          JSON.stringify(seen.map((row) => [row])),
        );
        strictEqual(await values(follower, BALANCE), "[[2]]");
      },
    );
  }

  await step(
    "in every mode, unless a write has changed what they have seen",
    async (follower, kill) => {
      const modes = ["CONCURRENT", "DEFERRED", "TRANSACTION READONLY"];
      const reading = (id: number) =>
        Promise.all(modes.map(async (mode) => {
          const run = await begin(follower.node, mode);
          strictEqual(await run(`SELECT balance FROM account WHERE id = ${id}`), "100");
          return run;
        }));
      const [outdated, current] = [await reading(1), await reading(2)];
      await mustExecute(follower, ["UPDATE account SET balance = 0 WHERE id = 1"]);
      const inserting = [await begin(follower.node), await begin(follower.node)];
      const ids = [];
      for (const run of inserting) ids.push(await run("INSERT INTO t DEFAULT VALUES RETURNING id"));
      await kill();
      await Promise.all(inserting.map((run) => run("COMMIT")));
      strictEqual(await values(follower, "SELECT group_concat(id) FROM t"), `[["${ids}"]]`);
      for (const run of current) await run("SELECT 1", "COMMIT");
      for (const run of outdated) {
        await rejects(run("SELECT 1"), {
          ...BUSY,
          message: /has changed/,
        });
      }
    },
  );

  await step(
    "after a large result of any route, unless its last row has changed",
    async (follower, kill) => {
      const { node } = follower;
      const readLarge = async (route: string, id: number) => {
        const stmt = {
          sql: `SELECT '数' || value FROM generate_series(1, 9000)
            UNION ALL SELECT balance FROM account WHERE id = ${id}`,
        };
        const { baton } = await pipeline(node, ["BEGIN"]);
        const request = { requests: [{ type: "execute", stmt }], batch: { steps: [{ stmt }] } };
        const body = JSON.stringify({ baton, ...request });
        const text = await (await fetch(`${node.url}/v3/${route}`, { method: "POST", body }))
          .text();
        match(text, /"数9000".*"100"/s);
        return JSON.parse(text.split("\n")[0] ?? "").baton;
      };
      const reading = (id: number) =>
        Promise.all(["pipeline", "cursor"].map((route) => readLarge(route, id)));
      const [outdated, current] = [await reading(1), await reading(2)];
      await mustExecute(follower, ["UPDATE account SET balance = 0 WHERE id = 1"]);
      await kill();
      for (const baton of current) {
        deepStrictEqual(summaryOf(await pipeline(node, ["SELECT 7"], { baton })), ["7"]);
      }
      for (const baton of outdated) {
        match(JSON.stringify(await pipeline(node, ["SELECT 7"], { baton })), /has changed/);
      }
    },
  );

  await step(
    "before the writes that have overtaken them, unless one has read their table",
    async (follower, kill) => {
      const { node } = follower;
      const [counted, overtaken, continuing] = [
        await begin(node),
        await begin(node),
        await begin(node),
      ];
      await counted(INSERT);
      await mustExecute(follower, ["INSERT INTO t(dice) SELECT count(*) FROM t"]);
      const committed = await begin(node);
      const seen = [await committed(INSERT), await overtaken(INSERT), await continuing(INSERT)];
      await mustExecute(follower, ["INSERT INTO t DEFAULT VALUES"]);
      strictEqual(await continuing(BALANCE), "100");
      await committed("COMMIT");
      await kill();
      await overtaken("COMMIT");
      await continuing("UPDATE account SET balance = 1", "COMMIT");
      await rejects(counted("COMMIT"), BUSY);
      const rows = JSON.parse(await values(follower, `SELECT ${ROW} FROM t ORDER BY id`)).flat();
      deepStrictEqual([rows.length, ...rows.slice(1, 4)], [5, ...seen]);
    },
  );

  await step(
    "not with a time that a later write of their row has passed, nor if they are large or canceled",
    async (follower, kill) => {
      const [timed, large] = [await begin(follower.node), await begin(follower.node, "DEFERRED")];
      await timed(INSERT, "UPDATE account SET balance = 1");
      await large(`SELECT '${"x".repeat(70_000)}'`);
      await mustExecute(follower, ["UPDATE account SET balance = unixepoch('subsec')"]);
      const canceled = await begin(follower.node, "IMMEDIATE");
      await canceled("DELETE FROM account");
      const { activity } = JSON.parse(await get(follower, "/activity"));
      const { id } = activity.find(({ holds_lock }: { holds_lock: boolean }) => holds_lock);
      ok((await fetch(`${follower.node.url}/activity/${id}`, { method: "DELETE" })).ok);
      await kill();
      await rejects(timed("COMMIT"), BUSY);
      await rejects(large("SELECT 1"), { ...BUSY, message: /too large/ });
      await rejects(canceled("COMMIT"), { code: "SQLITE_INTERRUPT" });
      strictEqual(
        await values(follower, "SELECT count(*) FROM account UNION ALL SELECT count(*) FROM t"),
        "[[2],[0]]",
      );
    },
  );

  await step("from a journal that their client has kept", async (follower, kill) => {
    const send = async (baton: string | null, sql: string) => {
      const body = JSON.stringify({
        baton,
        keeps_journal: true,
        requests: [{ type: "execute", stmt: { sql } }],
      });
      return await (await fetch(`${follower.node.url}/v3/pipeline`, { method: "POST", body }))
        .json();
    };
    let [head, journal, brief] = ["", "", (await send(null, "BEGIN IMMEDIATE")).baton];
    for (let count = 0; count < 100; count++) {
      const { baton } = await send(brief, `INSERT INTO t(dice) VALUES(${count})`);
      ok(baton.length < 600, baton);
      const [start, from, part] = baton.split("~");
      [head, journal] = [start, journal.slice(0, Number(from)) + part];
      brief = `${head}~${journal.length}~`;
    }
    await kill();
    strictEqual((await send(brief, "COMMIT")).code, "OUTCOME_UNKNOWN");
    deepStrictEqual(summaryOf(await send(`${head}~0~${journal}`, "COMMIT")), ["ok"]);
    strictEqual(await values(follower, "SELECT count(*), sum(dice) FROM t"), "[[100,4950]]");
  });

  await step("not with a time that the client has changed", async (follower, kill) => {
    const open = await pipeline(follower.node, ["BEGIN IMMEDIATE", "INSERT INTO t DEFAULT VALUES"]);
    const [, held, head = "", journal] = /^(.*?)\.\w+\.([\w-]+)(.*)$/.exec(`${open.baton}`) ?? [];
    const text = Buffer.from(head, "base64url").toString();
    const earlier = text.replace(/(?<=\[\d+,)\d{13}(?=,\[)/, (time) => `${Number(time) - 5_000}`);
    notStrictEqual(earlier, text);
    const forged = Buffer.from(earlier).toString("base64url");
    const answer = await fetch(`${follower.node.url}/db/query?q=SELECT+1&state_index`);
    const clusterId = Uint8Array.fromHex((await answer.json()).cluster);
    const check = crc32c(Buffer.from(`0${forged}`), crc32c(clusterId)).toString(16);
    await kill();
    const age =
      "SELECT round(unixepoch('subsec') - unixepoch(date() || ' ' || at, 'subsec')) FROM t";
    const baton = `${held}.${check}.${forged}${journal}`;
    deepStrictEqual(summaryOf(await pipeline(follower.node, ["COMMIT"], { baton })), ["ok"]);
    ok(JSON.parse(await values(follower, age))[0][0] < 4);
  });
});

Deno.test("A baton grants no permission, and belongs to its user and database", async () => {
  await using folder = new TemporaryFolder();
  await using cluster = await startTenants(folder);
  const [admin] = clientsOf(cluster);
  for (const name of ["a", "c"]) {
    await admin.json(`POST /v1/namespaces/${name}/create`, {});
    await admin.json(`POST /d/${name}/db/execute`, SCHEMA);
  }
  const send = async (user: string, name: string, sql: string[], baton?: string | null) =>
    await pipeline({ url: `${admin.node.url}/d/${name}` }, sql, {
      baton,
      authToken: btoa(`${user}:secret`),
    });
  const lastWrite = async () =>
    (await admin.json("POST /d/a/db/execute?raft_index", ["DELETE FROM t"])).raft_index;
  const before = await lastWrite();
  for (let count = 0; count < 20; count++) {
    await send("reader", "a", ["BEGIN", "DELETE FROM t", "COMMIT"]);
  }
  ok(await lastWrite() - before < 10, "a user who may only read has written to the log");
  const { baton } = await send("admin", "a", ["BEGIN", "DELETE FROM account"]);
  // The stream moves on, so that the baton would be replayed.
  await send("admin", "a", ["SELECT 1"], baton);
  deepStrictEqual(summaryOf(await send("reader", "a", ["COMMIT"], baton)), ["SQLITE_BUSY"]);
  deepStrictEqual(summaryOf(await send("admin", "c", ["COMMIT"], baton)), ["STREAM_EXPIRED"]);
  deepStrictEqual(summaryOf(await send("reader", "a", ["SELECT count(*) FROM account"])), ["2"]);
  deepStrictEqual(summaryOf(await send("admin", "a", ["COMMIT"], baton)), ["ok"]);
  deepStrictEqual(summaryOf(await send("reader", "a", ["SELECT count(*) FROM account"])), ["0"]);
});
