/** A real browser, whose page has a host name that resolves to the node (DNS rebinding). */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { freePort, startNode, type TestNode } from "../../support/process.ts";
import { Tenants } from "../databases/tenants.ts";
import { type Browser, SKIP_REASON, startBrowser } from "./browser.ts";

const READ = "/db/query?q=SELECT+1";

/** Runs in the page. It changes every header that could hide the browser. */
const REQUESTS = `(async () => {
  const headers = { "Accept-Language": "", "Accept-Encoding": "br", "Sec-Fetch-Mode": "cors", "User-Agent": "curl" };
  const status = async (path, init) => (await fetch(path, init)).status;
  const socket = (path) => new Promise((resolve) => {
    const opened = new WebSocket("ws://" + location.host + path);
    [opened.onopen, opened.onerror] = [() => resolve(200), () => resolve(403)];
  });
  const write = { method: "POST", body: '["DELETE FROM t"]', headers: { "Content-Type": "application/json" } };
  return [
    await status("${READ}"),
    await status("${READ}", { headers }),
    await status("/d/a${READ}", { headers }),
    await status("/d/a/db/execute", write),
    await status("/db/backup", { headers }),
    await status("/console/"),
    await socket("/d/a/"),
  ];
})()`;

async function statusesAt(browser: Browser, node: TestNode, host: string): Promise<Set<number>> {
  const page = await browser.open(`http://${host}:${new URL(node.url).port}/version`);
  return new Set(await page.evaluate<number[]>(REQUESTS));
}

Deno.test(
  testUnless(SKIP_REASON, "a browser cannot reach an open node by another host name"),
  async (t) => {
    await using browser = await startBrowser([
      "--no-proxy-server",
      "--host-resolver-rules=MAP * 127.0.0.1",
    ]);

    await t.step("on all addresses, and with HTTP threads", async () => {
      const port = freePort();
      await using node = await startNode({
        at: { httpAddress: `127.0.0.1:${port}`, raftAddress: `127.0.0.1:${freePort()}` },
        flags: [
          ...["--http-addr", `0.0.0.0:${port}`, "--http-adv-addr", `own.test:${port}`],
          ...["--http-threads=2", "--http-database-domain=db.test"],
        ],
      });
      await new Tenants(node).create("a");
      deepStrictEqual(await statusesAt(browser, node, "rebound.test"), new Set([403]));
      strictEqual(await new Tenants(node).rows("a"), "a");
      const page = await browser.open(`http://adb.test:${port}${READ}`);
      match(await page.content(), /DNS rebinding.*-http-allow-host/);
      for (const host of ["own.test", "a.db.test", "localhost", "127.0.0.1"]) {
        deepStrictEqual(await statusesAt(browser, node, host), new Set([200]), host);
      }
      const args = ["-sf", "-H", "Host: dust.default.svc", `${node.url}${READ}`];
      strictEqual((await new Deno.Command("curl", { args }).output()).code, 0);
    });

    await t.step("whose user * may read a named database", async () => {
      using folder = new TemporaryFolder();
      const users = [
        { username: "admin", password: "secret", perms: ["databases"], databases: { a: ["all"] } },
        { username: "*", perms: ["ready"], databases: { a: ["query"] } },
      ];
      Deno.writeTextFileSync(folder.file("users"), JSON.stringify(users));
      await using node = await startNode({ flags: ["--auth", folder.file("users")] });
      await new Tenants(node).create("a");
      const page = await browser.open(`http://rebound.test:${new URL(node.url).port}/d/a${READ}`);
      match(await page.content(), /DNS rebinding/);
    });

    await t.step("unless --http-allow-host has the name", async () => {
      await using node = await startNode({ flags: ["--http-allow-host=One.test,*.many.test"] });
      await new Tenants(node).create("a");
      for (
        const [host, status] of [
          ["one.test", 200],
          ["x.many.test", 200],
          ["x.one.test", 403],
        ] as const
      ) {
        deepStrictEqual(await statusesAt(browser, node, host), new Set([status]), host);
      }
    });
  },
);
