/** Drives the web console in an installed Chromium. */
import { deepStrictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { existsSync } from "node:fs";
import { type BrowserContextOptions, chromium, type Locator, type Page } from "playwright-core";

/** Flags that stop Chromium from contacting hosts outside this machine. */
const QUIET = [
  "--disable-gpu",
  "--disable-quic",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

const WAIT_MS_MAX = 60_000;

const PROGRAM = (Deno.env.get("PATH") ?? "").split(":")
  .flatMap((folder) => [`${folder}/chromium`, `${folder}/google-chrome`])
  .find((path) => existsSync(path));

export const SKIP_REASON = PROGRAM === undefined ? "Chromium is not installed" : undefined;

export interface Browser extends AsyncDisposable {
  open(url: string, options?: BrowserContextOptions): Promise<Page>;
  /** Fails if a page has thrown, opened an alert, broken its policy or called another host. */
  assertClean(): void;
}

export async function startBrowser(flags: readonly string[] = []): Promise<Browser> {
  const args = [...QUIET, ...flags];
  const browser = await chromium.launch({ executablePath: PROGRAM ?? "", args });
  const faults: string[] = [];
  return {
    open: async (url, options = {}) => {
      const page = await browser.newPage({ viewport: { width: 1200, height: 720 }, ...options });
      page.setDefaultTimeout(WAIT_MS_MAX);
      page.on("pageerror", (error) => faults.push(String(error)));
      page.on("dialog", (dialog) => {
        faults.push(`A dialog: ${dialog.message()}`);
        return dialog.dismiss();
      });
      page.on("console", (line) => /Security Policy/.test(line.text()) && faults.push(line.text()));
      page.on("request", (each) => {
        if (new URL(each.url()).origin !== new URL(url).origin) faults.push(each.url());
      });
      await page.goto(url);
      return page;
    },
    assertClean: () => deepStrictEqual(faults, []),
    [Symbol.asyncDispose]: () => browser.close(),
  };
}

export function button(within: Page | Locator, name: string): Locator {
  return within.getByRole("button", { name, exact: true });
}

/** Waits until the text is visible. */
export function shown(within: Page | Locator, text: string | RegExp): Promise<void> {
  return within.getByText(text).filter({ visible: true }).first().waitFor();
}

export function go(page: Page, name: string): Promise<void> {
  return page.getByRole("navigation").getByRole("link", { name }).click();
}

export async function confirm(page: Page, verb: string): Promise<void> {
  const dialog = page.getByRole("dialog");
  await button(dialog, verb).click();
  await dialog.waitFor({ state: "detached" }).catch(async (cause) => {
    throw new Error(`The dialog stays open: ${await dialog.innerText()}`, { cause });
  });
}

export function cell(page: Page, name: string): Locator {
  return page.getByRole("gridcell", { name, exact: true }).first();
}

export async function open(page: Page, table: string): Promise<void> {
  await button(page.getByLabel("Tables"), table).click();
  await page.getByRole("heading", { name: table, exact: true }).waitFor();
}

export async function filterBy(page: Page, column: string, text: string): Promise<void> {
  await page.getByLabel(`Filter by ${column}`).fill(text);
  await page.keyboard.press("Enter");
}

export async function chooseImport(
  page: Page,
  name: string,
  content: Uint8Array | string,
): Promise<void> {
  await go(page, "Tables");
  await button(page, "Import a file").click();
  const file = { name, mimeType: "text/plain", buffer: Buffer.from(content) };
  await page.getByLabel("File to import").setInputFiles(file);
}

/** Ends with the open dialog. */
export async function askToRestore(
  page: Page,
  name: string,
  content: Uint8Array | string,
): Promise<void> {
  await go(page, "Backup");
  const file = { name, mimeType: "", buffer: Buffer.from(content) };
  await page.getByLabel("Backup file").setInputFiles(file);
  await button(page, "Restore").click();
}

export function editorOf(page: Page): Locator {
  return page.getByRole("textbox", { name: "SQL", exact: true });
}

/**
 * Replaces the editor's text by keyboard. Playwright's `fill` selects the old text in the DOM
 * alone, and CodeMirror resets that selection if the schema arrives at the same moment.
 */
export async function typeSql(page: Page, sql: string): Promise<void> {
  await editorOf(page).waitFor();
  await editorOf(page).press("ControlOrMeta+a");
  await page.keyboard.insertText(sql);
}

/** Runs the editor's selection, or `sql`. @returns the text of the results. */
export async function run(page: Page, sql?: string): Promise<string> {
  if (sql !== undefined) await typeSql(page, sql);
  const old = await page.locator("article").first().elementHandles();
  await editorOf(page).press("Control+Enter");
  await old[0]?.waitForElementState("hidden");
  const results = page.locator('[aria-label="Results"][aria-busy="false"]:has(article)');
  return await results.innerText();
}

/** Clicks the button, and returns the file that the page then saves. */
export async function download(page: Page, name: string): Promise<Uint8Array> {
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, name).click()]);
  return await Deno.readFile(await file.path());
}

/** Saves a screenshot if TEST_SCREENSHOTS names a folder. */
export async function screenshot(page: Page, name: string): Promise<void> {
  const folder = Deno.env.get("TEST_SCREENSHOTS");
  if (folder !== undefined) await page.screenshot({ path: `${folder}/${name}.png` });
}
