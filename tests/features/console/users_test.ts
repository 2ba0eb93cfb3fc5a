/** The console acts as the user and on the database that its header shows, in Chromium. */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import type { Page } from "playwright-core";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { startNode } from "../../support/process.ts";
import { RoundRobinProxy } from "../../support/round_robin_proxy.ts";
import { Tenants } from "../databases/tenants.ts";
import {
  askToRestore,
  type Browser,
  button,
  cell,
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
} from "./browser.ts";

const OWNER = "zoë <b>";
const USERS = [
  { username: "admin", perms: ["all", "databases"], databases: { "*": ["all"] } },
  { username: OWNER, perms: ["ui"], databases: { acme: ["all"] }, home_database: "acme" },
].map((user) => ({ ...user, password: "secret" }));

interface Scene {
  readonly api: Tenants;
  readonly browser: Browser;
  /** Of a proxy with a prefix. */
  readonly url: string;
}

/** Starts a node whose user `*` has these permissions. */
async function withScene(perms: string[], check: (scene: Scene) => Promise<void>): Promise<void> {
  using folder = new TemporaryFolder();
  const everybody = { username: "*", perms: ["ready", ...perms] };
  Deno.writeTextFileSync(folder.file("users"), JSON.stringify([...USERS, everybody]));
  await using node = await startNode({ flags: ["--auth", folder.file("users")] });
  const api = new Tenants(node);
  await api.write("default", "CREATE TABLE t(a); INSERT INTO t VALUES('default')");
  await api.create("acme");
  await using proxy = new RoundRobinProxy([node.url], { prefix: "/dust" });
  await using browser = await startBrowser();
  await check({ api, browser, url: `${proxy.url}/dust` });
  browser.assertClean();
}

/** Answers the browser's login box with each name in turn, and cancels it after the last. */
async function answerLogins(page: Page, names: string[]): Promise<void> {
  const devTools = await page.context().newCDPSession(page);
  devTools.on("Fetch.requestPaused", ({ requestId }) => {
    // It fails for a request that the page has given up.
    return Promise.allSettled([devTools.send("Fetch.continueRequest", { requestId })]);
  });
  devTools.on("Fetch.authRequired", ({ requestId }) => {
    const username = names.shift();
    const authChallengeResponse = username === undefined
      ? { response: "CancelAuth" } as const
      : { response: "ProvideCredentials", username, password: "secret" } as const;
    return devTools.send("Fetch.continueWithAuth", { requestId, authChallengeResponse });
  });
  await devTools.send("Fetch.enable", { handleAuthRequests: true });
}

async function edit(page: Page, from: string, to: string): Promise<void> {
  await go(page, "Tables");
  await cell(page, from).dblclick();
  await page.getByRole("textbox", { name: "Value" }).fill(to);
  await confirm(page, "Run");
}

async function checkHome({ api, browser, url }: Scene): Promise<void> {
  const page = await browser.open(`${url}/console/`);
  const header = page.getByRole("banner");
  await answerLogins(page, [OWNER]);
  await button(page, "Sign in").click();
  await shown(header, "Dust: acme");
  await go(page, "Backup");
  const backup = await download(page, "Download");
  await go(page, "SQL");
  match(await run(page, "SELECT 'in ' || a FROM t"), /in acme/);
  await edit(page, "acme", "edited");
  await chooseImport(page, "t.csv", "a\nimported\n");
  await button(page, "Import").click();
  await shown(page, "Imported 1 row");
  deepStrictEqual([await api.rows("acme"), await api.rows()], ["edited,imported", "default"]);
  await askToRestore(page, "backup", backup);
  await confirm(page, "Restore");
  await shown(page, "Restored backup");
  deepStrictEqual([await api.rows("acme"), await api.rows()], ["acme", "default"]);
  await shown(header, OWNER);
  await screenshot(page, "signed-in");

  await button(page, "Sign out").click();
  await shown(header, "Dust: default");
  await go(page, "SQL");
  strictEqual(await page.getByLabel("History").getByRole("button").count(), 0);
  match(await run(page, "SELECT 'in ' || a FROM t"), /in default/);
}

/** A request that leaves before the page has noticed another user must not reach that user's home. */
async function checkOtherTab({ api, browser, url }: Scene): Promise<void> {
  const page = await browser.open(`${url}/console/#sql`);
  await editorOf(page).waitFor();
  // Not `page.route`, which would also intercept the login box.
  const devTools = await page.context().newCDPSession(page);
  await devTools.send("Network.enable");
  await devTools.send("Network.setBlockedURLs", { urls: ["*session"] });
  await answerLogins(page, [OWNER]);
  const signIn = "fetch('../console-sign-in', { signal: AbortSignal.timeout(60_000) })";
  strictEqual(await page.evaluate(`${signIn}.then((each) => each.status)`), 200);
  match(await run(page, "UPDATE t SET a = 'still default'"), /1 row changed/);
  deepStrictEqual([await api.rows("acme"), await api.rows()], ["acme", "still default"]);
}

async function checkAdmin({ api, browser, url }: Scene): Promise<void> {
  const page = await browser.open(`${url}/console/#sql`);
  await answerLogins(page, ["admin"]);
  await button(page, "Sign in").click();
  await page.getByRole("link", { name: "Databases" }).waitFor();
  match(await run(page, "INSERT INTO t VALUES('sql')"), /1 row changed/);
  await edit(page, "default", "edited");
  strictEqual(await api.rows(), "edited,sql");
}

async function checkLoginFirst({ api, browser, url }: Scene): Promise<void> {
  const page = await browser.open(`${url}/version`);
  const names = [OWNER];
  await answerLogins(page, names);
  await page.goto(`${url}/console/#sql`);
  match(await run(page, "SELECT 'in ' || a FROM t"), /in acme/);
  await run(page, "BEGIN; DELETE FROM t");
  // The box opens again once the page has signed out.
  page.on("request", (each) => each.isNavigationRequest() && names.push("admin"));
  await button(page, "Sign out").click();
  await shown(page.getByRole("banner"), "admin");
  match(await run(page, "SELECT 'in ' || a FROM t"), /in default/);
  strictEqual(await api.rows("acme"), "acme");
}

async function checkDatabases({ browser, url }: Scene): Promise<void> {
  const page = await browser.open(`${url}/version`);
  await answerLogins(page, ["admin"]);
  const names = ["default", "acme"];
  for (const name of names) {
    await page.goto(`${url}/d/${name}/console/#sql`);
    await run(page, `SELECT 'typed in ${name}'`);
  }
  for (const name of names) {
    await page.goto(`${url}/d/${name}/console/#sql`);
    strictEqual(await editorOf(page).innerText(), `SELECT 'typed in ${name}'`);
    const history = await page.getByLabel("History").locator(".item").allInnerTexts();
    deepStrictEqual(history, [`SELECT 'typed in ${name}'`]);
    await go(page, "Backup");
    await download(page, "Download");
    await shown(page, new RegExp(`Downloaded dust-${name}-\\d+T\\d+Z\\.sqlite`));
    await askToRestore(page, "a.sql", "SELECT 1");
    await shown(page.getByRole("dialog"), `Restore a.sql into ${name}?`);
    await screenshot(page, "restore");
  }
}

async function checkSqlBackup({ api, browser, url }: Scene): Promise<void> {
  const page = await browser.open(`${url}/version`);
  await answerLogins(page, ["admin"]);
  await page.goto(`${url}/d/acme/console/#backup`);
  await page.getByLabel("Format").selectOption("sql");
  await askToRestore(page, "acme.sql", await download(page, "Download"));
  await confirm(page, "Restore");
  await shown(page.getByRole("alert"), /already exists.*needs an empty database/);
  strictEqual(await api.rows("acme"), "acme");
}

Deno.test(
  testUnless(SKIP_REASON, "a user with a home database works only there, and signs out"),
  () => withScene(["all"], (scene) => checkHome(scene)),
);

Deno.test(
  testUnless(SKIP_REASON, "a page keeps its database when the browser's user changes"),
  () => withScene(["all"], (scene) => checkOtherTab(scene)),
);

Deno.test(
  testUnless(SKIP_REASON, "a signed-in admin writes where everybody may read"),
  () => withScene(["ui", "query", "status"], (scene) => checkAdmin(scene)),
);

Deno.test(
  testUnless(SKIP_REASON, "a user who signs in to open the page is used for all requests"),
  () => withScene(["query"], (scene) => checkLoginFirst(scene)),
);

Deno.test(
  testUnless(SKIP_REASON, "each database has its own draft, history and backup names"),
  () => withScene([], (scene) => checkDatabases(scene)),
);

Deno.test(
  testUnless(SKIP_REASON, "the refusal of an SQL backup says that it needs an empty database"),
  () => withScene([], (scene) => checkSqlBackup(scene)),
);
