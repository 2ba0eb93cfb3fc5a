/** `dust undo` as a process, on a cluster of three nodes. The steps share the cluster. */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readdirSync } from "node:fs";
import { gunzipSync, gzipSync } from "node:zlib";
import { shellWord } from "../../../src/base/messages/shell_word.ts";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import {
  eventually,
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
  untilFacts,
  untilLongWrite,
  values,
} from "../../support/cluster.ts";
import { dustCommand } from "../../support/process.ts";
import { untilRestorable, writeIndex } from "../../support/stored_history.ts";
import { Subscriber } from "../../support/subscriber.ts";
import { findMissingProgram } from "../../support/toolchains.ts";

const SCHEMA = `CREATE TABLE orders(id INTEGER PRIMARY KEY, paid);
  CREATE TABLE item(parent REFERENCES orders ON DELETE CASCADE); CREATE TABLE outbox(id);
  INSERT INTO orders VALUES(1, 0), (2, 0); INSERT INTO item VALUES(1), (2);
  CREATE TRIGGER sent AFTER INSERT ON orders BEGIN INSERT INTO outbox VALUES(new.id); END`;
const SHOP =
  `SELECT (SELECT group_concat(id || ':' || paid) FROM orders), (SELECT count(*) FROM item), (SELECT count(*) FROM outbox)`;

/** Each row takes long to insert, so that a kill can meet the undo. */
const SLOW =
  `CREATE TABLE slow(a CHECK(sha256(zeroblob(1000000 + a)) <> '')); INSERT INTO slow SELECT value FROM generate_series(1, 200)`;

class Scene {
  readonly folder: TemporaryFolder;
  readonly member: Member;

  constructor(folder: TemporaryFolder, member: Member) {
    this.folder = folder;
    this.member = member;
  }

  spawn(words: string, { atTerminal = false } = {}): Deno.ChildProcess {
    const line = `exec ${dustCommand().map(shellWord).join(" ")} ${words}`;
    return new Deno.Command(atTerminal ? "script" : "sh", {
      args: atTerminal ? ["-qec", `stty rows 24 cols 80; ${line}`, "/dev/null"] : ["-c", line],
      cwd: this.folder.path,
      env: { DUST_HOST: this.member.node.url, DUST_USER: "", TMPDIR: this.folder.path },
      ...{
        stdin: atTerminal ? "piped" : "null",
        stdout: "piped",
        stderr: atTerminal ? "null" : "piped",
      },
    }).spawn();
  }

  async run(words: string, expectedCode = 0): Promise<string> {
    const { code, stdout, stderr } = await this.spawn(words).output();
    const text = Buffer.concat([stdout, stderr]).toString();
    strictEqual(code, expectedCode, `${words}: ${text}`);
    return text;
  }

  undo(index: unknown, flags = "--yes", expectedCode = 0): Promise<string> {
    return this.run(`undo ${index} --from history ${flags}`, expectedCode);
  }

  /** @param answer gives the keys to type at a question. */
  async screen(words: string, answer = () => Promise.resolve("\r")): Promise<string> {
    const child = this.spawn(words, { atTerminal: true });
    const keyboard = child.stdin.getWriter();
    let screen = "";
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) {
      screen += text;
      if (screen.endsWith("[y/N] ")) await keyboard.write(Buffer.from(await answer()));
    }
    await Promise.all([keyboard.close(), child.status]);
    return screen;
  }

  write(sql: string): Promise<number> {
    return writeIndex(this.member, sql);
  }

  async assertShop(...expected: readonly unknown[]): Promise<void> {
    strictEqual(await values(this.member, SHOP), JSON.stringify([expected]));
  }
}

async function warnsWithoutAHash(scene: Scene): Promise<void> {
  const index = await scene.write("UPDATE orders SET paid = paid");
  doesNotMatch(await scene.undo(index, "--dry-run"), /before a hash/);
  Deno.mkdirSync(scene.folder.file("unchecked"));
  for (
    const name of readdirSync(scene.folder.file("history")).filter((each) => each.endsWith(".gz"))
  ) {
    const text = gunzipSync(Deno.readFileSync(scene.folder.file(`history/${name}`))).toString(
      "latin1",
    );
    const bytes = Buffer.from(text.replace(/"checks":\[.*?\]/, '"checks":[]'), "latin1");
    Deno.writeFileSync(scene.folder.file(`unchecked/${name}`), gzipSync(bytes));
  }
  match(await scene.run(`undo ${index} --from unchecked --dry-run`), /ends before a hash/);
}

async function isAnOrdinaryWrite(scene: Scene): Promise<void> {
  const index = await scene.write("DELETE FROM orders");
  const later = await scene.write("INSERT INTO orders VALUES(3, 1)");
  match(await scene.undo(index, "", 1), /confirm with --yes/);
  match(
    await scene.undo(index, "--dry-run"),
    /orders: insert 2 rows\n.*VALUES\(1, 0\)[^]*item: insert 2 rows/,
  );
  await scene.assertShop("3:1", 0, 1);
  using changes = await Subscriber.open(`${scene.member.node.url}/db/changes?since=${later}`);
  const [, undo] = /Undone, by write (\d+)/.exec(await scene.undo(index)) ?? [];
  await scene.assertShop("1:0,2:0,3:1", 2, 1);
  const { events, index: seen } = await changes.write();
  deepStrictEqual(
    [`${seen}`, events.filter(({ op }) => op !== "SCHEMA").map(({ table }) => table)],
    [undo, ["orders", "orders", "item", "item"]],
  );
  match(await scene.undo(index), /Nothing to undo/);
  match(await scene.run("history history"), new RegExp(`${undo} .* -- dust undo ${index}\n`));
  await scene.undo(undo);
  await scene.assertShop("3:1", 0, 1);
  await scene.undo(index, "--table orders --table item --output undo.sql");
  await scene.assertShop("3:1", 0, 1);
  await scene.run("restore undo.sql");
  await scene.assertShop("1:0,2:0,3:1", 2, 1);
  strictEqual(await values(scene.member, "PRAGMA foreign_keys"), "[[1]]");
  deepStrictEqual(readdirSync(scene.folder.path).sort(), ["history", "undo.sql"]);
}

async function keepsALateWrite(scene: Scene): Promise<void> {
  const index = await scene.write("UPDATE orders SET paid = 5");
  const words = `undo ${index} --from history`;
  match(await scene.screen(words), /canceled; nothing was changed/);
  const late = () => scene.write("UPDATE orders SET paid = 6 WHERE id = 2").then(() => "y\r");
  match(await scene.screen(words, late), /since the preview conflicts.*nothing was changed/);
  match(
    await scene.undo(index, "--yes", 1),
    /1 conflict: a later write.*\n.*"id" = 2[^]*--skip-conflicts/,
  );
  await scene.assertShop("1:5,2:6,3:5", 2, 1);
  await scene.undo(index, "--yes --skip-conflicts");
  await scene.assertShop("1:0,2:6,3:1", 2, 1);
  await scene.run(`restore undo-${index}-skipped.sql`);
  await scene.assertShop("1:0,2:0,3:1", 2, 1);
}

async function handlesHiddenRowids(scene: Scene): Promise<void> {
  await scene.write(`CREATE TABLE imported(n); INSERT INTO imported VALUES(1);
    CREATE TABLE songs(title); INSERT INTO songs VALUES('old');
    CREATE TABLE favorites(song_id); INSERT INTO favorites VALUES(1);
    CREATE TABLE notes(id TEXT PRIMARY KEY); CREATE VIRTUAL TABLE own USING fts5(id); CREATE VIRTUAL TABLE same USING fts5(id);
    CREATE TRIGGER added AFTER INSERT ON notes BEGIN
      INSERT INTO own VALUES(new.id); INSERT INTO same(rowid, id) VALUES(new.rowid, new.id); END;
    INSERT INTO notes VALUES('fox')`);
  const index = await scene.write(
    `INSERT INTO imported VALUES(1); DELETE FROM songs; DELETE FROM favorites;
    DELETE FROM notes; DELETE FROM own; DELETE FROM same`,
  );
  await scene.write(
    "UPDATE imported SET n = 2; INSERT INTO songs VALUES('new'); INSERT INTO notes VALUES('owl')",
  );
  match(await scene.undo(index, "--yes --skip-conflicts"), /songs: 1 conflict/);
  const saved = `undo-${index}-skipped.sql`;
  match(await scene.run(`restore ${saved}`, 1), /UNIQUE constraint failed: songs.rowid/);
  const text = Deno.readTextFileSync(scene.folder.file(saved));
  Deno.writeTextFileSync(scene.folder.file(saved), text.replace(/^INSERT.*/gm, ""));
  await scene.run(`restore ${saved}`);
  const found = `SELECT (SELECT group_concat(n) FROM imported), (SELECT count(*) FROM favorites),
    (SELECT group_concat(id) FROM own('fox')), group_concat(id) FROM notes WHERE rowid IN (SELECT rowid FROM same('fox'))`;
  strictEqual(await values(scene.member, found), '[["2",0,"fox","fox"]]');
}

async function followsTheSchema(scene: Scene): Promise<void> {
  await scene.write(`CREATE TABLE doc(body); CREATE VIRTUAL TABLE f USING fts5(body, content=doc);
    INSERT INTO doc VALUES('fox'); INSERT INTO f(f) VALUES('rebuild')`);
  const index = await scene.write(
    "BEGIN; DROP TABLE orders; DELETE FROM f; DELETE FROM doc; COMMIT",
  );
  const vacuum = await scene.write("VACUUM");
  const alter = await scene.write("ALTER TABLE item ADD size");
  match(await scene.undo(index), /create table orders\ncreate trigger sent\n/);
  await scene.assertShop("1:0,2:0,3:1", 2, 1);
  strictEqual(await values(scene.member, "SELECT * FROM f('fox')"), '[["fox"]]');
  match(await scene.undo(vacuum), /it changed no row/);
  const [, advice] =
    /changed the schema.*\n +dust (.*)/.exec(await scene.undo(alter, "--yes", 1)) ?? [];
  match(await scene.run(`${advice}`), /leaves out is \d+: ALTER TABLE item/);
}

async function listsAPage(scene: Scene): Promise<void> {
  await mustExecute(
    scene.member,
    Array.from({ length: 100 }, (_, at) => `DELETE FROM doc WHERE 0 = ${at + 1}`),
  );
  await eventually(
    async () => (await scene.run("history history")).includes("0 = 100"),
    "the history",
  );
  const page = await scene.screen("history history");
  ok(page.split("\n").length <= 24, page);
  match(page, /0 = 100\r\nThe newest 15 of \d+ statements/);
  match(await scene.screen("history history --all"), /CREATE TABLE orders[^]*0 = 100\r\n$/);
  doesNotMatch(await scene.screen("history history --grep '0 = 100'"), /The newest/);
}

/** The table has no key, so no constraint would stop a second undo. */
async function survivesKills(scene: Scene, cluster: TestCluster): Promise<void> {
  const count = () => values(scene.member, "SELECT count(*) FROM slow");
  await untilRestorable(scene.member, {
    source: scene.folder.file("history"),
    index: await scene.write(SLOW),
  });
  for (const victim of ["command", "leader"]) {
    const leader = await cluster.leader();
    const index = await scene.write("DELETE FROM slow");
    const hosts = `-H ${leader.node.url} -a ${cluster.others(leader)[0]?.node.httpAddress}`;
    const child = scene.spawn(`undo ${index} --from history --yes ${hosts}`);
    await untilLongWrite(leader);
    if (victim === "command") child.kill("SIGKILL");
    else await leader.node.stop("SIGKILL");
    const { success, stderr } = await child.output();
    strictEqual(success, victim === "leader", Buffer.from(stderr).toString());
    if (victim === "leader") await cluster.restart(leader);
    strictEqual(await untilFacts(count, (text) => /^\[\[[1-9]/.test(text)), "[[200]]");
  }
}

async function becomesALoad(scene: Scene): Promise<void> {
  await scene.write(
    "CREATE TABLE big AS SELECT randomblob(1000) AS a FROM generate_series(1, 1000)",
  );
  const content = () =>
    values(scene.member, "SELECT count(*), hex(md5(group_concat(hex(a)))) FROM big");
  const before = await content();
  const earlier = await scene.write("DELETE FROM item");
  const index = await scene.write("DELETE FROM big");
  const [, load] = /by write (\d+)/.exec(await scene.undo(index)) ?? [];
  strictEqual(await content(), before);
  await untilRestorable(scene.member, {
    source: scene.folder.file("history"),
    index: Number(load),
  });
  await scene.undo(earlier);
  strictEqual(await values(scene.member, "SELECT count(*) FROM item"), "[[2]]");
  match(
    await scene.undo(load),
    new RegExp(`dust undo ${index} .*\\nbig: delete 1000 rows`),
  );
  strictEqual(await values(scene.member, "SELECT count(*) FROM big"), "[[0]]");
  await scene.run("restore before.sqlite");
  match(
    await scene.undo(index, "--yes", 1),
    new RegExp(`loaded a database file.*\\n.*--before ${index} `),
  );
}

Deno.test("dust undo", async (t) => {
  using folder = new TemporaryFolder();
  const source = folder.file("history");
  const flags = [
    "--history",
    source,
    "--fk",
    "--changes-retention=1h",
    "--http-max-body=1MiB",
    ...STEADY_LEADER,
  ];
  await using cluster = await TestCluster.start(3, { flags });
  const leader = await cluster.leader();
  const scene = new Scene(folder, cluster.others(leader)[0] ?? leader);
  await untilRestorable(leader, { source, index: await scene.write(SCHEMA) });
  const noTerminal = findMissingProgram("script --version");
  await t.step(
    "is an ordinary write that applies once, and can be undone",
    () => isAnOrdinaryWrite(scene),
  );
  await t.step({
    ...testUnless(noTerminal, "keeps a write that follows its preview"),
    fn: () => keepsALateWrite(scene),
  });
  await t.step("knows when a rowid is an id", () => handlesHiddenRowids(scene));
  await t.step("warns if no hash covers the replay", () => warnsWithoutAHash(scene));
  await t.step(
    "reverses DROP TABLE, and no change of the schema that lost nothing",
    () => followsTheSchema(scene),
  );
  await t.step({
    ...testUnless(noTerminal, "dust history shows one page"),
    fn: () => listsAPage(scene),
  });
  await t.step("refuses wrong arguments, and the node of another cluster", async () => {
    match(await scene.undo("4x", "--yes", 2), /Not an index/);
    match(await scene.undo(5, "--table ''", 2), /-table must be/);
    match(
      await scene.undo(999_999, "--yes", 1),
      /after the end .* dust restore --host \S+ --from history --before/,
    );
    const index = await scene.write("DELETE FROM doc");
    await untilRestorable(leader, { source, index });
    await using other = await TestCluster.start(1);
    match(await scene.undo(index, `--yes -H ${other.members[0]?.node.url}`, 1), /another cluster/);
  });
  await t.step(
    "becomes a load above --http-max-body, and passes no other load",
    () => becomesALoad(scene),
  );
  await t.step(
    "applies all or nothing if it or the leader is killed",
    () => survivesKills(scene, cluster),
  );
});
