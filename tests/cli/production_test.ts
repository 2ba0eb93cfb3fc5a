/** Follows docs/production.md. Only its lines with sudo are replaced, by a proxy of the test's own. */
import { deepStrictEqual, doesNotMatch, match } from "node:assert";
import { testUnless } from "../../src/base/testing/skip.ts";
import { Connection } from "../../src/sqlite/connection.ts";
import { testLibrary } from "../../src/sqlite/testing/fixtures.ts";
import { PROJECT } from "../lint/readme_examples.ts";
import { eventually } from "../support/cluster.ts";
import { dust, freePort, isReady } from "../support/process.ts";
import { installPromtool, promtool } from "../support/promtool.ts";
import { missingProxy, startProxy } from "../support/proxies.ts";
import { commandsOf, HOSTS, HTTP_PORT, Site } from "./site.ts";

const reason = missingProxy("haproxy") ?? missingProxy("nginx") ?? await installPromtool();

Deno.test(testUnless(reason, "docs/production.md leads to a restored migration"), async () => {
  await using site = new Site();
  await using stack = new AsyncDisposableStack();
  const { folder } = site;
  const nodes = [HOSTS.a, HOSTS.b, HOSTS.c].map((host) => `${host}:${HTTP_PORT}`);
  const proxy = { folder, nodes, ca: `${folder}/certs/ca.pem`, port: freePort() };
  for (const name of ["migrations", "history"]) Deno.mkdirSync(`${folder}/${name}`);
  Deno.writeTextFileSync(`${folder}/migrations/0001_pet.sql`, "CREATE TABLE pet AS SELECT 'Rex' a");
  const outcomes = [];
  let environment = "";
  for (const written of commandsOf("docs/production.md")) {
    const command = written.replace("/mnt/", `${folder}/`).replace(/:4000\b/, `:${proxy.port}`);
    if (command.startsWith("dust --cert-dir")) {
      for (const host of [HOSTS.a, HOSTS.b, HOSTS.c]) {
        outcomes.push(site.start(command.replace(/(?<=certs\/|-addr )[^: ]+/g, host)));
      }
    } else if (command === "sudo systemctl restart haproxy") {
      const { url } = stack.use(startProxy("haproxy", proxy));
      let readyCount = 0;
      await eventually(
        async () => (readyCount = await isReady(url) ? readyCount + 1 : 0) > 9,
        "all",
      );
    } else if (command.startsWith("export")) environment = command.replace("export", "env") + " ";
    else if (command.startsWith("promtool")) {
      await promtool(
        ...command.replace("alerts", `${PROJECT.pathname}docs/alerts`).split(" ").slice(1),
      );
    } else if (!command.startsWith("sudo")) {
      // A reader takes longer than the history's interval to get here.
      if (command.startsWith("dust history")) {
        const list = () => dust(...command.split(" ").slice(1));
        await eventually(async () => (await list()).stdout.includes("pet"), "the history");
      }
      await site.run(environment + command, /user \S+ a/.test(command) ? "PASSWORD\n" : "");
    }
  }
  using trial = Connection.open(testLibrary(), {
    path: `${folder}/trial.sqlite`,
    mode: "readonly",
  });
  deepStrictEqual(trial.query("SELECT * FROM pet"), [["Rex"]]);
  // nginx verifies only host names, which one of these nodes has. It must not use the other two.
  const nginx = stack.use(startProxy("nginx", { ...proxy, port: freePort() }));
  await eventually(() => isReady(nginx.url), "nginx");
  for (const url of [nginx.url, `http://127.0.0.1:${proxy.port}`]) {
    const headers = { authorization: `Bearer ${btoa("app:PASSWORD")}` };
    match(await (await fetch(`${url}/db/query?q=SELECT+*+FROM+pet`, { headers })).text(), /Rex/);
  }
  await site.stop();
  for (const { stderr } of await Promise.all(outcomes)) doesNotMatch(stderr, / ERROR |fatal/);
});
