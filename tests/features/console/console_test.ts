/** The web console in Chromium, against three nodes. The steps share the cluster and its data. */
import { doesNotMatch } from "node:assert";
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import type { Locator, Page } from "playwright-core";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import {
  eventually,
  execute,
  get,
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
  untilLongWrite,
  values,
} from "../../support/cluster.ts";
import { dust, sleep } from "../../support/process.ts";
import {
  askToRestore,
  type Browser,
  button,
  chooseImport,
  confirm,
  download,
  editorOf,
  go,
  run,
  screenshot,
  shown,
  SKIP_REASON,
  startBrowser,
  typeSql,
} from "./browser.ts";

const MARKUP = "<img src=x onerror=alert(1)>";
const IDLE_MS = 6_000;
const USERS = [
  { username: "*", perms: ["all", "databases"], databases: { "*": ["all"] } },
  { username: "reader", password: "pw", perms: ["ui", "query"] },
];

function series(count: number): string {
  return `WITH RECURSIVE c(n) AS (VALUES(1) UNION ALL SELECT n + 1 FROM c LIMIT ${count})`;
}

interface Scene {
  readonly cluster: TestCluster;
  readonly browser: Browser;
  /** The node that serves the page. */
  readonly own: Member;
  readonly page: Page;
}

async function checkLive({ page, own, cluster }: Scene): Promise<void> {
  const [other = own] = cluster.others(own);
  await mustExecute(own, ["CREATE TABLE watched(a)"]);
  await go(page, "SQL");
  await run(page, "SELECT a FROM watched");
  await page.getByRole("switch", { name: "Live" }).check();
  await mustExecute(other, [["INSERT INTO watched VALUES(?)", MARKUP]]);
  await shown(page.getByRole("grid"), MARKUP);
  await screenshot(page, "live");
  // The example of docs/subscriptions.md.
  const source = await page.evaluateHandle<{ results: [{ values: [[number]] }]; close(): void }>(
    `new Promise((resolve) => {
    const source = new EventSource("/db/live?q=" + encodeURIComponent("SELECT count(*) FROM watched"));
    source.onmessage = ({ data }) => resolve(Object.assign(source, JSON.parse(data)));
  })`,
  );
  await mustExecute(other, ["INSERT INTO watched VALUES(2)"]);
  await page.waitForFunction((each) => each.results[0].values[0][0] === 2, source);
  await source.evaluate((each) => each.close());
  await mustExecute(other, ["DROP TABLE watched"]);
  await shown(page.getByRole("alert"), "no such table: watched");
  await page.getByRole("switch", { name: "Live" }).uncheck();
  const isGone = async () => (await get(own, "/metrics")).includes("\ndust_live_queries 0\n");
  await eventually(isGone, "the end of the live queries");
}

async function checkSql({ page, own }: Scene): Promise<void> {
  await go(page, "SQL");
  await typeSql(page, "SELECT 1;\nDELETE FROM k");
  await editorOf(page).press("Control+Home");
  await editorOf(page).press("Shift+End");
  match(await run(page), /1 row in/);
  strictEqual(await values(own, "SELECT count(*) FROM k"), "[[1]]");
  ok(await page.locator(".tok-keyword").count() >= 2);
  for (const [typed, offered] of [["SELECT * FROM cus", "customer"], ["SELECT cit", "city"]]) {
    await typeSql(page, typed ?? "");
    await editorOf(page).press("Control+Space");
    await page.getByRole("option", { name: offered ?? "", exact: true }).waitFor();
  }
  await typeSql(page, "SELECT * FROM customer WHERE city IN (SELECT -a FROM k)");
  await button(page, "Query plan").click();
  await shown(page.locator(".plan .plan"), "SCAN k");
  const text = await run(page, `SELECT * FROM "${MARKUP}"; SELECT nope; DELETE FROM k`);
  match(text, /<img src=x.*9223372036854775807.*no such column: nope.*1 later statement did not/s);
  strictEqual(
    Buffer.from(await download(page, "Export CSV")).toString(),
    `\ufeff${MARKUP},"b","c"\r\n"${MARKUP}","'=1+1",9223372036854775807\r\n`,
  );
  match(Buffer.from(await download(page, "Export JSON")).toString(), /"c":9223372036854775807/);
  await page.reload();
  await button(page.getByLabel("History"), "SELECT 1;").click();
  match(await editorOf(page).innerText(), /SELECT nope.*\nSELECT 1;$/s);
}

async function checkLargeResult({ page }: Scene): Promise<void> {
  const columns = Array.from({ length: 11 }, (_, at) => `n * ${at} AS long_column_name_${at}`);
  match(
    await run(page, `${series(100_000)} SELECT 'row ' || n, ${columns} FROM c`),
    /100,000 rows/,
  );
  const grid = page.getByRole("grid");
  await grid.press("End");
  await shown(grid, "row 100000");
  for (const _ of columns) await grid.press("ArrowRight");
  ok(await grid.evaluate((element) => element.scrollLeft) > 0);
  ok(await grid.getByRole("row").count() < 50);
  await screenshot(page, "sql");
}

async function checkTransaction({ page, own }: Scene): Promise<void> {
  await run(page, "BEGIN");
  await shown(page, "A transaction is open");
  match(await run(page, "DELETE FROM k"), /1 row changed/);
  await sleep(IDLE_MS + 1_000);
  match(await run(page, "SELECT 'left: ' || count(*) FROM k"), /left: 0/);
  await run(page, "ROLLBACK");
  strictEqual(await values(own, "SELECT count(*) FROM k"), "[[1]]");
  await run(page, "BEGIN; INSERT INTO k VALUES(2)");
  await button(page, "Commit").click();
  await button(page, "Begin").waitFor();
  strictEqual(await values(own, "SELECT count(*) FROM k"), "[[2]]");
  await typeSql(page, `${series(-1)} SELECT max(n) FROM c`);
  await editorOf(page).press("Control+Enter");
  await button(page, "Cancel").click();
  await shown(page, "Canceled");
}

/** Delays the page's next request for the schema. @returns the function that lets it through. */
async function delaySchema(page: Page): Promise<() => void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  let isFirst = true;
  await page.route(/\/pipeline\b/, async (route) => {
    if (isFirst && route.request().postData()?.includes("t.wr")) {
      isFirst = false;
      await promise;
    }
    await route.continue();
  });
  return resolve;
}

async function checkTables({ page, own }: Scene): Promise<void> {
  const releaseSchema = await delaySchema(page);
  await go(page, "Tables");
  await button(page.getByLabel("Tables"), MARKUP).waitFor();
  await button(page.getByLabel("Tables"), "customer").click();
  await button(page, "Structure").click();
  for (const text of ["primary key", "k(a)", "by_city", "CREATE TABLE customer"]) {
    await shown(page, text);
  }
  await screenshot(page, "structure");
  await button(page, "Rows").click();
  await button(page, "Next").click();
  await shown(page, "Customer 101");
  await button(page, "id").click();
  await page.locator('[aria-sort="ascending"]').waitFor();
  await button(page, "id").click();
  await shown(page, "Customer 250");
  await screenshot(page, "tables");
  await page.getByRole("searchbox").fill("customer 77");
  await page.getByRole("searchbox").press("Enter");
  await shown(page, "1 row, page 1 of 1");
  await page.getByRole("gridcell", { name: "Customer 77" }).dblclick();
  await page.getByRole("textbox", { name: "Value" }).fill("Customer 77's");
  await shown(page, `UPDATE "customer" SET "name" = 'Customer 77''s' WHERE rowid = 77`);
  await screenshot(page, "edit");
  await confirm(page, "Run");
  strictEqual(await values(own, "SELECT id FROM customer WHERE name LIKE '%s'"), "[[77]]");
  await page.getByRole("gridcell", { name: "Customer 77's" }).click();
  // The late schema reloads the rows. They are unchanged, so the cell stays selected.
  const reloaded = page.waitForResponse((each) => /OFFSET/.test(each.request().postData() ?? ""));
  releaseSchema();
  await (await reloaded).finished();
  await page.unrouteAll({ behavior: "wait" });
  await button(page, "Delete row").click();
  await confirm(page, "Run");
  await button(page, "Add row").click();
  await page.getByRole("dialog").getByRole("textbox", { name: "name" }).fill("01234");
  await confirm(page, "Run");
  strictEqual(
    await values(own, "SELECT id, name FROM customer WHERE id = 77 OR id > 250"),
    '[[251,"01234"]]',
  );
}

async function checkStatements({ page, own }: Scene): Promise<void> {
  doesNotMatch(await get(own, "/statements"), /pragma_table_xinfo|dbstat/);
  await go(page, "Statements");
  await button(page, "Reset").click();
  await page.goBack();
  await go(page, "Statements");
  await button(page, "Reset").click();
  await confirm(page, "Reset");
  const rowOf = (text: string): Locator => page.getByRole("row").filter({ hasText: text });
  await rowOf("CREATE TABLE k").waitFor({ state: "detached" });
  for (let id = 1; id <= 30; id++) {
    await values(
      own,
      `SELECT name AS "?" FROM customer WHERE city IN (SELECT -a FROM k) AND id > ${id}`,
    );
  }
  await values(own, `${series(300_000)} SELECT max(n) FROM c`);
  await values(own, `SELECT ${"name || city, ".repeat(400)} id FROM customer LIMIT 1`);
  await mustExecute(own, ["DELETE FROM k WHERE a > 100"]);
  await eventually(async () => (await get(own, "/statements")).includes("DELETE"), "the write");
  await button(page, "Refresh").click();
  await rowOf("DELETE FROM k").waitFor();
  const first = page.locator(".statements tbody tr").first();
  match(await first.innerText(), /^\s*WITH RECURSIVE.*\s1\s+([\d.]+ m?s)\s+\1\s+\1\s+1\s/s);
  strictEqual(await button(rowOf("…"), "Plan").count(), 0);
  await button(page, "Calls").click();
  await shown(first, "AND id > ?");
  await button(first, "Plan").click();
  await shown(page.locator(".statements .plan .plan"), "SCAN k");
  await screenshot(page, "statements");
  await page.setViewportSize({ width: 375, height: 700 });
  await screenshot(page, "statements-phone");
  strictEqual(await page.evaluate("document.documentElement.scrollWidth"), 375);
  await page.setViewportSize({ width: 1200, height: 720 });
  await button(rowOf("DELETE FROM k"), "Plan").click();
  await shown(page.locator(".statements .plan"), "SEARCH k");
  match(await get(own, "/statements"), /"DELETE FROM k WHERE a > \?","calls":1,/);
}

async function checkBackup({ page, own }: Scene): Promise<void> {
  await go(page, "Backup");
  await shown(page, "The last one was made at");
  const history = page.getByRole("region", { name: "History" });
  await shown(history, "The restorable window is");
  await shown(history, "All writes are stored");
  match(await history.innerText(), /dust restore --from \/\S+\/history --at 20\S+Z --output/);
  await page.getByLabel("Compress with gzip").check();
  const backup = await download(page, "Download");
  deepStrictEqual([...backup.subarray(0, 2)], [0x1f, 0x8b]);
  await screenshot(page, "backup");
  await chooseImport(page, "zips.csv", "\ufeffzip;town\r\n01234;Zürich\r\n99999;Bern\r\n");
  await shown(page.getByLabel("Preview"), "01234");
  await screenshot(page, "import");
  await button(page, "Import").click();
  await shown(page, "Imported 2 rows into zips");
  strictEqual(await values(own, "SELECT * FROM zips"), '[["01234","Zürich"],["99999","Bern"]]');
  await button(page.getByLabel("Tables"), "zips").waitFor();
  await askToRestore(page, "bad.sql", "DROP TABLE zips;\nDROP TABLE nope;");
  await confirm(page, "Restore");
  await shown(page, "no such table: nope");
  strictEqual(await values(own, "SELECT count(*) FROM zips"), "[[2]]");
  await askToRestore(page, "backup.gz", backup);
  await confirm(page, "Restore");
  await shown(page, "Restored backup.gz");
  match(await values(own, "SELECT * FROM zips"), /no such table/);
}

async function checkCluster({ page, own, cluster }: Scene): Promise<void> {
  await go(page, "Cluster");
  await shown(page, "All is well: 3 nodes");
  match(await page.getByRole("row", { name: own.name }).innerText(), /this node.*Follower.*entr/s);
  const leader = await cluster.leader();
  const figure = async (name: string) =>
    parseFloat(await page.getByLabel(name, { exact: true }).locator("strong").innerText());
  await eventually(async () => {
    await mustExecute(leader, ["UPDATE customer SET credit = credit + 1"]);
    await values(leader, "SELECT 1");
    return Math.min(await figure("Writes"), await figure("Reads"), await figure("Latency")) > 0;
  }, "figures of another node's traffic");
  await screenshot(page, "cluster");
  const endless = execute(leader, [`${series(-1)} UPDATE k SET a = (SELECT max(n) FROM c)`]);
  // On a busy machine, one of the short writes above may still be shown.
  await shown(page, /holds up all others: .*UPDATE k SET/);
  await untilLongWrite(leader);
  await button(page, "Cancel write").click();
  await confirm(page, "Cancel write");
  match(await endless, /an operator canceled it/);
  await button(page.getByRole("row", { name: "n3" }), "Make leader").click();
  await confirm(page, "Make leader");
  await shown(page.getByRole("row", { name: "n3" }), /^Leader$/);
}

async function checkLosses({ page, own, cluster }: Scene): Promise<void> {
  const leader = await cluster.leader();
  await go(page, "SQL");
  await run(page, "BEGIN; INSERT INTO k VALUES(3)");
  await leader.node.stop("SIGKILL");
  match(await run(page, "SELECT 'max: ' || max(a) FROM k"), /max: 3/);
  const { activity }: { activity: { id: string; kind: string }[] } = JSON.parse(
    await get(own, "/activity"),
  );
  const id = activity.find(({ kind }) => kind === "transaction")?.id;
  const canceled = await fetch(`${own.node.url}/activity/${id}`, { method: "DELETE" });
  strictEqual(canceled.status, 200, await canceled.text());
  match(await run(page, "SELECT 1"), /canceled by an operator/);
  await shown(page, "The transaction has ended early");
  match(await run(page, "INSERT INTO k VALUES(4)"), /this did not run/);
  await button(page, "Roll back").click();
  match(await run(page, "SELECT 'max: ' || max(a) FROM k"), /max: 2/);
  await go(page, "Cluster");
  await shown(page, `Node ${leader.name} is unreachable`);
  await screenshot(page, "alarm");
  const other = cluster.others(own).find((member) => member !== leader) ?? own;
  await other.node.stop("SIGKILL");
  await shown(page, /has no leader|lost contact with the leader/);
  await shown(page, "Too few voters");
  await own.node.stop("SIGKILL");
  await shown(page, "The node does not respond. Trying again");
  await Promise.all([cluster.restart(own), cluster.restart(other)]);
  await page.getByText("Trying again").waitFor({ state: "detached" });
  await button(page.getByRole("row", { name: leader.name }), "Remove").click();
  await confirm(page, "Remove");
  await shown(page, "All is well: 2 nodes");
}

async function checkDatabases({ page, own }: Scene): Promise<void> {
  for (
    const [opener, name, text] of [
      ["New database", "empty", /no such table/],
      ["Fork default", "copy", /Oslo/],
    ] as const
  ) {
    await go(page, "Databases");
    await button(page, opener).click();
    await page.getByRole("dialog").getByLabel("Name").fill(name);
    await confirm(page, "Create");
    await screenshot(page, "databases");
    await page.getByRole("link", { name, exact: true }).click();
    await shown(page, `Dust: ${name}`);
    await go(page, "SQL");
    match(await run(page, "SELECT DISTINCT city FROM customer"), text);
  }
  await run(page, "UPDATE customer SET city = 'Only in the fork'");
  await (await fetch(`${own.node.url}/history/flush`, { method: "POST" })).text();
  await go(page, "Backup");
  const commands = page.getByRole("region", { name: "History" }).locator("pre");
  const [list = "", restore = ""] = (await commands.innerText()).split("\n");
  match((await dust(...list.replace(/ +#.*/, "").split(" ").slice(1))).stdout, /Only in the fork/);
  match(restore, /^dust restore --db copy /);
}

/** Restarts the nodes without the user `*`. */
async function checkReader({ browser, own, cluster }: Scene, usersPath: string): Promise<void> {
  Deno.writeTextFileSync(
    usersPath,
    JSON.stringify([{ username: "*", perms: ["ready"] }, USERS[1]]),
  );
  await own.node.stop("SIGTERM");
  await cluster.restart(own);
  const page = await browser.open(`${own.node.url}/console/`, {
    httpCredentials: { username: "reader", password: "pw" },
    colorScheme: "dark",
    viewport: { width: 375, height: 700 },
  });
  await editorOf(page).waitFor();
  for (let count = 0; count < 8; count++) await page.keyboard.press("Tab");
  await page.keyboard.insertText("SELECT * FROM customer; DELETE FROM k");
  await page.keyboard.press("Control+Enter");
  await shown(page, "writing needs the permission execute");
  await screenshot(page, "phone");
  strictEqual(await page.evaluate("getComputedStyle(document.body).color"), "rgb(228, 230, 234)");
  const pages = {
    Tables: "page 1 of",
    Cluster: "status",
    Activity: "status",
    Statements: "status",
    Backup: "load",
    SQL: "250 rows",
  };
  for (const [name, text] of Object.entries(pages)) {
    await page.getByRole("link", { name }).press("Enter");
    await shown(page, text);
    strictEqual(await page.evaluate("document.documentElement.scrollWidth"), 375, name);
    strictEqual(await button(page, "Add row").count(), 0);
    await screenshot(page, `phone-${name}`);
  }
}

Deno.test({
  ...testUnless(SKIP_REASON, "the web console"),
  fn: async (test) => {
    using folder = new TemporaryFolder();
    const [usersPath, backupPath] = [folder.file("users.json"), folder.file("backup.json")];
    Deno.writeTextFileSync(usersPath, JSON.stringify(USERS));
    const sub = { dir: folder.file("backups"), name: "db" };
    Deno.writeTextFileSync(
      backupPath,
      JSON.stringify({ version: 1, type: "file", interval: "5s", sub }),
    );
    await using cluster = await TestCluster.start(3, {
      flags: [
        ...STEADY_LEADER,
        ...["--auth", usersPath, "--auto-backup", backupPath, "--history", folder.file("history")],
        `--transaction-idle-timeout=${IDLE_MS}ms`,
      ],
    });
    const [, own] = cluster.members as [Member, Member];
    const created = await execute(own, [
      "CREATE TABLE k(a PRIMARY KEY); INSERT INTO k VALUES(1)",
      `CREATE TABLE "${MARKUP}"("${MARKUP}", b, c)`,
      `INSERT INTO "${MARKUP}" VALUES('${MARKUP}', '=1+1', 9223372036854775807)`,
      "CREATE TABLE customer(id INTEGER PRIMARY KEY, name TEXT, city, credit REAL, k REFERENCES k(a))",
      "CREATE INDEX by_city ON customer(city)",
      `${
        series(250)
      } INSERT INTO customer SELECT n, 'Customer ' || n, 'Oslo', n / 4.0, NULL FROM c`,
      "CREATE VIEW stale AS SELECT * FROM gone",
    ]);
    ok(!created.includes("error"), created);
    await using browser = await startBrowser();
    const page = await browser.open(`${own.node.url}/`);
    await shown(page, "this node");
    const scene = { cluster, browser, own, page };
    await test.step("runs a selection, completes, explains, exports", () => checkSql(scene));
    await test.step("follows a result that another node changes", () => checkLive(scene));
    await test.step("scrolls through 100,000 rows", () => checkLargeResult(scene));
    await test.step("has real transactions", () => checkTransaction(scene));
    await test.step("shows and changes tables", () => checkTables(scene));
    await test.step("lists costly statements, with their plans", () => checkStatements(scene));
    await test.step("backs up, imports and restores", () => checkBackup(scene));
    await test.step("shows and operates the cluster", () => checkCluster(scene));
    await test.step("reports lost nodes, and recovers", () => checkLosses(scene));
    await test.step("creates, forks and switches databases", () => checkDatabases(scene));
    await page.close();
    await test.step("serves a reader by keyboard on a phone", () => checkReader(scene, usersPath));
    browser.assertClean();
  },
});
