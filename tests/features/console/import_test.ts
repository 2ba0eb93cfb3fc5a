/** The console's import form and export buttons in Chromium, against one node. */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { query } from "../limits/client.ts";
import { startNode } from "../../support/process.ts";
import {
  button,
  cell,
  chooseImport,
  download,
  filterBy,
  go,
  open,
  run,
  screenshot,
  shown,
  SKIP_REASON,
  startBrowser,
} from "./browser.ts";

Deno.test({
  ...testUnless(SKIP_REASON, "The console imports and exports files"),
  fn: async (test) => {
    await using node = await startNode();
    await using browser = await startBrowser();
    const page = await browser.open(`${node.url}/console/`);
    const values = async (sql: string): Promise<unknown> =>
      JSON.parse(await query(node.url, [sql])).results[0].values;

    await test.step("its own exports come back equal", async () => {
      await go(page, "SQL");
      await run(
        page,
        `CREATE TABLE t(a, b);
         INSERT INTO t VALUES (NULL, ''), (x'00ff', '+55 11'), (1.0, '007'), (-9e999, 9223372036854775807);
         SELECT * FROM t`,
      );
      const files = {
        csv: await download(page, "Export CSV"),
        json: await download(page, "Export JSON"),
      };
      for (const [format, content] of Object.entries(files)) {
        await chooseImport(page, `from_${format}.${format}`, content);
        await shown(page, `4 rows: ${format.toUpperCase()} from an export`);
        await button(page, "Import").click();
        await shown(page, `Imported 4 rows into from_${format}`);
        const columns = "SELECT quote(a), quote(b) FROM";
        deepStrictEqual(await values(`${columns} from_${format}`), await values(`${columns} t`));
      }
    });

    await test.step("the preview follows the options, and an error names the field", async () => {
      const text = "Lager Köln\nZoë:1.234:NA:7:-\nAl:5:3:8:9\n";
      await chooseImport(page, "legacy.txt", Buffer.from(text, "latin1"));
      await shown(page, "line 1 is not valid UTF-8; set “Encoding”");
      const form = page.getByRole("form", { name: "Import options" });
      await form.getByLabel("Encoding").fill("windows-1252");
      const preview = page.getByLabel("Preview");
      await shown(preview, "Zoë:1.234:NA:7:-");
      await form.getByLabel("Skip lines").fill("1");
      await form.getByLabel("No header").check();
      await form.getByLabel("Delimiter").fill(":");
      await form.getByLabel("Read as NULL").fill("?, -");
      await form.getByLabel("Text columns").fill("column4");
      await shown(preview, "column2 REAL");
      await form.getByLabel("Decimal mark").selectOption("comma");
      await shown(preview, "column2 INTEGER");
      match(await page.getByLabel("Notes").innerText(), /1\.234 read as 1234\n.*NA read as NULL/);
      await preview.scrollIntoViewIfNeeded();
      await screenshot(page, "import");
      await page.setViewportSize({ width: 390, height: 800 });
      await preview.scrollIntoViewIfNeeded();
      await screenshot(page, "import-phone");
      await button(page, "Import").click();
      await shown(page, "Imported 2 rows into legacy");
      deepStrictEqual(await values("SELECT * FROM legacy"), [
        ["Zoë", 1234, null, "7", null],
        ["Al", 5, 3, "8", 9],
      ]);
    });

    await test.step("opens the table after an import, also an existing one", async () => {
      for (const [name, value] of [["towns.csv", "Oslo"], ["TOWNS.csv", "Bern"]] as const) {
        await chooseImport(page, name, `town\n${value}\n`);
        await button(page, "Import").click();
        await shown(page, /Imported 1 row into towns/i);
        await page.getByRole("heading", { name: "towns", exact: true }).waitFor();
        await cell(page, value).waitFor();
      }
    });

    await test.step("exports all filtered rows of a table in order, with whole blobs", async () => {
      await go(page, "SQL");
      await run(
        page,
        `CREATE TABLE many AS SELECT value AS n, iif(value = 250, zeroblob(20000), '=1+1') AS v
         FROM generate_series(1, 250)`,
      );
      await go(page, "Tables");
      await open(page, "many");
      await filterBy(page, "n", ">100");
      await button(page, "n").click();
      await page.locator('[aria-sort="ascending"]').waitFor();
      await button(page, "n").click();
      await cell(page, "250").waitFor();
      const lines = Buffer.from(await download(page, "Export CSV")).toString().trim().split("\r\n");
      strictEqual(lines.length, 1 + 150);
      match(lines[1] ?? "", /^250,x'0{40000}'$/);
      strictEqual(lines.at(-1), `101,"'=1+1"`);
      match(Buffer.from(await download(page, "Export JSON")).toString(), /"n":101,"v":"=1\+1"/);
    });
    browser.assertClean();
  },
});
