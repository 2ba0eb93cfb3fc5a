/** ROLLBACK of a transaction that has expired or whose node is lost, over HTTP and WebSocket. */
import { match, rejects, strictEqual } from "node:assert/strict";
import { openWs } from "@libsql/hrana-client";
import {
  eventually,
  type Member,
  mustExecute,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { sleep } from "../../support/process.ts";

const CONTENT = "SELECT group_concat(a) FROM t";

const TABLES = ["CREATE TABLE t(a)", "CREATE TABLE seen(a)"];
const BEGINNING = ["BEGIN CONCURRENT", "SELECT count(*) FROM seen", "INSERT INTO t VALUES('lost')"];

/** Changes what the open transactions have read, so that they cannot continue. */
const CONFLICTING = "INSERT INTO seen VALUES(1)";

const execute = (sql: string) => ({ type: "execute", stmt: { sql } });
const batch = (sql: string) => ({ type: "batch", batch: { steps: [{ stmt: { sql } }] } });

/** The ways to send ROLLBACK. The second is that of Python's `libsql`, which also closes the stream. */
const ROLLBACKS = [
  [execute("rollback")],
  [batch("ROLLBACK;"), { type: "get_autocommit" }],
  [{ type: "sequence", sql: "/* undo */ ROLLBACK TRANSACTION" }],
] as const;

/** Like Python's `libsql`, it keeps its baton after status 400. */
class Connection {
  baton: string | null = null;
  member: Member;
  readonly #version: number;

  constructor(member: Member, version = 3) {
    this.member = member;
    this.#version = version;
  }

  /** @returns the code of the first error, or else the last value, or "ok". */
  async send(...all: readonly (string | object)[]): Promise<string> {
    const requests = all.map((each) => typeof each === "string" ? execute(each) : each);
    const response = await fetch(`${this.member.node.url}/v${this.#version}/pipeline`, {
      method: "POST",
      body: JSON.stringify({ baton: this.baton, requests }),
    });
    const text = await response.text();
    if (response.ok) this.baton = JSON.parse(text).baton;
    return /"code":"(\w+)"/.exec(text)?.[1] ??
      JSON.parse(text).results.at(-1).response.result?.rows?.[0]?.[0].value ?? "ok";
  }

  async begin(...first: readonly object[]): Promise<this> {
    strictEqual(await this.send(...first, "PRAGMA recursive_triggers=1", ...BEGINNING), "ok");
    return this;
  }

  /** Only ROLLBACK works, and then everything does, with the same pragmas. */
  async recover(code: RegExp, rollback: readonly object[]): Promise<void> {
    const refused = [["INSERT INTO t VALUES('lost')", "ROLLBACK"], ["ROLLBACK TO a"], ["COMMIT"]];
    for (const requests of refused) match(await this.send(...requests), code);
    strictEqual(await this.send(...rollback), "ok");
    strictEqual(await this.send("PRAGMA recursive_triggers"), "1");
    strictEqual(await this.send("BEGIN", "INSERT INTO t VALUES(1)", "COMMIT"), "ok");
  }
}

function beginEach(member: Member): Promise<Connection[]> {
  return Promise.all(ROLLBACKS.map((_, at) => new Connection(member, 2 + at % 2).begin()));
}

async function recoverEach(connections: readonly Connection[], code: RegExp): Promise<void> {
  for (const [at, each] of connections.entries()) await each.recover(code, ROLLBACKS[at] ?? []);
}

/** @returns what checks the streams once their transactions are lost. */
async function beginOnSocket({ node }: Member, stack: DisposableStack) {
  const socket = stack.adopt(openWs(`ws://${node.httpAddress}`, undefined, 3), (s) => s.close());
  await socket.getVersion();
  const streams = [socket.openStream(), socket.openStream(), socket.openStream()] as const;
  for (const stream of streams) for (const sql of BEGINNING) await stream.query(sql);
  return async (): Promise<void> => {
    for (const stream of streams.slice(1)) {
      for (const sql of ["INSERT INTO t VALUES('lost')", "COMMIT"]) await rejects(stream.run(sql));
    }
    await streams[0].run("ROLLBACK");
    await streams[1].sequence("ROLLBACK; SELECT 1");
    const steps = streams[2].batch(true);
    await Promise.all([steps.step().run("ROLLBACK"), steps.execute()]);
    for (const stream of streams) await stream.run("INSERT INTO t VALUES(2)");
  };
}

Deno.test("ROLLBACK succeeds after an expiry or a restart, but not if the transaction has committed", async () => {
  await using cluster = await TestCluster.start(1, { flags: ["--transaction-idle-timeout=2s"] });
  using stack = new DisposableStack();
  const [member] = cluster.members as [Member];
  await mustExecute(member, TABLES);
  const expired = await beginEach(member);
  const recoverSocket = await beginOnSocket(member, stack);
  const storing = await new Connection(member).begin({ type: "store_sql", sql_id: 1, sql: "END" });
  // It misses the response to its last request.
  const committed = await new Connection(member).begin();
  const { baton } = committed;
  await committed.send({ type: "sequence", sql: "DELETE FROM t; COMMIT" });
  committed.baton = baton;
  strictEqual(await committed.send("ROLLBACK"), "SQLITE_UNKNOWN");
  await sleep(2500);
  strictEqual(await storing.send("COMMIT"), "STREAM_EXPIRED");
  await recoverEach(expired, /STREAM_EXPIRED/);
  await recoverEach([storing], /STREAM_EXPIRED/);
  await recoverSocket();

  const restarted = await beginEach(member);
  await member.node.stop("SIGKILL");
  await cluster.restart(member);
  const guessing = new Connection(member);
  guessing.baton = `${restarted[0]?.baton}`.replace(/\w{32}\..*/, "0".repeat(32));
  strictEqual(await guessing.send("ROLLBACK"), "STREAM_EXPIRED");
  await mustExecute(member, [CONFLICTING]);
  await recoverEach(restarted, /SQLITE_BUSY/);
  strictEqual(await values(member, CONTENT), '[["1,1,1,1,2,2,2,1,1,1"]]');
});

for (const signal of ["SIGKILL", "SIGSTOP"] as const) {
  Deno.test(`ROLLBACK succeeds through any node after the leader got ${signal} (F7)`, async () => {
    await using cluster = await TestCluster.start(3, { flags: ["--transaction-idle-timeout=5m"] });
    using stack = new DisposableStack();
    const leader = await cluster.leader();
    const [follower, other] = cluster.others(leader) as [Member, Member];
    await mustExecute(leader, TABLES);
    const connections = await beginEach(follower);
    const recoverSocket = await beginOnSocket(follower, stack);
    const [moved, returning] = await beginEach(leader) as [Connection, Connection];
    await mustExecute(leader, [CONFLICTING]);
    if (signal === "SIGKILL") await leader.node.stop(signal);
    else Deno.kill(leader.node.pid, signal);
    try {
      await eventually(async () => await cluster.leader(follower) !== leader, "another leader");
      moved.member = other;
      strictEqual(await moved.send(...ROLLBACKS[1], { type: "close" }), "ok");
      await recoverEach(connections, /SQLITE_BUSY/);
      await recoverSocket();
    } finally {
      if (signal === "SIGSTOP") Deno.kill(leader.node.pid, "SIGCONT");
    }
    if (signal === "SIGKILL") await cluster.restart(leader);
    strictEqual(await returning.send(...ROLLBACKS[1]), "ok");
    strictEqual(await values(other, CONTENT), '[["1,1,1,2,2,2"]]');
  });
}
