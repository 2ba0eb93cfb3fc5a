/** What the console keeps and reports when it loses a query, a transaction or its node, in Chromium. */
import { match, strictEqual } from "node:assert/strict";
import type { Page } from "playwright-core";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { type Member, STEADY_LEADER, TestCluster } from "../../support/cluster.ts";
import { startNode } from "../../support/process.ts";
import { Tenants } from "../databases/tenants.ts";
import {
  button,
  editorOf,
  run,
  screenshot,
  shown,
  SKIP_REASON,
  startBrowser,
  typeSql,
} from "./browser.ts";

async function cancelQuery(page: Page): Promise<void> {
  await typeSql(page, "SELECT max(value) FROM generate_series(1, 1e15)");
  const sent = page.waitForRequest((each) => /1e15/.test(each.postData() ?? ""));
  await editorOf(page).press("Control+Enter");
  await sent;
  await button(page, "Cancel").click();
  await shown(page, "Canceled");
}

async function pragmasOf(page: Page): Promise<string> {
  await run(page, "PRAGMA foreign_keys; PRAGMA recursive_triggers");
  return (await page.getByRole("gridcell").allInnerTexts()).join();
}

Deno.test(testUnless(SKIP_REASON, "the SQL page's connection keeps its pragmas"), async (test) => {
  await using node = await startNode();
  await new Tenants(node, {}).create("acme");
  await using browser = await startBrowser();
  const page = await browser.open(`${node.url}/version`);
  const begin = async (path: string): Promise<void> => {
    await page.goto(`${node.url}/version`);
    await page.goto(`${node.url}${path}/console/#sql`);
    await run(page, "PRAGMA foreign_keys=OFF; CREATE TABLE IF NOT EXISTS u(a NOT NULL)");
  };
  for (const path of ["", "/d/acme"]) {
    await test.step(`${path}/console/: after a canceled query`, async () => {
      await begin(path);
      await cancelQuery(page);
      strictEqual(await pragmasOf(page), "0,0");
    });
    const losses = {
      canceled: () => cancelQuery(page),
      failed: () => run(page, "INSERT OR ROLLBACK INTO u VALUES(NULL)"),
    };
    for (const [name, lose] of Object.entries(losses)) {
      await test.step(`${path}/console/: after a ${name} transaction`, async () => {
        await begin(path);
        // As in SQLite, the first pragma does nothing in a transaction, and a rollback undoes the last.
        await run(
          page,
          "BEGIN; PRAGMA foreign_keys=ON; PRAGMA recursive_triggers=ON; PRAGMA user_version=7",
        );
        await lose();
        await run(page, "ROLLBACK");
        strictEqual(await pragmasOf(page), "0,1");
        match(await run(page, "SELECT 'v' || user_version FROM pragma_user_version"), /v0/);
      });
    }
  }
  await test.step("or says that another cluster has reset them", async () => {
    await begin("");
    await node.stop("SIGKILL");
    await using _other = await startNode({ at: node });
    match(await run(page, "SELECT 1"), /pragmas are reset/);
    strictEqual(await pragmasOf(page), "1,0");
  });
  browser.assertClean();
});

Deno.test(testUnless(SKIP_REASON, "the console of a removed node says so"), async () => {
  await using cluster = await TestCluster.start(3, { flags: STEADY_LEADER });
  await using browser = await startBrowser();
  // A follower, and then the leader.
  const [first, , third] = cluster.members as [Member, Member, Member];
  for (const member of [third, first]) {
    const page = await browser.open(`${member.node.url}/console/`);
    await shown(page, "All is well");
    await button(page.getByRole("row", { name: member.name }), "Remove").click();
    await button(page.getByRole("dialog"), "Remove").click();
    await shown(page, "This node was removed from the cluster");
    strictEqual(await page.getByText(/All is well|no leader/).count(), 0);
    await screenshot(page, "removed");
    await page.close();
  }
  browser.assertClean();
});

Deno.test(testUnless(SKIP_REASON, "all is not well while a node is not ready"), async () => {
  await using node = await startNode();
  await using browser = await startBrowser();
  const page = await browser.open(`${node.url}/console/`);
  const cases = [
    [/\/nodes/, '"ready":true', '"ready":false', "Node 1 is not ready"],
    [/session$/, '"state":"ready"', '"state":"database_failed"', "cannot read its database"],
  ] as const;
  for (const [path, healthy, sick, text] of cases) {
    await shown(page, "All is well");
    await page.route(path, async (route) => {
      const body = await (await fetch(route.request().url())).text();
      await route.fulfill({ body: body.replace(healthy, sick) });
    });
    await shown(page, text);
    strictEqual(await page.getByText("All is well").count(), 0);
    await page.unrouteAll({ behavior: "wait" });
  }
  browser.assertClean();
});
