/**
 * Loads, imports and exports beside the `sqlite3` shell on one file, and forks, change events and the
 * start of the shell beside PostgreSQL. Every time includes the start of the command.
 */
import { ok, strictEqual } from "node:assert/strict";
import { Connection } from "../../../src/sqlite/connection.ts";
import { Real } from "../../../src/command/value.ts";
import { TemporaryFolder, testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import { dustCommand } from "../../support/process.ts";
import { Subscriber } from "../../support/subscriber.ts";
import type { Postgres } from "../postgres.ts";
import { runSql } from "../workloads.ts";
import { type Job, repeating } from "./comparison.ts";
import { customers, customerTable } from "./sample_data.ts";

/** The events of a larger write would be reported as lost. */
const CHANGED_ROWS_MAX = 20_000;

async function run(program: string, ...args: readonly string[]): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command(program, { args: [...args] }).output();
  const text = new TextDecoder().decode(stdout);
  ok(success && !text.includes('"error"'), text + new TextDecoder().decode(stderr));
  return text;
}

function shell(url: string, ...args: readonly string[]): Promise<string> {
  return run(...dustCommand(), "shell", "-H", url, "--bail", ...args);
}

function post(url: string, ...args: readonly string[]): Promise<string> {
  return run("curl", "-sS", "--fail-with-body", "-X", "POST", ...args, url);
}

/** Writes the same rows as `rows.db`, `rows.sql` and `rows.csv`. */
async function writeFiles(folder: TemporaryFolder, rowCount: number): Promise<void> {
  const path = folder.file("rows.db");
  {
    using connection = Connection.open(testLibrary(), { path, mode: "create" });
    connection.exec(`BEGIN; ${customerTable("customer")}; CREATE INDEX mail ON customer(email)`);
    using insert = connection.prepare("INSERT INTO customer VALUES(?, ?, ?, ?, ?, ?)");
    for (const row of customers(rowCount)) {
      insert.all(...row.map((value) => typeof value === "number" ? new Real(value) : value));
    }
    connection.exec("COMMIT");
  }
  const dump = await run("sqlite3", path, ".dump");
  Deno.writeTextFileSync(folder.file("rows.sql"), `DROP TABLE IF EXISTS customer;\n${dump}`);
  const csv = await run("sqlite3", "-csv", "-header", path, "SELECT * FROM customer");
  Deno.writeTextFileSync(folder.file("rows.csv"), csv);
}

/** Replaces the cluster's default database. */
export async function* tableJobs(
  url: string,
  server: Postgres,
  rowCount: number,
): AsyncGenerator<Job> {
  using folder = new TemporaryFolder();
  await writeFiles(folder, rowCount);
  const [db, sql, csv] = [folder.file("rows.db"), folder.file("rows.sql"), folder.file("rows.csv")];
  const rows = `${rowCount.toLocaleString("en")} rows`;
  const load = (path: string, to = url) => post(`${to}/db/load`, "-T", path);
  const beside = (title: string, name: string, work: () => Promise<unknown>, words: string[]) => ({
    title: `${title} ${rows}`,
    dust: { [name]: repeating(work) },
    peerName: "sqlite3",
    peer: repeating(() => run("sqlite3", "-bail", folder.file("plain.db"), ...words)),
  });
  await load(db);
  await run("sqlite3", folder.file("plain.db"), `.restore ${db}`);
  yield beside("Load", "a file", () => load(db), [`.restore ${db}`, "PRAGMA integrity_check"]);
  yield beside("Load", "a dump", () => load(sql), [`.read ${sql}`]);
  for (const format of ["csv", "json"]) {
    const out = folder.file(`out.${format}`);
    const words = [`.mode ${format}`, `.once ${out}`, "SELECT * FROM customer"];
    yield beside("Export", format, () => shell(url, `.export ${out} customer`), words);
  }
  const drop = "DROP TABLE IF EXISTS lead";
  const importCsv = () => runSql({ url }, drop).then(() => shell(url, `.import ${csv} lead`));
  yield beside("Import", "csv", importCsv, [drop, `.import --csv ${csv} lead`]);

  const template = `template_${rowCount}`;
  await post(`${url}/v1/namespaces/${template}/create`);
  await load(db, `${url}/d/${template}`);
  const psql = (...words: string[]) =>
    server.run("psql", "-Atq", "-v", "ON_ERROR_STOP=1", ...words);
  Deno.copyFileSync(csv, `${server.folder}/rows.csv`);
  await psql("-c", `CREATE DATABASE ${template}`);
  const fill = [customerTable("customer"), "\\copy customer FROM rows.csv CSV HEADER"];
  fill.push("CREATE INDEX mail ON customer(email)");
  await psql(template, ...fill.flatMap((each) => ["-c", each]));
  let forks = 0;
  yield {
    title: `Fork ${rows}`,
    dust: {
      HTTP: repeating(() => post(`${url}/v1/namespaces/${template}/fork/${template}_${++forks}`)),
    },
    peerName: "psql",
    peer: repeating(() =>
      psql("-c", `CREATE DATABASE ${template}_${++forks} TEMPLATE ${template}`)
    ),
  };

  const changed = Math.min(rowCount, CHANGED_ROWS_MAX);
  const update = (id: string): string =>
    `UPDATE customer SET shop = shop + 1 WHERE ${id} IN (SELECT ${id} FROM customer LIMIT ${changed})`;
  using changes = await Subscriber.open(`${url}/db/changes`);
  yield {
    title: `Update ${changed.toLocaleString("en")} rows and get them`,
    dust: {
      changes: repeating(async () => {
        await post(`${url}/db/execute`, "--json", JSON.stringify([update("rowid")]));
        strictEqual((await changes.write()).events.length, changed);
      }),
    },
    peerName: "psql",
    peer: repeating(() => psql(template, "-c", `${update("ctid")} RETURNING *`)),
  };
}

export function shellJob(url: string, server: Postgres): Job {
  return {
    title: "SELECT 1",
    dust: { shell: repeating(() => shell(url, "SELECT 1")) },
    peerName: "psql",
    peer: repeating(() => server.run("psql", "-c", "SELECT 1")),
  };
}
