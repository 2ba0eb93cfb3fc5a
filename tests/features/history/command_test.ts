/**
 * `dust history` and `dust restore --from` as processes, on the history of one node. The steps share
 * the node and its data. Damage is done to copies of the history.
 */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { cpSync } from "node:fs";
import { gunzipSync, gzipSync } from "node:zlib";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { shellWord } from "../../../src/base/messages/shell_word.ts";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { Connection } from "../../../src/sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually, mustExecute, values } from "../../support/cluster.ts";
import {
  dustCommand,
  type Outcome,
  sleep,
  startNode,
  type TestNode,
} from "../../support/process.ts";
import { writeIndex } from "../../support/stored_history.ts";
import { compileExtension } from "../../support/test_extension.ts";
import { findMissingProgram } from "../../support/toolchains.ts";

const ORDERS = "SELECT * FROM orders";
const CONTROLS = "\x1b]0;title\x07\x9b2J\r\u202e\x7f";

/** A node with `--history`, and a user's shell. */
class Scene {
  readonly node: TestNode;
  readonly folder: TemporaryFolder;

  constructor(node: TestNode, folder: TemporaryFolder) {
    this.node = node;
    this.folder = folder;
  }

  /** Starts a command in the folder, which is also TMPDIR. */
  spawn(command: string, { atTerminal = false } = {}): Deno.ChildProcess {
    const line = command.replace(/^dust/, `exec ${dustCommand().map(shellWord).join(" ")}`);
    return new Deno.Command(atTerminal ? "script" : "sh", {
      args: atTerminal ? ["-qec", line, "/dev/null"] : ["-c", line],
      cwd: this.folder.path,
      env: { DUST_HOST: this.node.url, DUST_USER: "", TMPDIR: this.folder.path, TZ: "Asia/Tokyo" },
      ...{ stdin: atTerminal ? "piped" : "null", stdout: "piped", stderr: "piped" },
    }).spawn();
  }

  async run(command: string, expectedCode = 0): Promise<Outcome> {
    const { code, ...output } = await this.spawn(command).output();
    const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
    strictEqual(code, expectedCode, `${command}: ${text(output.stderr)}`);
    return { code, stdout: text(output.stdout), stderr: text(output.stderr) };
  }

  /** Asserts one line that names the cause, and that no file and no row has changed. */
  async fails(command: string, cause: RegExp): Promise<string> {
    const before = [this.files(), await values(this, ORDERS)];
    const { stderr } = await this.run(command, 1);
    match(stderr, cause);
    match(stderr, /^dust \w+: .*\n$/);
    deepStrictEqual([this.files(), await values(this, ORDERS)], before, command);
    return stderr;
  }

  /** The orders in the file that `dust restore --from` saves with these arguments. */
  async saved(source: string): Promise<string> {
    await this.run(`dust restore --from ${source} --output saved.sqlite`);
    return this.takeOrders("saved.sqlite");
  }

  takeOrders(name: string): string {
    const path = this.folder.file(name);
    using _removal = { [Symbol.dispose]: (): void => Deno.removeSync(path) };
    using file = Connection.open(testLibrary(), { path, mode: "readonly" });
    return JSON.stringify(file.query(ORDERS));
  }

  files(path = ""): string[] {
    return [...Deno.readDirSync(this.folder.file(path))].map(({ name }) => name).sort();
  }

  /** Writes, and waits until the history has the write. @returns the orders after it. */
  async write(...statements: readonly unknown[]): Promise<string> {
    await mustExecute(this, statements);
    await this.stored();
    return await values(this, ORDERS);
  }

  async stored(baseCount = 1): Promise<void> {
    await eventually(async () => {
      const { history, store } = await (await fetch(`${this.node.url}/status`)).json();
      return history.stored_index >= store.db_applied_index && history.oldest_time !== "" &&
        this.files("history").filter((name) => name.includes("_base_")).length >= baseCount;
    }, "the history");
  }

  /** Copies the history to `copy`, and changes the last file whose name contains `part`. */
  damage(part: string, change: (bytes: Buffer) => Uint8Array | undefined): void {
    const copy = this.folder.file("copy");
    if (this.files().includes("copy")) Deno.removeSync(copy, { recursive: true });
    cpSync(this.folder.file("history"), copy, { recursive: true });
    const path = `${copy}/${this.files("copy").findLast((name) => name.includes(part))}`;
    const bytes = change(Buffer.from(Deno.readFileSync(path)));
    if (bytes === undefined) Deno.removeSync(path);
    else Deno.writeFileSync(path, bytes);
  }
}

/** Unpacks a file, replaces text in it, and packs it again with a valid checksum. */
function repacked(...changes: [RegExp, string][]): (bytes: Buffer) => Uint8Array {
  return (bytes) => {
    let text = gunzipSync(bytes).toString("latin1");
    for (const [from, to] of changes) {
      match(text, from);
      text = text.replace(from, to);
    }
    return gzipSync(Buffer.from(text, "latin1"));
  };
}

function lastIndexIn(table: string): string {
  return table.trim().split("\n").at(-1)?.trim().split(" ")[0] ?? "";
}

/** Runs each target that an error names. @returns the orders of each. */
async function followAdvice(scene: Scene, source: string, error: string): Promise<string[]> {
  const orders = [];
  for (const [target] of error.matchAll(/--(at|before) \S+/g)) {
    orders.push(await scene.saved(`${source} ${target}`));
  }
  return orders;
}

Deno.test("dust history and dust restore --from undo a mistake", async (t) => {
  using folder = new TemporaryFolder();
  await using node = await startNode({ flags: ["--history", folder.file("history")] });
  const scene = new Scene(node, folder);
  const first = await scene.write(
    "CREATE TABLE orders(id INTEGER PRIMARY KEY, item, at DEFAULT (datetime('now', 'subsec')))",
    "CREATE TABLE other(a, b, c, d, e, f, g)",
    "INSERT INTO orders(item) VALUES (random() % 1000000)",
  );
  const good = await scene.write("INSERT INTO orders(item) VALUES ('apple')");
  const goodTime = new Date().toISOString();
  const body = String.raw`[["INSERT INTO other VALUES (?,?,?,?,?,?,?)", null, -7,
    9223372036854775807, 2.0, "it's Ünique", [0, 255], true],
    ["INSERT INTO other(a) VALUES (:name)", {"name": 1.5}]]`;
  await sleep(2);
  const request = { method: "POST", headers: { "content-type": "application/json" }, body };
  doesNotMatch(await (await fetch(`${node.url}/db/execute`, request)).text(), /error/);
  await scene.write([`INSERT INTO other(a, b) VALUES ('${CONTROLS}',\n?)`, CONTROLS]);
  await scene.write("DELETE FROM orders");
  const latest = await scene.write("INSERT INTO orders(item) VALUES ('later')");
  const found = (await scene.run("dust history history --grep DELETE")).stdout;
  const index = lastIndexIn(found);

  await t.step("lists ranges, writes and parameters, without terminal controls", async () => {
    match(found, /^ {2}INDEX {2}TIME {18}SQL\n +\d+ {2}\S{19}Z {2}DELETE FROM orders\n$/);
    const { stdout } = await scene.run("dust history history");
    match(stdout, /^Cluster \w{32} can be restored:\n {2}--at 20\S+ to \S+, --before \d+ to \d+\n/);
    ok(stdout.includes("-- NULL, -7, 9223372036854775807, 2.0, 'it''s Ünique', x'00ff', 1\n"));
    ok(stdout.includes("(:name)  -- name=1.5\n"));
    const json = (await scene.run(`dust history --json history --since ${goodTime}`)).stdout;
    for (const text of [stdout, json]) doesNotMatch(text.replaceAll("\n", ""), /[\p{Cc}\p{Cf}]/u);
    ok(json.includes(`[null,-7,9223372036854775807,2.0,"it's Ünique",{"base64":"AP8="},1]`));
    const { ranges, writes } = JSON.parse(json);
    deepStrictEqual([ranges.length, writes.length, writes[2].index], [1, 4, Number(index)]);
    deepStrictEqual(writes[0].statements[1].named_parameters, { name: 1.5 });
    deepStrictEqual(writes[1].statements[0].parameters, [CONTROLS]);
    const early = await scene.run(`dust history history --since 1d --until ${goodTime}`);
    match(early.stdout, /CREATE TABLE orders.*'apple'\)\n$/s);
    match((await scene.run("dust history history --grep üNIQUE")).stdout, /^.*\n.*Ünique.*\n$/);
    await scene.fails("dust history history --since 1m --until 1h", /--since is later/);
    await scene.fails("dust history nowhere", /there is no history in .*nowhere/);
    await scene.fails("dust history no.json", /^dust history: Cannot read no.json of the history/);
  });

  await t.step("saves the state before an index, at a time, at an age, or the latest", async () => {
    const { stderr } = await scene.run(
      `dust restore --from history --before ${index} --output orders.sqlite`,
    );
    match(stderr, /match the cluster's hashes.*leaves out is \d+: DELETE FROM orders\nSaved/s);
    await scene.fails("dust restore --from history --output orders.sqlite", /orders.sqlite exists/);
    strictEqual(scene.takeOrders("orders.sqlite"), good);
    const local = await scene.run(
      `dust restore --from history --at ${goodTime.slice(0, -1)} --output local`,
    );
    ok(local.stderr.includes(`has no time zone, so UTC is assumed: ${goodTime}\n`));
    strictEqual(scene.takeOrders("local"), good);
    strictEqual(await scene.saved("history --at 1ms"), latest);
    strictEqual(await scene.saved("history"), latest);
    deepStrictEqual(scene.files(), ["history"]);
  });

  await t.step("refuses bad arguments and moments outside the window", async () => {
    const restore = "dust restore --from history --yes";
    await scene.fails("dust restore --from history", /confirm with --yes/);
    await scene.fails(`${restore} --at 1m --before 5`, /cannot be combined/);
    await scene.fails(`${restore} --output no/file`, /no\/file/);
    match((await scene.run(`${restore} --at 2026-02-30`, 2)).stderr, /an age such as 10m/);
    match((await scene.run(`${restore} --output ''`, 2)).stderr, /the name of a file/);
    const early = await scene.fails(`${restore} --at 1d`, /before the start of the history/);
    await scene.run(`dust restore --from history ${/--at \S+/.exec(early)} --output start`);
    Deno.removeSync(folder.file("start"));
    const late = await scene.fails(`${restore} --before 999`, /after the end of the history/);
    deepStrictEqual(await followAdvice(scene, "history", late), [latest]);
  });

  await t.step("names a missing, truncated or altered file", async () => {
    const [load, save] = ["dust restore --from copy --yes", "dust restore --from copy --output x"];
    const names = scene.files("history").filter((name) => name.includes("_log_"));
    const holding = (text: string): string =>
      names.find((name) =>
        gunzipSync(Deno.readFileSync(folder.file(`history/${name}`))).includes(text)
      ) ??
        text;
    const apple = holding("apple");
    scene.damage(apple, () => undefined);
    const gap = await scene.fails(load, /segments with entries \d+ to \d+ are missing/);
    deepStrictEqual(await followAdvice(scene, "copy", gap), [first]);
    scene.damage(apple, (bytes) => bytes.subarray(0, -3));
    await scene.fails(save, new RegExp(`cannot read ${apple}`));
    scene.damage(apple, repacked([/apple/, "melon"]));
    await scene.fails(load, /a segment was altered/);
    const listing = await scene.run("dust history copy", 1);
    ok(listing.stderr.includes(`${apple} was altered`));
    deepStrictEqual([/melon/.test(listing.stdout), /DELETE/.test(listing.stdout)], [false, true]);
    scene.damage(holding("later"), repacked([/later/, "other"], [/"checks":.*?]/, '"checks":[]']));
    await scene.fails(save, /a segment was altered/);
    scene.damage(
      apple,
      repacked([/"aborts":\[]/, `"aborts":[{"index":${apple.split("_")[4]},"reason":"x"}]`]),
    );
    await scene.fails(save, /gives other results than the cluster had/);
    scene.damage("_base_", (bytes) => bytes.fill(7, 100, 110));
    await scene.fails(load, /cannot read dust1_\w+_base_/);
    scene.damage("_base_", (bytes) => gzipSync(gunzipSync(bytes).fill(7, 4096)));
    await scene.fails(save, /dust1_\w+_base_/);
    Deno.removeSync(folder.file("copy"), { recursive: true });
  });

  await t.step("leaves nothing behind after Ctrl-C", async () => {
    for (
      const [flag, message] of [
        ["--output x", /no file was saved/],
        ["--yes", /all or none/],
      ] as const
    ) {
      using watcher = Deno.watchFs(folder.path);
      const child = scene.spawn(`dust restore --from history --before ${index} ${flag}`);
      // The writer thread has opened the base.
      for await (const { paths } of watcher) if (paths.some((path) => /-wal$/.test(path))) break;
      child.kill("SIGINT");
      const { code, stderr } = await child.output();
      match(new TextDecoder().decode(stderr), message);
      deepStrictEqual(
        [code, scene.files(), await values(scene, ORDERS)],
        [130, ["history"], latest],
      );
    }
  });

  await t.step("replaces the database, which can be undone", async () => {
    const { stderr } = await scene.run(`dust restore --from history --at ${goodTime} --yes`);
    strictEqual(await values(scene, ORDERS), good);
    await scene.stored(2);
    const loads = await scene.run(/dust history .*/.exec(stderr)?.[0] ?? stderr);
    await scene.run(`dust restore --from history --before ${lastIndexIn(loads.stdout)} --yes`);
    strictEqual(await values(scene, ORDERS), latest);
    await scene.stored(3);
    scene.damage("_base_", () => undefined);
    const gap = await scene.fails(
      `dust restore --from copy --at ${new Date().toISOString()} --yes`,
      /in a gap of the history \(entry \d+ loaded a database file\)/,
    );
    deepStrictEqual(await followAdvice(scene, "copy", gap), [good]);
  });

  await t.step({
    ...testUnless(findMissingProgram("script --version"), "asks at a terminal"),
    fn: async () => {
      const before = scene.files();
      const cases = [["\r", 1, latest], ["\x03", 130, latest], ["y\r", 0, good]] as const;
      for (const [keys, code, orders] of cases) {
        const child = scene.spawn(`dust restore --from history --at ${goodTime}`, {
          atTerminal: true,
        });
        const keyboard = child.stdin.getWriter();
        let screen = "";
        for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) {
          screen += text;
          if (screen.endsWith("with this state? [y/N] ")) await keyboard.write(Buffer.from(keys));
        }
        await Promise.all([keyboard.close(), child.stderr.cancel()]);
        const outcome = [(await child.status).code, await values(scene, ORDERS), scene.files()];
        deepStrictEqual(outcome, [code, orders, before], screen);
      }
    },
  });
});

Deno.test("an encrypted history needs its key, and a restore the cluster's extensions", async () => {
  using folder = new TemporaryFolder();
  const key = await generateX25519Identity();
  const settings = {
    ...{ version: 1, type: "file", recipients: [await identityToRecipient(key)] },
    sub: { dir: folder.file("history") },
  };
  const files = { "h.json": JSON.stringify(settings), key, wrong: await generateX25519Identity() };
  for (const [name, text] of Object.entries(files)) Deno.writeTextFileSync(folder.file(name), text);
  const extension = compileExtension(folder.path, "!");
  await using node = await startNode({
    flags: ["--history", folder.file("h.json"), "--extensions-path", extension],
  });
  const scene = new Scene(node, folder);
  const orders = await scene.write("CREATE TABLE orders AS SELECT shout('apple')");
  const restore = "dust restore --from h.json --yes";
  await scene.fails(restore, /encrypted.*--identity KEY_FILE/);
  await scene.fails(`${restore} --identity wrong`, /_base_.*key/);
  await scene.fails("dust history history --identity wrong", /_log_.*key/);
  await scene.fails(`${restore} --identity key`, /shout.*-extensions-path/);
  match((await scene.run("dust history h.json --identity key")).stdout, /shout\('apple'\)/);
  strictEqual(await scene.saved("h.json --identity key --extensions-path shout.so"), orders);
  await scene.write("CREATE INDEX i ON orders(shout('a'))");
  const index = await writeIndex(scene, "DELETE FROM orders");
  await scene.run(
    `dust undo ${index} --from h.json --identity key --extensions-path shout.so --yes`,
  );
  strictEqual(await values(scene, ORDERS), orders);
});
