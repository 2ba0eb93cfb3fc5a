/** An extension plants a bug of SQLite on real nodes: an unexpected error in a write (A4b). No node may exit. */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { Connection } from "../../../src/sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import {
  eventually,
  execute,
  get,
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { handOverTo } from "../../support/diverging.ts";
import { HranaStream } from "../../support/hrana_stream.ts";
import { dust } from "../../support/process.ts";
import { compileExtension } from "../../support/test_extension.ts";
import { Tenants } from "../databases/tenants.ts";

const FAILED = /SQLite failed unexpectedly with code 11 \(database disk image is malformed\)/;
const FRAGILE = "corrupt if fragile";
const PATHS = ["", "/d/acme"];

const at = ({ node }: Member, path: string) => ({ node: { ...node, url: node.url + path } });
const insert = (value: string) => `INSERT INTO w VALUES(${value})`;
const planted = (way: string) => [insert("'planted'"), insert(`die('${way}')`)];

/** Each database has the table `w`. The members in `fragile` have the bug of `FRAGILE`. */
async function start(
  stack: AsyncDisposableStack,
  { size, flags = [], fragile = [] }: { size: number; flags?: string[]; fragile?: number[] },
) {
  const folder = stack.use(new TemporaryFolder());
  const extension = ["--extensions-path", compileExtension(folder.path, "!")];
  const cluster = stack.use(
    await TestCluster.start(size, { flags: [...extension, ...STEADY_LEADER, ...flags] }),
  );
  for (const member of cluster.members.filter((_, number) => fragile.includes(number))) {
    await member.node.stop("SIGTERM");
    member.environment = { FRAGILE: "1" };
    await cluster.restart(member);
  }
  const leader = await cluster.leader();
  const hasExtension = async () => !/error/.test(await execute(leader, ["SELECT die('')"]));
  await eventually(hasExtension, "the extension");
  await new Tenants(leader.node).create("acme");
  for (const path of PATHS) await mustExecute(at(leader, path), ["CREATE TABLE w(a)"]);
  return { cluster, leader, folder };
}

async function untilAllHave({ members }: TestCluster, path: string, rows: readonly unknown[]) {
  const expected = JSON.stringify(rows.map((row) => [row]));
  for (const member of members) {
    const read = () => values(at(member, path), "SELECT a FROM w", "none");
    await eventually(async () => await read() === expected, `${expected} on ${member.name}`);
    strictEqual(member.node.ended(), undefined);
  }
}

for (const [size, flags] of [[1, []], [1, ["--on-disk"]], [3, []]] as const) {
  Deno.test(`a write that fails on all of ${size} nodes is aborted alone ${flags}`, async () => {
    await using stack = new AsyncDisposableStack();
    const { cluster, leader } = await start(stack, { size, flags: [...flags] });
    const client = cluster.others(leader)[0] ?? leader;
    for (const path of PATHS) {
      const target = at(client, path);
      await mustExecute(target, [insert("1")]);
      match(await execute(target, planted("corrupt")), FAILED);
      match(await execute(target, planted("internal")), /statement aborted: .* with code 2 /);
      const stream = new HranaStream(target.node);
      await stream.run("BEGIN IMMEDIATE", insert("'in a transaction'"));
      match(await stream.attempt(insert("die('corrupt')")), FAILED);
      match(await stream.attempt("COMMIT"), /The transaction was rolled back/);
      await mustExecute(target, [insert("2")]);
      await untilAllHave(cluster, path, [1, 2]);
    }
    match(leader.node.log(), /Aborted a write in which SQLite failed .*die\(.*database=acme/);
    await Promise.all(cluster.members.map(({ node }) => node.stop("SIGKILL")));
    await Promise.all(cluster.members.map((member) => cluster.restart(member)));
    for (const path of PATHS) await untilAllHave(cluster, path, [1, 2]);
  });
}

Deno.test("a follower or a leader on which alone a write fails gets a copy of its result", async () => {
  await using stack = new AsyncDisposableStack();
  const { cluster, leader } = await start(stack, { size: 3, fragile: [2] });
  const fragile = cluster.members[2] as Member;
  for (const path of PATHS) {
    await mustExecute(at(leader, path), planted(FRAGILE));
    await untilAllHave(cluster, path, ["planted", null]);
  }
  await handOverTo(leader, fragile);
  // A follower repeats the write with the next leader, and gets its stored result.
  await mustExecute(leader, planted(FRAGILE));
  await untilAllHave(cluster, "", ["planted", null, "planted", null]);
  doesNotMatch(cluster.members.map(({ node }) => node.log()).join(), /Aborted/);
});

Deno.test("a frozen follower that applies a write which the others have aborted is repaired", async () => {
  await using stack = new AsyncDisposableStack();
  const { cluster, leader } = await start(stack, { size: 3, fragile: [0, 1] });
  const frozen = cluster.members[2] as Member;
  if (leader === frozen) await handOverTo(leader, cluster.others(leader)[0] as Member);
  const client = await cluster.leader();
  Deno.kill(frozen.node.pid, "SIGSTOP");
  try {
    match(await execute(client, planted(FRAGILE)), FAILED);
    await mustExecute(client, [insert("1")]);
  } finally {
    Deno.kill(frozen.node.pid, "SIGCONT");
  }
  await untilAllHave(cluster, "", [1]);
});

Deno.test("a restore from the history leaves the aborted write out, although it would succeed there", async () => {
  await using stack = new AsyncDisposableStack();
  const history = stack.use(new TemporaryFolder()).path;
  const flags = ["--history", history];
  const { leader, folder } = await start(stack, { size: 1, flags, fragile: [0] });
  await mustExecute(leader, [insert("1")]);
  match(await execute(leader, planted(FRAGILE)), FAILED);
  await mustExecute(leader, [insert("2")]);
  await new Tenants(leader.node).json("POST /history/flush");
  const output = folder.file("restored.sqlite");
  const extension = ["--extensions-path", compileExtension(folder.path, "!")];
  const { code, stderr } = await dust(
    ...["restore", "--from", history, "--db", "default", "--output", output, ...extension],
  );
  strictEqual(code, 0, stderr);
  using restored = Connection.open(testLibrary(), { path: output, mode: "readwrite" });
  deepStrictEqual(restored.query("SELECT a FROM w"), [[1], [2]]);
});

Deno.test("a write that meets an index which is wrong on all nodes fails, and succeeds without that index", async () => {
  await using stack = new AsyncDisposableStack();
  const { cluster, leader } = await start(stack, { size: 3, flags: ["--on-disk"] });
  for (const path of PATHS) {
    const target = at(leader, path);
    await mustExecute(target, ["CREATE INDEX wrong ON w(a) WHERE unstable(a) > 0", insert("1")]);
    const replace = [insert("2"), "DELETE FROM w WHERE a = 1"];
    match(await execute(target, replace), /SQLite failed .* code 779/);
    await mustExecute(target, ["DROP INDEX wrong", ...replace]);
    await untilAllHave(cluster, path, [2]);
  }
  ok((await get(leader, "/readyz")).includes("[+]store ok"));
});
