/** A flag that selects something is honoured or refused when it is repeated, and never dropped. */
import { deepStrictEqual, match, ok, strictEqual, throws } from "node:assert/strict";
import { existsSync } from "node:fs";
import { parseImportArguments } from "../../../src/cli/shell/import_options.ts";
import { parseShellOptions } from "../../../src/cli/shell/shell_options.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { Tenants } from "../databases/tenants.ts";
import { dust, dustWith, freePort, startNode } from "../../support/process.ts";

/** The flag that is named first in the error, and the command line. `F` is a new path. */
const REFUSED = [
  ["db-perms", "user F dev --db live --db-perms query --db * --db-perms all"],
  ["perms", "user --perms query F dev -perms=all"],
  ["home", "user F dev --perms query --home a --home b"],
  ["db", "token F --db a --epoch 1 --db b"],
  ["epoch", "token F --db a --epoch 1 --epoch 2"],
  ["access", "token F --access ro --access rw"],
  ["db", "backup --db a --db b F"],
  ["db", "restore --db a --db b F"],
  ["from", "restore --from F --from G"],
  ["at", "restore --from F --at 1m --at 2m"],
  ["before", "db fork a b --from F --before 7 --before 8"],
  ["cluster", "restore --from F --cluster a --cluster b"],
  ["output", "restore --from F --output F --output G"],
  ["identity", "restore --identity F --identity G F"],
  ["grep", "history F --grep a --grep b"],
  ["db", "history F --db a --db b"],
  ["min-rows", "history F --min-rows 1 --min-rows 2"],
  ["grep", "undo --from F --grep a --grep b"],
  ["since", "undo --from F --since 1m --since 2m"],
  ["until", "undo --from F --since 3m --until 1m --until 2m"],
  ["db", "migrate F --db a --db b"],
  ["to", "migrate F --to 1 --to 2"],
  ["baseline", "migrate F --baseline=1 --baseline"],
  ["layout", "migrate F --layout goose --layout prisma"],
  ["trust", "recover --trust a --trust b F"],
] as const;

Deno.test("a second value of a selector is a usage error that names the flag", async () => {
  using folder = new TemporaryFolder();
  const env = { DUST_HOST: `127.0.0.1:${freePort()}` };
  for (const [flag, line] of REFUSED) {
    const words = line.split(" ").map((word) => /^[FG]$/.test(word) ? folder.file(word) : word);
    const { code, stderr } = await dustWith(env, ...words);
    match(stderr, new RegExp(`^Flag -${flag} is given twice`), line);
    ok(code === 2 || code === 64, line);
    strictEqual(existsSync(folder.file("F")), false, line);
  }
});

Deno.test("dust user gives the permissions to each --db", async () => {
  using folder = new TemporaryFolder();
  const path = folder.file("users.json");
  const flags = "--db a --db-perms query --db b,c --db-perms query".split(" ");
  strictEqual((await dust("user", path, "*", ...flags)).code, 0);
  const [{ databases }] = JSON.parse(Deno.readTextFileSync(path));
  deepStrictEqual(databases, { a: ["query"], b: ["query"], c: ["query"] });
});

Deno.test("migrate and shell cover the databases of each --match", async () => {
  using folder = new TemporaryFolder();
  await using node = await startNode();
  const api = new Tenants(node, {});
  for (const name of ["east-1", "north-1", "west-1"]) await api.manage(`${name}/create`);
  Deno.writeTextFileSync(folder.file("1.sql"), "CREATE TABLE t(a)");
  const all = ["-H", node.url, "--all"];
  const both = [...all, "--match", "east-*", "-match=west-*"];
  strictEqual((await dust("migrate", folder.path, ...both)).code, 0);
  const sql = [".mode csv", "SELECT count(*) n FROM sqlite_schema WHERE name = 't'"];
  const output = async (flags: string[]) => (await dust("shell", ...flags, ...sql)).stdout;
  strictEqual(await output(all), "database,n\neast-1,1\nnorth-1,0\nwest-1,1\n");
  strictEqual(await output(both), "database,n\neast-1,1\nwest-1,1\n");
  for (const [command = "", ...rest] of [["migrate", folder.path], ["shell", "SELECT 1"]]) {
    const { code, stdout, stderr } = await dust(command, "--match", "nroth-*", ...both, ...rest);
    deepStrictEqual([code, stdout], [1, ""]);
    match(stderr, /no named database matches nroth-\*$/m);
  }
});

Deno.test(".import honours each --text and --null, and refuses a second --array", () => {
  const optionsOf = (flags: string) => Object(parseImportArguments(`f t ${flags}`)).options;
  deepStrictEqual(optionsOf("--text=a --text=b,c").textColumns, ["a", "b", "c"]);
  strictEqual(optionsOf("--text --text=a").textColumns, "all");
  deepStrictEqual(optionsOf("--null a,b --null=").nullTexts, ["a,b", ""]);
  throws(() => optionsOf("--array a --array b"), /Flag -array is given twice/);
});

Deno.test("the last value of a connection option wins", () => {
  const argv = "-H a --host b -p 1 --port 2 -a c:1 -a d:1 --db x --db y".split(" ");
  const { origins, prefix } = Object(parseShellOptions({ argv, environment: {} })).options;
  deepStrictEqual({ origins, prefix }, { origins: ["http://b:2", "http://d:1"], prefix: "/d/y/" });
});
