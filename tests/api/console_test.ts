/**
 * The web console in a real browser: its scripts must run under its content security policy and
 * display the database's contents. Skipped if Chromium is not installed.
 */
import { match, ok, strictEqual } from "node:assert/strict";
import { startNode } from "../support/process.ts";

const BROWSERS = ["chromium", "google-chrome"];

/** Flags that stop Chromium from contacting hosts outside this machine. */
const QUIET = [
  "--headless",
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

/** Virtual time budget of the page, in ms. Its clock fast-forwards while nothing is loading. */
const PAGE_MS = 20_000;

const browser = await findBrowser();

Deno.test({
  name: "the console shows the leader and the tables, whatever their names",
  ignore: browser === undefined,
  fn: async () => {
    await using node = await startNode();
    const created = await fetch(`${node.url}/db/execute`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: '["CREATE TABLE \\"pet <b>\\"(name)", "CREATE VIRTUAL TABLE note USING fts5(text)"]',
    });
    strictEqual(await created.text(), '{"results":[{},{}]}');
    const page = await render(browser ?? "", `${node.url}/console/`);
    match(page, />pet &lt;b&gt;<\/button>/);
    match(page, />note<\/button>/);
    ok(!page.includes("note_data"), "an FTS5 shadow table is shown");
    match(page, /One node, \S+ leads/);
  },
});

/** Returns the page's DOM after its scripts have run. */
async function render(program: string, url: string): Promise<string> {
  const folder = await Deno.makeTempDir({ prefix: "dust-test-" });
  try {
    const args = [
      ...QUIET,
      // Chromium's sandbox cannot be used by root.
      ...(Deno.uid() === 0 ? ["--no-sandbox"] : []),
      `--user-data-dir=${folder}`,
      `--virtual-time-budget=${PAGE_MS}`,
      "--dump-dom",
      url,
    ];
    const { code, stdout, stderr } = await new Deno.Command(program, { args }).output();
    ok(code === 0, new TextDecoder().decode(stderr));
    return new TextDecoder().decode(stdout);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

async function findBrowser(): Promise<string | undefined> {
  for (const program of BROWSERS) {
    try {
      const { success } = await new Deno.Command(program, { args: ["--version"] }).output();
      if (success) return program;
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw error;
    }
  }
  return undefined;
}
