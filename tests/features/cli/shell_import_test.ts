/** `.import` and `.export` in `dust shell`, as a process, against a real node. */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { waitUntil } from "../limits/process_figures.ts";
import { dustCommand, newDustCommand, startNode } from "../../support/process.ts";

/** Larger scripts take the path of large loads, and exceed what `app` may send. */
const BODY_BYTES_MAX = 65_536;
const TERMINAL_MS_MAX = 30_000;

const USERS = [
  { username: "admin", password: "secret", perms: ["all"] },
  { username: "app", password: "secret", perms: ["query", "execute", "status"] },
  { username: "*", perms: ["ready", "query"] },
];

function numberedRows(count: number): string {
  return Array.from({ length: count }, (_, at) => `${at + 1},"two\nlines"\n`).join("");
}

Deno.test("dust shell .import and .export", async (test) => {
  using folder = new TemporaryFolder();
  const write = (name: string, content: string | Uint8Array): void =>
    Deno.writeFileSync(folder.file(name), Buffer.from(content));
  write("users.json", JSON.stringify(USERS));
  Deno.mkdirSync(folder.file("tmp"));
  await using node = await startNode({
    flags: ["--auth", folder.file("users.json"), "--http-max-body", `${BODY_BYTES_MAX}`],
  });
  const [host = "", port = ""] = node.httpAddress.split(":");
  const shellArguments = (user: string): string[] => {
    return ["shell", "-H", host, "-p", port, "-u", `${user}:secret`];
  };
  const options = {
    cwd: folder.path,
    env: { NO_COLOR: "1", TMPDIR: folder.file("tmp"), DUST_HISTFILESIZE: "0" },
    stdin: "piped",
    stdout: "piped",
    stderr: "piped",
  } as const;
  /** @returns standard output, then standard error. */
  const shell = async (user: string, ...lines: readonly string[]): Promise<string> => {
    const child = newDustCommand({ ...options, args: [...shellArguments(user), "--bail=false"] })
      .spawn();
    await new Blob([`${lines.join("\n")}\n`]).stream().pipeTo(child.stdin);
    const { stdout, stderr } = await child.output();
    return Buffer.concat([stdout, stderr]).toString();
  };
  const rows = async (sql: string): Promise<unknown> => {
    const response = await fetch(`${node.url}/db/query?q=${encodeURIComponent(sql)}`);
    const [{ values, error }] = (await response.json()).results;
    return error ?? values ?? [];
  };

  await test.step("creates a table from a spreadsheet's file, and appends by name", async () => {
    const text = '\ufeffOrders;;\r\n;;\r\nzip;note;price\r\n01234;"it\'s;\r\nok";1,5\r\n';
    write("Q1 orders.csv", Buffer.from(text, "utf16le"));
    write("more.jsonl", '{"PRICE":2,"note":"a\\u0000b"}\n');
    write("none.csv", "zip,note\n");
    strictEqual(
      await shell(
        "admin",
        ...['"Q1 orders.csv"', "more.jsonl", "none.csv"].map((file) => `.import ${file} "my t"`),
      ),
      "imported 1 row into new table my t (CSV with semicolons, UTF-16; 1 title line skipped)\n" +
        "columns: zip TEXT, note TEXT, price REAL\n" +
        "note: column price: 1,5 read as 1.5\n" +
        "imported 1 row into my t (JSON lines)\nimported 0 rows into my t (CSV)\n",
    );
    deepStrictEqual(await rows('SELECT * FROM "my t"'), [
      ["01234", "it's;\r\nok", 1.5],
      [null, "a\0b", 2],
    ]);
  });

  for (const [user, count] of [["admin", 250], ["admin", 10_050], ["app", 250]] as const) {
    await test.step(`${count} rows as ${user} are imported completely or not at all`, async () => {
      // ON CONFLICT FAIL keeps the earlier rows of its statement, unless the import rolls back.
      const table = `${user}${count}`;
      write("good.csv", `id,text\n${numberedRows(count)}`);
      write("bad.csv", `id,text\n${numberedRows(count)}1,again\n`);
      const output = await shell(
        user,
        `CREATE TABLE ${table}(id INTEGER PRIMARY KEY ON CONFLICT FAIL, text TEXT, other DEFAULT 7);`,
        `.import bad.csv ${table}`,
        `.import good.csv ${table}`,
      );
      const lines = `lines ${2 * (count - 50) + 2} to ${2 * count + 2}`;
      ok(output.includes(`UNIQUE constraint failed: ${table}.id (${lines}); nothing was`), output);
      // A row left by the failed import would make the second one fail too.
      match(output, new RegExp(`imported ${count} rows`));
      deepStrictEqual(await rows(`SELECT count(*), min(other) FROM ${table}`), [[count, 7]]);
    });
  }

  await test.step("errors name their cause and leave no table", async () => {
    write("large.csv", `id,text\n${numberedRows(10_000)}`);
    write("short.csv", "a,b\n1,2\n3,4\n5\n");
    const cases = [
      [".import large.csv absent", /exceed one request, which needs the permission "load"/],
      [".import short.csv absent", /cannot import short.csv: line 4 has 1 field/],
      ['.import large.csv "my t"', /table my t has no column "id"/],
      [".import missing.csv absent", /missing.csv: No such file/],
      [".import tmp absent", /tmp: Is a directory/],
      [".import Q1 orders.csv absent", /usage: .import FILE TABLE/],
    ] as const;
    const output = await shell("app", ...cases.map(([line]) => line));
    for (const [, message] of cases) match(output, message);
    strictEqual(await rows("SELECT * FROM absent"), "no such table: absent");
    deepStrictEqual([...Deno.readDirSync(folder.file("tmp"))], []);
  });

  await test.step("takes options anywhere, and reports what it changed", async () => {
    const text = 'Stand: 5" Disketten\nZoë;1.234,50;NA;7;-\nAl;7,25;3;8;?\n';
    write("legacy.csv", Buffer.from(text, "latin1"));
    const output = await shell(
      "admin",
      ".import legacy.csv legacy",
      ".import --encoding windows-1252 --skip=1 legacy.csv legacy --no-header --delimiter=';' " +
        "--null - --null ? --text=column4",
      ".import --encodng x a b",
      ".import --help",
    );
    match(output, /line 2 is not valid UTF-8; set --encoding/);
    match(output, /imported 2 rows into new table legacy \(CSV with semicolons, windows-1252\)/);
    match(output, /note: column column3: NA read as NULL in 1 row/);
    match(output, /did you mean -encoding\?[^]*--no-header +The first row is data/);
    deepStrictEqual(await rows("SELECT * FROM legacy"), [
      ["Zoë", 1234.5, null, "7", null],
      ["Al", 7.25, 3, "8", null],
    ]);
  });

  await test.step("exports a query, and a table with a generated column", async () => {
    const definition = "(a, twice AS (2 * a))";
    const output = await shell(
      "admin",
      `CREATE TABLE "values"${definition}; CREATE TABLE copy${definition};`,
      'INSERT INTO "values" VALUES (4);',
      ".export v.JSONL values",
      ".import v.JSONL copy",
      `.export "a query.csv" SELECT a, 'x  "y"' AS a FROM "values";`,
    );
    match(output, /exported 1 row to v.JSONL\n.*\nnote: column twice is generated/);
    deepStrictEqual(await rows("SELECT * FROM copy"), [[4, 8]]);
    strictEqual(
      Deno.readTextFileSync(folder.file("a query.csv")),
      '\ufeffa,"a"\r\n4,"x  ""y"""\r\n',
    );
  });

  await test.step("a failed or interrupted export leaves the old file, and no other", async () => {
    Deno.mkdirSync(folder.file("out"));
    write("out/old.csv", "old");
    const names = (): string[] =>
      Array.from(Deno.readDirSync(folder.file("out")), ({ name }) => name);
    const series = "WITH RECURSIVE c(n) AS (VALUES(1) UNION ALL SELECT n + 1 FROM c) SELECT";
    const cases = [
      [`out/old.csv ${series} iif(n < 50000, n, json('{')) FROM c`, /malformed JSON; nothing was/],
      ["out/old.csv DELETE FROM copy RETURNING a", /neither a table nor one SELECT/],
      ["out/old.csv absent", /no such table: absent/],
      ["out/old.xlsx copy", /must end with one of .csv, /],
      ["missing/new.csv copy", /missing\/new.csv: No such file/],
    ] as const;
    const output = await shell("app", ...cases.map(([line]) => `.export ${line}`));
    for (const [, message] of cases) match(output, message);
    const args = [...shellArguments("app"), `.export out/old.csv ${series} n FROM c`];
    const child = newDustCommand({ ...options, stdin: "null", args }).spawn();
    try {
      await waitUntil(() => Promise.resolve(names().length > 1), "the unfinished file");
    } finally {
      child.kill("SIGINT");
    }
    strictEqual((await child.output()).code, 130);
    deepStrictEqual(names(), ["old.csv"]);
    strictEqual(Deno.readTextFileSync(folder.file("out/old.csv")), "old");
  });

  await test.step("is refused inside a transaction", async () => {
    const output = await shell("admin", "BEGIN;", ".import more.jsonl absent", "COMMIT;");
    match(output, /\.import cannot run inside a transaction/);
    strictEqual(await rows("SELECT * FROM absent"), "no such table: absent");
  });

  await test.step("reads a pipe", async () => {
    const { stdout } = await new Deno.Command("bash", {
      ...options,
      stdin: "null",
      args: [
        ...["-c", `echo '.import /dev/fd/3 piped' | "$@" 3< <(printf 'a\\tb\\n1\\t2\\n')`, "bash"],
        ...[...dustCommand(), ...shellArguments("admin")],
      ],
    }).output();
    match(Buffer.from(stdout).toString(), /imported 1 row into new table piped \(TSV\)/);
    deepStrictEqual(await rows("SELECT * FROM piped"), [[1, 2]]);
  });

  await test.step("at a terminal, shows progress and stops at Ctrl-C", async () => {
    // Takes several seconds to convert, but is canceled after the first.
    write("slow.csv", `a,b\n${"1,2\n".repeat(10_000_000)}`);
    const command = [...dustCommand(), ...shellArguments("admin")].map((word) => `'${word}'`);
    const args = ["-qec", `stty cols 120; ${command.join(" ")}`, "/dev/null"];
    const child = new Deno.Command("script", { ...options, stderr: "null", args }).spawn();
    const limit = setTimeout(() => child.kill("SIGKILL"), TERMINAL_MS_MAX);
    const steps: [RegExp, string][] = [
      [/> /, ".import slow.csv slow\r"],
      [/(checking|converting) [\d.]+ [kM]?B of 40.0 MB/, "\x03"],
      [/Canceled; nothing was imported.*> /s, ".exit\r"],
    ];
    const writer = child.stdin.getWriter();
    let screen = "";
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) {
      screen += text;
      if (steps[0]?.[0].test(screen)) await writer.write(Buffer.from(steps.shift()?.[1] ?? ""));
    }
    await child.status;
    clearTimeout(limit);
    await writer.close();
    deepStrictEqual(steps, [], screen);
    strictEqual(await rows("SELECT * FROM slow"), "no such table: slow");
  });
});
