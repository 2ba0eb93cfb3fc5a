/** The Tables page in Chromium. One node serves it, behind a proxy with the prefix /dust/. */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import type { Page } from "playwright-core";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { eventually, mustExecute, values } from "../../support/cluster.ts";
import { startNode, type TestNode } from "../../support/process.ts";
import { RoundRobinProxy } from "../../support/round_robin_proxy.ts";
import {
  button,
  cell,
  confirm,
  filterBy,
  go,
  open,
  run,
  screenshot,
  shown,
  SKIP_REASON,
  startBrowser,
} from "./browser.ts";

const ODD_NAME = "a&b=c #?/%é";
const SVG = '<svg xmlns="http://www.w3.org/2000/svg" onload="alert(1)"/>';
const SERIES = "WITH RECURSIVE c(n) AS (VALUES(1) UNION ALL SELECT n + 1 FROM c LIMIT 250)";

const SCHEMA = `
  CREATE TABLE customer(id INTEGER PRIMARY KEY, name TEXT, city TEXT, credit REAL,
    referrer REFERENCES Customer ON DELETE SET NULL);
  ${SERIES} INSERT INTO customer SELECT n, 'Customer ' || n, iif(n % 5, 'Oslo', 'Bergen'), n / 4.0,
    iif(n IN (2, 3), 1, NULL) FROM c;
  CREATE TABLE orders(region TEXT COLLATE NOCASE, number, customer REFERENCES customer(ID)
    ON DELETE CASCADE ON UPDATE CASCADE, PRIMARY KEY(region, number)) WITHOUT ROWID;
  INSERT INTO orders VALUES('it''s', 1, 1), ('it''s', 11, 1), ('NULL', '1', 2), ('NULL', 1, 4);
  CREATE TABLE item(id INTEGER PRIMARY KEY, region, number, part_of REFERENCES item ON DELETE CASCADE,
    FOREIGN KEY(region, number) REFERENCES orders ON DELETE CASCADE);
  INSERT INTO item VALUES(1, 'IT''S', 1, 3), (2, NULL, NULL, 1), (3, NULL, NULL, 2),
    (4, 'it''s', 11, 1), (5, 'NULL', '1', NULL);
  CREATE TABLE invoice(item REFERENCES item);
  INSERT INTO invoice VALUES(5);
  CREATE TRIGGER audit AFTER DELETE ON ITEM BEGIN SELECT 1; END;
  CREATE TRIGGER "delete" AFTER INSERT ON item BEGIN DELETE FROM invoice WHERE 0; END;
  CREATE TABLE "${ODD_NAME}"("${ODD_NAME}");
  INSERT INTO "${ODD_NAME}" VALUES('${ODD_NAME}'), ('other');
  CREATE TABLE note(body);
  INSERT INTO note VALUES(char(65279) || 'one' || char(13, 10) || 'two' || char(0, 10) || '3' ||
    char(13, 10)), (CAST(x'62ff' AS TEXT));
  CREATE TABLE file(name, content);
  INSERT INTO file VALUES('json', '{"id":9223372036854775807,"tags":["<b>"]}'),
    ('jsonb', jsonb('{"a":[1]}')), ('broken', '{"a":'), ('svg', '${SVG}'),
    ('svg url', 'data:image/png;base64,${btoa(SVG)}');
  CREATE VIRTUAL TABLE search USING fts5(body)`;

interface Scene {
  readonly node: TestNode;
  readonly page: Page;
}

function untilRows(page: Page, text: string): Promise<void> {
  return shown(page, new RegExp(`^${text}, page`));
}

async function checkSize({ page }: Scene): Promise<void> {
  for (const [width, height] of [[1920, 1400], [375, 700], [1200, 720]] as const) {
    await page.setViewportSize({ width, height });
    const grid = await page.getByRole("grid").boundingBox();
    ok(grid !== null && height - grid.y - grid.height < 80, JSON.stringify(grid));
    const lastRow = Math.floor(grid.height / 28);
    await page.locator(`[aria-rowindex="${lastRow}"]`).waitFor();
    const size = "[document.documentElement.scrollWidth, document.documentElement.scrollHeight]";
    deepStrictEqual(await page.evaluate(size), [width, height]);
    await screenshot(page, `tables-${width}`);
  }
  await shown(page.getByRole("listitem").filter({ hasText: "search" }), "20.5 kB");
  match(await page.getByLabel("Tables").innerText(), /Database\s+[\d.]+ kB.*invoice\s+4.1 kB/s);
}

async function checkUrl({ page }: Scene): Promise<void> {
  const cases = [
    ["id", "25", "4 rows"],
    ["id", "=25", "1 row"],
    ["id", ">= 200", "51 rows"],
    ["city", "berg", "11 rows"],
    ["id", "", "50 rows"],
    ["city", "!=Bergen", "200 rows"],
    ["referrer", "=null", "198 rows"],
  ] as const;
  for (const [column, text, rows] of cases) {
    await filterBy(page, column, text);
    await untilRows(page, rows);
  }
  await button(page, "credit").click();
  await page.locator('[aria-sort="ascending"]').waitFor();
  await button(page, "Next").click();
  await shown(page, "page 2 of 2");
  await page.reload();
  await cell(page, "Customer 128").waitFor();
  strictEqual(await page.getByLabel("Filter by city").inputValue(), "!=Bergen");
  await go(page, "SQL");
  await go(page, "Tables");
  await shown(page, "198 rows, page 2 of 2");
  for (let count = 0; count < 5; count++) await page.goBack();
  await shown(page, "200 rows, page 1 of 2");
  strictEqual(await page.getByLabel("Filter by referrer").inputValue(), "");
  await open(page, ODD_NAME);
  await filterBy(page, ODD_NAME, ODD_NAME);
  await page.reload();
  await untilRows(page, "1 row");
  await page.evaluate("location.hash = 'tables?table=gone'");
  await shown(page, "There is no table named gone");
  await page.evaluate("location.hash = 'tables?table=CUSTOMER&page=-1&sort=x&where.y=1&part=%'");
  await shown(page, "250 rows, page 1 of 3");
}

async function checkLinks({ page }: Scene): Promise<void> {
  await open(page, "item");
  // The key has two columns, and neither is NULL or a number.
  await page.getByRole("link", { name: "NULL", exact: true }).click();
  await untilRows(page, "1 row");
  await screenshot(page, "link");
  await page.getByRole("link", { name: "2", exact: true }).click();
  await cell(page, "Customer 2").waitFor();
  await untilRows(page, "1 row");
  await page.goBack();
  await page.goBack();
  await page.getByRole("link", { name: "IT'S", exact: true }).click();
  await cell(page, "it's").waitFor();
  await untilRows(page, "1 row");
}

async function checkEdit({ page, node }: Scene): Promise<void> {
  await open(page, "note");
  await page.getByRole("gridcell", { name: "one" }).dblclick();
  const field = page.getByRole("textbox", { name: "Value" });
  await field.press("Control+End");
  await field.pressSequentially("4");
  await field.press("Shift+Enter");
  await confirm(page, "Run");
  // Text that is not UTF-8 is shown as a blob.
  await page.getByRole("gridcell", { name: "62ff" }).dblclick();
  await field.pressSequentially("x");
  await field.press("Backspace");
  await confirm(page, "Run");
  const edited = new TextEncoder().encode("\ufeffone\r\ntwo\0\n3\r\n4\r\n").toHex();
  strictEqual(
    await values({ node }, "SELECT lower(hex(body)) FROM note"),
    `[["${edited}"],["62ff"]]`,
  );
}

async function checkEffects({ page, node }: Scene): Promise<void> {
  const effectsOf = async (name: string, action: string): Promise<string[]> => {
    await cell(page, name).click();
    await button(page, action).click();
    return (await page.getByLabel("Other effects").innerText()).split("\n").sort();
  };
  await open(page, "customer");
  await cell(page, "Customer 9").click();
  await button(page, "Delete row").click();
  await shown(page, "No other rows are affected");
  await button(page, "Back").click();
  deepStrictEqual(await effectsOf("4", "Edit cell"), [
    "1 row of orders will get the new value in customer.",
  ]);
  await button(page, "Back").click();
  match(
    (await effectsOf("Customer 2", "Delete row")).join(),
    /1 row of invoice will make this fail/,
  );
  await button(page, "Run").click();
  await shown(page, "FOREIGN KEY constraint failed");
  await button(page, "Back").click();
  // The items form a cycle, and two ways lead to one of them.
  deepStrictEqual(await effectsOf("Customer 1", "Delete row"), [
    "2 rows of customer will have referrer set to NULL.",
    "2 rows of orders will be deleted too.",
    "4 rows of item will be deleted too.",
    "The trigger audit on ITEM may make other changes.",
  ]);
  await screenshot(page, "delete");
  await confirm(page, "Run");
  const left =
    "SELECT (SELECT count(*) FROM orders), (SELECT count(*) FROM item), count(referrer) FROM customer";
  strictEqual(await values({ node }, left), "[[2,1,0]]");
  // The rows move up, so a click before that could hit the next one.
  await cell(page, "Customer 1").waitFor({ state: "detached" });
  await mustExecute({ node }, [
    `CREATE TABLE visit(customer REFERENCES customer ON DELETE CASCADE);
    INSERT INTO visit SELECT 9 FROM customer, customer`,
  ]);
  match(
    (await effectsOf("Customer 9", "Delete row")).join(),
    /At least 50,000 rows of visit will be deleted/,
  );
  await button(page, "Back").click();
}

async function checkPreviews({ page, node }: Scene): Promise<void> {
  // Both are larger than what a page of rows has of a blob.
  for (const type of ["png", "jpeg"] as const) {
    const image = await page.screenshot({ type });
    await mustExecute({ node }, [`INSERT INTO file VALUES('${type}', x'${image.toHex()}')`]);
  }
  await open(page, "file");
  const preview = page.getByRole("figure");
  const select = (name: string): Promise<void> =>
    page.getByRole("row").filter({ has: cell(page, name) }).getByRole("gridcell").last().click();
  for (const format of ["PNG", "JPEG"]) {
    await cell(page, `${format} image`).click();
    const image = preview.getByAltText(`${format} image`);
    await eventually(() => image.evaluate((each) => each.naturalWidth === 1200), "a decoded image");
  }
  await screenshot(page, "image");
  const texts = {
    json: '{\n  "id": 9223372036854775807,\n  "tags": [\n    "<b>"\n  ]\n}',
    jsonb: '{\n  "a": [\n    1\n  ]\n}',
    broken: '{"a":',
    svg: SVG,
    "svg url": `data:image/png;base64,${btoa(SVG)}`,
  };
  for (const [name, text] of Object.entries(texts)) {
    await select(name);
    await eventually(async () => await preview.locator("pre").innerText() === text, name);
    strictEqual(await preview.locator("img, svg, b").count(), 0);
  }
  await page.setViewportSize({ width: 375, height: 700 });
  await select("json");
  await shown(preview, "JSON");
  await screenshot(page, "json-phone");
  await page.setViewportSize({ width: 1200, height: 720 });
  const before = await values({ node }, "SELECT hex(content) || '00' FROM file WHERE name = 'png'");
  await cell(page, "PNG image").dblclick();
  const field = page.getByRole("textbox", { name: "Value" });
  await field.fill((await field.inputValue()).replace(/'$/, "00'"));
  await confirm(page, "Run");
  strictEqual(await values({ node }, "SELECT hex(content) FROM file WHERE name = 'png'"), before);
  await go(page, "SQL");
  await run(page, "SELECT content FROM file");
  await cell(page, "PNG image").click();
  await preview.getByAltText("PNG image").waitFor();
}

Deno.test({
  ...testUnless(SKIP_REASON, "the Tables page"),
  fn: async (test) => {
    await using node = await startNode();
    await mustExecute({ node }, [SCHEMA]);
    await using proxy = new RoundRobinProxy([node.url], { prefix: "/dust" });
    await using browser = await startBrowser();
    const page = await browser.open(`${proxy.url}/dust/`);
    await test.step("opens behind the proxy", async () => {
      strictEqual(page.url(), `${proxy.url}/dust/console/`);
      await shown(page, "All is well");
      await page.goto(`${proxy.url}/dust/console#tables?table=customer`);
      await untilRows(page, "250 rows");
    });
    const scene = { node, page };
    await test.step("fills the window, and shows sizes", () => checkSize(scene));
    await test.step("filters by column, and keeps the view in the URL", () => checkUrl(scene));
    await test.step("links foreign keys to their rows", () => checkLinks(scene));
    await test.step("edits only what the user changes", () => checkEdit(scene));
    await test.step("says what else a change does", () => checkEffects(scene));
    await test.step("previews images and JSON, and nothing that runs", () => checkPreviews(scene));
    browser.assertClean();
  },
});
