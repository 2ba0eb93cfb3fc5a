/**
 * Bugs of the SQLite in Dust 0.8.0 left indexes wrong. That release itself writes them here, and this
 * build must lead to the rows: from the data directory, and from a backup.
 */
import { doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { testUnless } from "../../src/base/testing/skip.ts";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { hasCommit, OtherBuild } from "../support/builds.ts";
import { eventually, mustExecute, TestCluster, values } from "../support/cluster.ts";
import { dust, startNode, type TestNode } from "../support/process.ts";

const RELEASE = "c351110b";

const DAMAGING_SQL = [
  "CREATE VIRTUAL TABLE notes USING fts5(body, detail=none)",
  "INSERT INTO notes(rowid, body) VALUES (1, 'pear'), (2, 'apple')",
  "REPLACE INTO notes(rowid, body) VALUES (1, 'pear')",
  "INSERT INTO notes(notes, rank) VALUES ('secure-delete', 1)",
  "DELETE FROM notes WHERE rowid = 1",
  "CREATE TABLE invoice(doc)",
  "CREATE INDEX by_doc ON invoice(jsonb(doc))",
  "INSERT INTO invoice VALUES (json_object('state', 'sent', 'text', hex(zeroblob(100))))",
  "UPDATE invoice SET doc = json_set(doc, '$.state', 'paid')",
];

const REBUILD = `INSERT INTO "notes"("notes") VALUES('rebuild')`;
const RESEEDED = /was re-seeded from a snapshot/;

function test(name: string, run: (program: string) => Promise<void>): void {
  const lack = hasCommit(RELEASE) ? undefined : "the Git history lacks the release";
  Deno.test(testUnless(lack, name), async () => {
    using release = await OtherBuild.ofRelease(RELEASE);
    await run(release.program);
  });
}

async function damage(node: TestNode): Promise<void> {
  for (const sql of DAMAGING_SQL) await mustExecute({ node }, [sql]);
  match(await values({ node }, "PRAGMA integrity_check"), /missing from index by_doc.*fts5: /);
}

async function assertRepaired(node: TestNode): Promise<void> {
  const query = (sql: string): Promise<string> => values({ node }, sql, "none");
  await eventually(async () => await query("PRAGMA integrity_check") === '[["ok"]]', "the repair");
  strictEqual(await query("SELECT rowid FROM notes('pear OR apple')"), "[[2]]");
  strictEqual(await query("SELECT doc ->> 'state' FROM invoice"), '[["paid"]]');
}

test("A backup with wrong indexes loads, and they are rebuilt", async (program) => {
  using folder = new TemporaryFolder();
  const backup = folder.file("backup.sqlite");
  {
    await using old = await startNode({ program });
    await damage(old);
    const { code, stderr } = await dust("backup", "--host", old.url, backup);
    strictEqual(code, 0, stderr);
  }
  await using node = await startNode();
  const { code, stderr } = await dust("restore", "--host", node.url, backup);
  strictEqual(code, 0, stderr);
  await assertRepaired(node);
  match(node.log(), /indexes of invoice were rebuilt: row 1 missing from index by_doc/);
  match(node.log(), /full-text index notes was wrong, and was rebuilt/);
});

for (const mode of ["--on-disk", "--on-disk=false"]) {
  test(`The advice of dust check repairs a node with ${mode}`, async (program) => {
    await using cluster = await TestCluster.start(1, { program, flags: [mode] });
    const member = await cluster.leader();
    await damage(member.node);
    member.program = undefined;
    const check = async (): ReturnType<typeof dust> => {
      await member.node.stop("SIGTERM");
      return await dust("check", member.dataDirectory);
    };

    const damaged = await check();
    strictEqual(damaged.code, 1);
    match(damaged.stdout, /missing from index by_doc.*dust shell REINDEX/s);
    doesNotMatch(damaged.stdout, /restore|aside/);
    await cluster.restart(member);
    await mustExecute(member, ["REINDEX"]);

    const noted = await check();
    strictEqual(noted.code, 0, noted.stdout);
    ok(noted.stdout.includes(REBUILD), noted.stdout);
    await cluster.restart(member);
    await mustExecute(member, [REBUILD]);
    await assertRepaired(member.node);
  });
}

test("A cluster that has a wrong index on all replicas stays up for the REINDEX", async (program) => {
  await using cluster = await TestCluster.start(3, { program, flags: ["--on-disk"] });
  const { members } = cluster;
  await damage((await cluster.leader()).node);
  for (const member of members) {
    await member.node.stop("SIGTERM");
    member.program = undefined;
  }
  await Promise.all(members.map((member) => cluster.restart(member, ["--scrub-int=100ms"])));
  const reseededCount = (): number =>
    members.filter(({ node }) => RESEEDED.test(node.log())).length;
  await eventually(() => reseededCount() >= 2, "two members with the leader's copy");
  await mustExecute(await cluster.leader(), ["REINDEX", REBUILD]);
  for (const { node } of members) await assertRepaired(node);
  const { url } = (await cluster.leader()).node;
  const { code, stdout } = await dust("status", "--host", url, "--wait", "--wait-timeout=1m");
  strictEqual(code, 0, stdout);
});
