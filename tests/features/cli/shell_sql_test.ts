/** `dust shell` against a real node: transactions, dumps, arguments, errors and output settings. */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { homeVariables } from "../../support/home.ts";
import {
  dustCommand,
  freePort,
  newDustCommand,
  startNode,
  type TestNode,
} from "../../support/process.ts";

const IDLE_MS = 2_500;
const TERMINAL_MS_MAX = 30_000;
const ROLLED_BACK = /ended inside a transaction, which was rolled back/;

const USERS = [
  { username: "admin", password: "a", perms: ["all"] },
  { username: "app", password: "a", perms: ["query", "execute"] },
  { username: "*", perms: ["ready"] },
];

interface Outcome {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs shells and requests against one node, with `folder` as the home directory. */
class Client {
  readonly #node: TestNode;
  readonly folder: TemporaryFolder;

  constructor(node: TestNode, folder: TemporaryFolder) {
    this.#node = node;
    this.folder = folder;
  }

  get options(): readonly string[] {
    return ["-H", "127.0.0.1", "-p", new URL(this.#node.url).port];
  }

  /** A piped script goes on after an error, so that one run can show several. */
  async shell(input: string, { args = [] as string[], user = "admin" } = {}): Promise<Outcome> {
    const child = newDustCommand({
      args: [
        "shell",
        ...this.options,
        "-u",
        `${user}:a`,
        ...args.length > 0 ? args : ["--bail=false"],
      ],
      stdin: args.length === 0 ? "piped" : "null",
      stdout: "piped",
      stderr: "piped",
      env: { NO_COLOR: "1", ...homeVariables(this.folder.path) },
    }).spawn();
    if (args.length === 0) await new Blob([input]).stream().pipeTo(child.stdin);
    const { code, stdout, stderr } = await child.output();
    const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
    return { code, stdout: text(stdout), stderr: text(stderr) };
  }

  /** Runs SQL as another client. @returns the rows. */
  async sql(sql: string): Promise<unknown> {
    const response = await fetch(`${this.#node.url}/db/request`, {
      method: "POST",
      headers: { authorization: `Basic ${btoa("admin:a")}` },
      body: JSON.stringify([sql]),
    });
    const { results: [{ error, values = [] }] } = await response.json();
    strictEqual(error, undefined);
    return values;
  }

  write(name: string, text: string): void {
    Deno.writeTextFileSync(this.folder.file(name), text);
  }

  read(name: string): string {
    return Deno.readTextFileSync(this.folder.file(name));
  }

  /** Starts a shell at a pseudo-terminal. `type` enters a line and returns the output up to the prompt. */
  async atTerminal(use: (type: (line: string) => Promise<string>) => Promise<void>): Promise<void> {
    const shell = [...dustCommand(), "shell", ...this.options, "-u", "admin:a"].join(" ");
    const child = new Deno.Command("script", {
      args: ["--quiet", "--return", "--command", `stty cols 200; exec ${shell}`, "/dev/null"],
      stdin: "piped",
      stdout: "piped",
      env: { ...homeVariables(this.folder.path), TERM: "xterm" },
    }).spawn();
    const limit = setTimeout(() => child.kill("SIGKILL"), TERMINAL_MS_MAX);
    const writer = child.stdin.getWriter();
    const reader = child.stdout.pipeThrough(new TextDecoderStream()).getReader();
    const untilPrompt = async (): Promise<string> => {
      let text = "";
      while (!/\n[^\n]*> |bye~/.test(text)) {
        const { value } = await reader.read();
        ok(value !== undefined, text);
        text += value;
      }
      return text;
    };
    try {
      await untilPrompt();
      await use(async (line) => {
        await writer.write(new TextEncoder().encode(`${line}\r`));
        return await untilPrompt();
      });
    } finally {
      await writer.close();
      await child.status;
      await reader.cancel();
      clearTimeout(limit);
    }
  }
}

async function rollsBack(client: Client): Promise<void> {
  const { code, stdout, stderr } = await client.shell(`CREATE TABLE t(a);
    INSERT INTO t VALUES(1);
    BEGIN;\nDELETE FROM t;\nROLLBACK;
    .mode csv
    SELECT count(*) FROM t;
    SAVEPOINT a;\nINSERT INTO t VALUES(2);\nSAVEPOINT b;\nDELETE FROM t;\nROLLBACK TO b;\nRELEASE a;
    BEGIN; INSERT INTO t VALUES(3);\nCREATE VIEW v AS SELECT 1;\n.tables\nCOMMIT;
    BEGIN;\nDELETE FROM t;`);
  strictEqual(code, 1);
  match(
    stdout,
    /^0 row affected\n1 row affected\n1 row affected\ncount\(\*\)\n1\n[^]*name\nt\nv\n/,
  );
  strictEqual(stderr, "Error: the input ended inside a transaction, which was rolled back\n");
  deepStrictEqual(await client.sql("SELECT a FROM t"), [[1], [2], [3]]);
}

async function failsAsAWhole(client: Client): Promise<void> {
  await client.sql("CREATE TABLE f(a UNIQUE); INSERT INTO f VALUES(1)");
  const { stdout } = await client.shell(`
    BEGIN;\nINSERT INTO f VALUES(2);\nINSERT INTO f VALUES(1);\nDELETE FROM f;\nCOMMIT;
    BEGIN WRONGLY;\nDELETE FROM f;\nROLLBACK;
    SELECT wrong; BEGIN;\nDELETE FROM f;\nROLLBACK;
    BEGIN;\nDELETE FROM f;\n.restore ~/none\nCOMMIT;
    SAVEPOINT a;\nSELECT wrong;\nSAVEPOINT b;\nRELEASE b;\nDELETE FROM f;\nRELEASE a;
    BEGIN; DELETE FROM f; SELECT 1; SELECT wrong; COMMIT;
    BEGIN; DELETE FROM f; INSERT INTO wrong VALUES(1); COMMIT;
    COMMIT;
    INSERT INTO f VALUES(9);`);
  strictEqual(stdout.match(/none of it was committed/g)?.length, 3, stdout);
  match(stdout, /\.restore cannot run inside a transaction/);
  match(stdout, /cannot commit - no transaction is active\n1 row affected\n$/);
  deepStrictEqual(await client.sql("SELECT a FROM f ORDER BY a"), [[1], [9]]);
}

async function continuesAfterOtherStatements(client: Client): Promise<void> {
  const { code, stdout } = await client.shell(`
    CREATE TABLE up(id INTEGER PRIMARY KEY); CREATE TABLE down(id REFERENCES up ON DELETE CASCADE);
    INSERT INTO up VALUES(7);
    DELETE FROM up; INSERT INTO up\nSELECT 1 UNION\nSELECT 2;
    BEGIN; INSERT INTO down\nSELECT id FROM up;\nCOMMIT;
    PRAGMA foreign_keys=OFF; DELETE FROM up WHERE id IN (\nSELECT 1);
    DELETE FROM up;`);
  strictEqual(code, 0, stdout);
  deepStrictEqual(await client.sql("SELECT * FROM up"), []);
  deepStrictEqual(await client.sql("SELECT * FROM down"), [[1], [2]]);
}

async function waitsAtTerminal(client: Client): Promise<void> {
  await client.sql("CREATE TABLE k(a UNIQUE)");
  await client.atTerminal(async (type) => {
    match(await type("BEGIN;"), /\(transaction\)> /);
    await type("INSERT INTO k VALUES(1);");
    match(await type("INSERT INTO k VALUES(1);"), /UNIQUE[^]*\(transaction\)> /);
    await new Promise((resolve) => setTimeout(resolve, IDLE_MS + 1_000));
    deepStrictEqual(await client.sql("SELECT a FROM k"), []);
    match(await type("COMMIT;"), /\n[^\n(]*> /);
    // Another client's write ends a transaction that has read the table.
    await type("BEGIN;");
    await type("SELECT * FROM k;");
    await client.sql("INSERT INTO k VALUES(2)");
    match(await type("DELETE FROM k;"), /rolled back[^]*\(failed\)> /);
    match(await type("DELETE FROM k;"), /not run/);
    match(await type("COMMIT;"), /none of it was committed/);
    // A concurrent one holds up no write, and fails once its results change.
    match(await type("BEGIN CONCURRENT;"), /\(transaction\)> /);
    await type("DELETE FROM k;");
    await client.sql("INSERT INTO k VALUES(3)");
    match(await type("SELECT 1;"), /conflict[^]*\(failed\)> /);
    await type("ROLLBACK;");
    for (const line of ["BEGIN CONCURRENT;", "DELETE FROM k WHERE a = 3;", "COMMIT;"]) {
      await type(line);
    }
    await type("BEGIN;");
    match(await type("INSERT OR ROLLBACK INTO k VALUES(1);"), /\(failed\)> /);
    await type("ROLLBACK;");
    match(await type("SELECT wrong;"), /line 1: SELECT wrong;\s+\^/);
    await type("BEGIN;");
    await type("DELETE FROM k;");
    match(await type(".quit"), ROLLED_BACK);
  });
  deepStrictEqual(await client.sql("SELECT a FROM k ORDER BY a"), [[1], [2]]);
}

async function printsTheSame(client: Client): Promise<void> {
  await client.sql(`CREATE TABLE p(i, r REAL, b BLOB, t TEXT, y BOOLEAN, d DATETIME);
    INSERT INTO p VALUES(9223372036854775807, 1.0, x'00ff', x'c3a9', 1, '2020-01-02 03:04:05'),
      (NULL, 1e300, 'a', '', 0, 1600000000)`);
  const lines =
    "SELECT *, x'41' FROM p;\nSELECT i FROM p WHERE 0;\nUPDATE p SET y = y;\nSELECT no;";
  const { stdout } = await client.shell(`.mode json\n${lines}\nBEGIN;\n${lines}\nROLLBACK;`);
  match(stdout, /9223372036854775807.*"AP8=".*true/);
  strictEqual(stdout.slice(0, stdout.length / 2), stdout.slice(stdout.length / 2));
}

async function readsDumps(client: Client): Promise<void> {
  await client.sql("CREATE TABLE big(a); CREATE TABLE small(a); INSERT INTO small VALUES('a;\nb')");
  await client.sql(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<300)
    INSERT INTO big SELECT randomblob(2000) FROM n`);
  await client.shell('.dump "~/my big.sql" big\n.dump ~/small.sql small');
  await client.sql("DROP TABLE big; DROP TABLE small");
  await client.sql("PRAGMA foreign_keys=ON");
  const names = "SELECT name FROM sqlite_master WHERE name IN ('big', 'small') ORDER BY name";
  client.write("big-cut.sql", client.read("my big.sql").replace(/COMMIT;\s*$/, ""));
  client.write("small-cut.sql", client.read("small.sql").replace(/COMMIT;\s*$/, ""));
  match(
    (await client.shell(".read ~/big-cut.sql\n.read ~/small-cut.sql")).stdout,
    /^(ERR!.*\n){2}$/,
  );
  // This user lacks the permission `load`, and the large dump exceeds --http-max-body.
  const { stdout } = await client.shell(".read ~/small-cut.sql\n.read ~/my big.sql", {
    user: "app",
  });
  match(stdout, ROLLED_BACK);
  match(stdout, /none of it was committed/);
  deepStrictEqual(await client.sql(names), []);
  await client.shell(".read ~/small.sql", { user: "app" });
  strictEqual((await client.shell('.read "~/my big.sql"')).stdout, "Dump loaded successfully.\n");
  deepStrictEqual(await client.sql("SELECT count(*), (SELECT a FROM small) FROM big"), [[
    300,
    "a;\nb",
  ]]);
  deepStrictEqual(await client.sql("PRAGMA foreign_keys"), [[1]]);
}

async function runsArguments(client: Client): Promise<void> {
  const run = (...args: string[]): Promise<Outcome> => client.shell("", { args, user: "app" });
  deepStrictEqual(await run(".mode csv", "SELECT 1 a; SELECT 2 b"), {
    code: 0,
    stdout: "a\n1\nb\n2\n",
    stderr: "",
  });
  deepStrictEqual(await run("SELECT 1,\n  2,, 3, 4", "SELECT 5"), {
    code: 1,
    stdout: "",
    stderr: 'Error: near ",": syntax error\n  line 2: 2,, 3, 4\n            ^\n',
  });
}

async function readsScripts(client: Client): Promise<void> {
  const lines = [
    "\ufeff.mode csv",
    "CREATE TABLE s_1(\r\na);",
    "CREATE TABLE sx1(a); CREATE INDEX i ON s_1(a);",
    "INSERT INTO s_1 VALUES('x\r\ny'), (NULL), ('');",
    ".once ~/once.csv",
    ".headers off",
    ".nullvalue ''",
    "SELECT a FROM s_1 ORDER BY rowid;",
    "SELECT s_1.wrong FROM s_1;",
    ".schema S_1",
    ".mode box",
    ".headers on",
    ".nullvalue -",
    "SELECT NULL a, 1 b",
    '.backup "~/q.db"',
    ".read ~/self.sql",
  ];
  client.write("script.sql", lines.join("\r\n"));
  client.write("self.sql", ".read ~/self.sql");
  const { stdout, stderr } = await client.shell(".read ~/script.sql");
  strictEqual(client.read("once.csv"), '"x\r\ny"\n\n""\n');
  strictEqual(
    stdout.replace(/^\d rows? affected\n/gm, "").replace(/ERR! \S+ /, "ERR! "),
    '"CREATE TABLE s_1(\na)"\nCREATE INDEX i ON s_1(a)\n' +
      "┌───┬───┐\n│ a │ b │\n├───┼───┤\n│ - │ 1 │\n└───┴───┘\n" +
      "backup file written successfully\nERR! .read is nested more than 16 deep\n",
  );
  const [error, line = "", caret = ""] = stderr.split("\n");
  strictEqual(error, "Error: no such column: s_1.wrong");
  match(line, /script\.sql, line 11: SELECT/);
  strictEqual(caret.indexOf("^"), line.indexOf("wrong"));
  match(client.read("q.db"), /^SQLite format 3/);
}

Deno.test("dust shell against a node", async (test) => {
  using folder = new TemporaryFolder();
  Deno.writeTextFileSync(folder.file("users.json"), JSON.stringify(USERS));
  await using node = await startNode({
    flags: [
      ...["--auth", folder.file("users.json"), "--http-max-body", "262144"],
      ...["--transaction-idle-timeout", `${IDLE_MS}ms`],
    ],
  });
  const client = new Client(node, folder);
  const steps = {
    "commits and rolls back, also at the end of the input": rollsBack,
    "commits nothing of a script's transaction after an error": failsAsAWhole,
    "continues a statement that shares its line with others": continuesAfterOtherStatements,
    "keeps a transaction open at a terminal, and shows its state": waitsAtTerminal,
    "prints the same results inside and outside a transaction": printsTheSame,
    "reads its own dump completely or not at all": readsDumps,
    "runs arguments, with errors on standard error": runsArguments,
    "reads files with dot commands and CRLF": readsScripts,
  };
  for (const [name, step] of Object.entries(steps)) await test.step(name, () => step(client));
  await test.step("runs nothing more of a transaction that cannot continue", async () => {
    await client.sql("CREATE TABLE r(a)");
    await client.atTerminal(async (type) => {
      await type("BEGIN;");
      await type("INSERT INTO r VALUES(1);");
      await node.stop("SIGKILL");
      const { dataDirectory } = node;
      const options = { dataDirectory, flags: ["--no-auth"] };
      {
        // At its old address, the shell's keep-alive could continue the transaction first.
        const at = { raftAddress: node.raftAddress, httpAddress: `127.0.0.1:${freePort()}` };
        await using elsewhere = await startNode({ ...options, at });
        // This takes the rowid that the transaction has seen.
        await new Client(elsewhere, folder).sql("INSERT INTO r VALUES(0)");
      }
      await using _restarted = await startNode({ ...options, at: node });
      match(await type("INSERT INTO r VALUES(2);"), /ERR![^]*\(failed\)> /);
      match(await type("INSERT INTO r VALUES(3);"), /not run/);
      match(await type("COMMIT;"), /none of it was committed/);
      deepStrictEqual(await client.sql("SELECT a FROM r"), [[0]]);
      await type(".quit");
    });
  });
});
