/** The connections that a node keeps to named databases, on all its threads. */
import { doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import {
  CACHE_TICK_MS,
  IDLE_TICKS_MAX,
} from "../../../src/state_machine/shared/connections/connection_cache.ts";
import { delayDisk, reasonAgainstStrace } from "../../harnesses/crash/tracer.ts";
import { eventually, type Member } from "../../support/cluster.ts";
import { sleep, startNode } from "../../support/process.ts";
import { openWals } from "./open_wals.ts";
import { startTenants, Tenants, token, user } from "./tenants.ts";

Deno.test("a node with few descriptors serves more databases than it can keep open, and closes idle ones", async () => {
  await using node = await startNode({ openFilesMax: 512 });
  const api = new Tenants(node, {});
  const names = Array.from({ length: 150 }, (_, at) => `t${at}`);
  const forAll = (work: (name: string) => Promise<unknown>, left = names.values()) =>
    Promise.all(Array.from({ length: 16 }, async () => {
      for (const name of left) await work(name);
    }));
  await forAll((name) => api.create(name));
  await forAll(async (name) => {
    strictEqual(await api.rows(name), name);
    await api.write(name, "INSERT INTO t VALUES(2)");
    strictEqual(await api.rows(name), `${name},2`);
    match(
      await api.send(`POST /d/${name}/db/query`, [
        "SELECT count(*) FROM t, generate_series(1, 50000)",
      ]),
      /\[\[100000]]/,
    );
  });
  const { length } = openWals(node);
  ok(length > 20 && length < 100, `${length}`);
  await sleep(IDLE_TICKS_MAX * CACHE_TICK_MS);
  // The background checks open the databases one after the other.
  let unclosed = new Set(openWals(node));
  await eventually(() => {
    unclosed = unclosed.intersection(new Set(openWals(node)));
    return Promise.resolve(unclosed.size === 0 && openWals(node).length <= 1);
  }, "closed connections");
  strictEqual(await api.rows("t0"), "t0,2");
  doesNotMatch(node.log(), /\bERROR\b/);
});

Deno.test("HTTP threads read named databases themselves, and follow each change of one", async () => {
  using folder = new TemporaryFolder();
  await using cluster = await startTenants(folder);
  const api = new Tenants((cluster.members[1] as Member).node);
  const threadReads = async () =>
    Number(/^dust_http_thread_reads_total (\d+)/m.exec(await api.send("GET /metrics"))?.[1]);
  const untilOnThread = (client: Tenants, name: string | undefined, rows: string) =>
    eventually(async () => {
      const before = await threadReads();
      strictEqual(await client.rows(name), rows);
      return await threadReads() > before;
    }, `a read of ${name} on an HTTP thread`);
  await api.write("default", "CREATE TABLE t AS SELECT 'default' AS a");
  const holder = api.as(token({ id: "a", epoch: await api.create("a") }));
  await api.create("b");
  const read = (client: Tenants, name: string) =>
    client.send(`GET /d/${name}/db/query?q=SELECT+a+FROM+t`);
  await untilOnThread(api, undefined, "default");
  await untilOnThread(api.as({ ...user("admin"), "x-namespace": "b" }), undefined, "b");
  await untilOnThread(api.as(user("owner")), undefined, "a");
  await untilOnThread(holder, "a", "a");
  for (
    const client of [
      holder,
      ...["owner", "reader", "released"].map((name) => api.as(user(name))),
    ]
  ) {
    match(await read(client, "b"), /^401/);
  }
  await api.manage("a/config", { revoke_tokens: true });
  match(await read(holder, "a"), /^401/);
  await api.manage("b/config", { block_reads: true });
  match(await read(api, "b"), /blocked/);
  await api.manage("a/fork/c");
  await untilOnThread(api, "c", "a");
  const backup = await (await api.fetch("GET /db/backup")).bytes();
  const load = await fetch(`${api.node.url}/d/c/db/load`, {
    method: "POST",
    body: backup,
    headers: api.headers,
  });
  strictEqual(load.status, 200, await load.text());
  await untilOnThread(api, "c", "default");
  match(await api.send("DELETE /v1/namespaces/c"), /^200/);
  match(await read(api, "c"), /^404/);
  await api.create("c");
  await untilOnThread(api, "c", "c");
  await api.write("c", "INSERT INTO t VALUES(2)");
  await untilOnThread(api, "c", "c,2");
});

Deno.test(
  testUnless(
    await reasonAgainstStrace(),
    "a database whose opening hangs does not stop the main thread's reads (E7)",
  ),
  async () => {
    await using node = await startNode({ flags: ["--on-disk"] });
    const api = new Tenants(node, {});
    await api.create("open");
    await api.manage("closed/create");
    const read = async (name: string) =>
      await (await fetch(`${node.url}/d/${name}/db/query?level=none&q=SELECT+7`, {
        signal: AbortSignal.timeout(30_000),
      })).text();
    for (const name of ["open", "default"]) await read(name);
    let hanging: Promise<string>;
    {
      await using _stall = await delayDisk(node.pid, "opening_stalled");
      hanging = read("closed").catch(String);
      strictEqual(await Promise.race([hanging, sleep(1_000)]), undefined);
      for (const name of ["open", "default"]) match(await read(name), /\[\[7]]/);
    }
    match(await hanging, /\[\[7]]/);
  },
);
