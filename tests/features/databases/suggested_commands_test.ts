/**
 * The commands that Dust suggests are pasted into a shell without `DUST_HOST`, and must reach the same
 * node and database. The steps share the cluster.
 */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { Encrypter, generateX25519Identity, identityToRecipient } from "age-encryption";
import { shellWord } from "../../../src/base/messages/shell_word.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { rowsOf } from "../../../src/state_machine/testing/loads.ts";
import { dustCommand } from "../../support/process.ts";
import { startTenants, Tenants } from "./tenants.ts";

Deno.test("suggested commands keep their target", async (t) => {
  using folder = new TemporaryFolder();
  await using cluster = await startTenants(folder);
  const [, api] = cluster.members.map(({ node }) => new Tenants(node)) as [Tenants, Tenants];
  const { url } = api.node;
  const run = async (line: string, expectedCode = 0) => {
    const { code, stdout, stderr } = await new Deno.Command("bash", {
      args: ["-c", `dust() { ${dustCommand().map(shellWord).join(" ")} "$@"; }; ${line}`],
      cwd: folder.path,
      env: { DUST_HOST: "", DUST_USER: "admin:secret" },
    }).output();
    const text = await new Blob([stdout, stderr]).text();
    strictEqual(code, expectedCode, `${line}: ${text}`);
    return text;
  };
  const suggestion = (text: string, name = "restore") => {
    const [line = ""] = new RegExp(`dust ${name} .*`).exec(text) ?? [];
    // Without the host, it would call whatever listens on the default port.
    ok(line.includes(name === "history" ? "history" : url), text);
    doesNotMatch(line, /secret/);
    return line;
  };
  const assertRows = async (ofA: string) =>
    deepStrictEqual([await api.rows("a"), await api.rows()], [ofA, "default"]);
  const target = `-H ${url} --db a`;
  await api.write("default", "CREATE TABLE t(a); INSERT INTO t(rowid, a) VALUES(9, 'default')");
  strictEqual(await run(`dust backup -H ${url} alone.sqlite`), "");
  await api.create("a");

  await t.step("a saved undo, however the database was selected", async () => {
    for (
      const undo of [
        `dust undo ${target} -u admin:secret --output "it's.sql"`,
        `DUST_HOST=${url}/d/a/ dust undo --output=-dash.sql`,
      ]
    ) {
      const index = await api.write("a", "DELETE FROM t");
      await run(suggestion(await run(`${undo} --from history ${index}`)));
      await assertRows("a");
    }
  });

  await t.step("an undo of the default database never goes to the user's home", async () => {
    const index = await api.write("default", "DELETE FROM t");
    await api.json("POST /history/flush");
    const user = "DUST_USER=owner:secret";
    const line = suggestion(
      await run(`${user} dust undo ${index} -H ${url} --from history --output home.sql`),
    );
    await run(`${user} ${line}`, 1);
    await run(line);
    await assertRows("a");
  });

  await t.step("skipped rows", async () => {
    await api.write(
      "a",
      "DROP TABLE t; CREATE TABLE t(id PRIMARY KEY, a); INSERT INTO t VALUES(1, 'a')",
    );
    const index = await api.write("a", "UPDATE t SET a = 'wrong'");
    await api.write("a", "UPDATE t SET a = 'later'");
    await run(
      suggestion(
        await run(`dust undo ${index} ${target} --from history --yes --skip-conflicts`, 1),
      ),
    );
    await assertRows("a");
  });

  await t.step(
    "warnings of triggers that fire again, and of another database's index",
    async () => {
      await api.write(
        "a",
        `CREATE TABLE pay(id INTEGER PRIMARY KEY, amount); INSERT INTO pay VALUES(1, 100);
      CREATE TRIGGER booked AFTER INSERT ON pay BEGIN SELECT 1; END`,
      );
      const index = await api.write("a", "DELETE FROM pay");
      await api.write("a", "INSERT INTO pay VALUES(1, 5)");
      match(
        await run(`dust undo ${index} ${target} --from history --yes --skip-conflicts`, 1),
        /^Warning: .* triggers booked/m,
      );
      const restore = `dust restore --from history --before ${index}`;
      for (const flags of ["--output other.sqlite", `-H ${url} --yes`]) {
        match(
          await run(`${restore} ${flags}`, 1),
          /nothing was changed. Add --db a, or --db default$/m,
        );
      }
      doesNotMatch(await run(`${restore} --db default --output default.sqlite`), /Add --db/);
    },
  );

  await t.step("the listing after a wrong index", async () => {
    const index = await api.write("default", "UPDATE t SET a = a");
    for (const words of [`undo ${index} --dry-run`, "restore --before 4 --output early.sqlite"]) {
      const text = await run(`dust ${words} ${target} --from history`, 1);
      match(await run(suggestion(text, "history")), /'later'/);
    }
  });

  await t.step("the restore in place of an undo, and the way back from it", async () => {
    const index = await api.write("a", "ALTER TABLE t ADD b");
    await api.write("a", "UPDATE t SET a = 'altered'");
    const line = suggestion(await run(`dust undo ${index} ${target} --from history --yes`, 1));
    await run(line);
    deepStrictEqual(rowsOf(folder.file("before.sqlite"), "SELECT a FROM t"), [["a"]]);
    const text = await run(line.replace(/--output .*/, "--yes"));
    await assertRows("a");
    const [, load] = /(\d+) .*\n$/.exec(await run(suggestion(text, "history"))) ?? [];
    await run(suggestion(text).replace("INDEX", `${load} --yes`));
    await assertRows("altered");
  });

  await t.step("an encrypted file", async () => {
    const [identity, encrypter] = [await generateX25519Identity(), new Encrypter()];
    encrypter.addRecipient(await identityToRecipient(identity));
    Deno.writeTextFileSync(folder.file("KEY_FILE"), identity);
    Deno.writeFileSync(folder.file("my.sql age"), await encrypter.encrypt("UPDATE t SET a = 'a';"));
    await run(suggestion(await run(`dust restore ${target} 'my.sql age'`, 1)));
    await assertRows("a");
  });

  await t.step("a backup that would leave out databases is refused", async () => {
    const refusal = /nothing was saved, .* leave out 1 named database\..* --db default/;
    // This user may not list the databases.
    const text = await run(`dust backup -H ${url} -u released:secret nightly.sqlite`, 1);
    match(text, refusal);
    await run("test ! -e nightly.sqlite");
    await run(`dust backup -H ${url} -u released:secret --db default nightly.sqlite`);
    deepStrictEqual(rowsOf(folder.file("nightly.sqlite"), "SELECT a FROM t"), [["default"]]);
    await run(suggestion(text, "backup"));
    match(await run("tar tf FILE"), /^dust\/a\//);
    await run(
      suggestion(await run(`dust restore -H ${url} FILE`, 1)).replace("FILE", "--yes FILE"),
    );
    await assertRows("a");
    for (const words of ["--sql -", "'.backup shell.sqlite'", "'.dump shell.sql'"]) {
      const name = words.startsWith("'") ? "shell" : "backup";
      match(await run(`dust ${name} -H ${url} ${words} > output`, 1), refusal);
    }
    await run("test ! -e shell.sqlite -a ! -e shell.sql");
    for (const flags of ["--db default", "--db a", "-u owner:secret"]) {
      strictEqual(await run(`dust backup -H ${url} ${flags} chosen.sqlite`), "");
    }
    await api.json("DELETE /v1/namespaces/a");
    strictEqual(await run(`dust backup -H ${url} alone.sqlite`), "");
  });
});
