/**
 * The executable as a user gets it: one file in an empty folder, with an empty HOME and PATH.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { testUnless } from "../../../../src/base/testing/skip.ts";
import { TemporaryFolder } from "../../../../src/sqlite/testing/fixtures.ts";
import { waitUntil } from "../../limits/process_figures.ts";
import { parseExamples } from "../../../lint/readme_examples.ts";
import { testExecutable } from "../../../support/executable.ts";
import { freePort, isReady } from "../../../support/process.ts";

const EXECUTABLE = await testExecutable();
const BYTES = Buffer.from(Deno.readFileSync(EXECUTABLE).buffer);
const IS_LAUNCHER = BYTES.includes("LAUNCHER_FILES=");
const NO_NETWORK = ["--map-root-user", "--net"];
const UTF8 = new TextDecoder();

interface Installed extends Disposable {
  readonly folder: TemporaryFolder;
  command(args: string[], more?: Deno.CommandOptions): Deno.Command;
}

interface Running extends AsyncDisposable {
  readonly url: string;
  readonly pid: number;
  stop(signal: Deno.Signal): Promise<Deno.CommandOutput>;
}

/** A folder with a copy of the executable, and an empty home. */
function install(): Installed {
  const folder = new TemporaryFolder();
  for (const name of ["home", "ram"]) Deno.mkdirSync(folder.file(name), { mode: 0o700 });
  Deno.copyFileSync(EXECUTABLE, folder.file("dust"));
  const options = {
    cwd: folder.path,
    clearEnv: true,
    env: { HOME: folder.file("home"), PATH: "" },
  };
  return {
    folder,
    command: (args: string[], more: Deno.CommandOptions = {}) =>
      new Deno.Command(folder.file("dust"), { ...options, args, ...more }),
    [Symbol.dispose]: () => folder[Symbol.dispose](),
  };
}

async function startNode(place: Installed): Promise<Running> {
  const http = `127.0.0.1:${freePort()}`;
  const args = ["-http-addr", http, "-raft-addr", `127.0.0.1:${freePort()}`, "--ram-dir", "ram"];
  const child = place.command([...args, "data"], { stdout: "null", stderr: "piped" }).spawn();
  const ended = child.output();
  let isRunning = true;
  const stop = async (signal: Deno.Signal) => {
    if (isRunning) child.kill(signal);
    return await ended;
  };
  const exit = child.status.then(() => isRunning = false);
  const url = `http://${http}`;
  await waitUntil(async () => !isRunning || await isReady(url), "the node");
  if (!isRunning) throw new Error(UTF8.decode((await ended).stderr));
  const dispose = async () => void await Promise.all([stop("SIGKILL"), exit]);
  return { url, pid: child.pid, stop, [Symbol.asyncDispose]: dispose };
}

function canCutNetwork(): boolean {
  try {
    const args = [...NO_NETWORK, "sh", "-c", "ip link set lo up && curl --version"];
    return new Deno.Command("unshare", { args }).outputSync().success;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return false;
    throw error;
  }
}

const hasNamespaces = canCutNetwork();

Deno.test({
  ...testUnless(
    hasNamespaces ? undefined : "needs unshare, ip and curl",
    "Without a network, the executable answers the README's requests on the default port",
  ),
  fn: async () => {
    using place = install();
    const examples = parseExamples(
      Deno.readTextFileSync(new URL("../../../../README.md", import.meta.url)),
    ).filter(({ hasHistory }) => !hasHistory);
    ok(examples.length >= 2);
    const script = `ip link set lo up
      env -i HOME="$PWD/home" PATH= ./dust --ram-dir ram data >&2 &
      for try in $(seq 600); do curl -sf localhost:4001/readyz >&2 && break; sleep 0.1; done
      ${examples.map(({ command }) => `${command}; echo`).join("\n")}
      kill $!; wait $!`;
    const args = [...NO_NETWORK, "sh", "-c", script];
    const { code, stdout, stderr } = await new Deno.Command("unshare", {
      args,
      cwd: place.folder.path,
    }).output();
    strictEqual(code, 0, UTF8.decode(stderr));
    deepStrictEqual(
      UTF8.decode(stdout).split("\n").filter((line) => line !== ""),
      examples.map(({ expected }) => expected),
    );
  },
});

Deno.test("The executable's process is the node: its id, its signals and its exit status", async () => {
  using place = install();
  await using node = await startNode(place);
  const { os, store } = await (await fetch(`${node.url}/status`)).json();
  deepStrictEqual(
    [os.pid, os.executable],
    [node.pid, Deno.realPathSync(place.folder.file("dust"))],
  );
  match(JSON.stringify(store.sqlite3), /"version":"3\./);
  match(await (await fetch(`${node.url}/console/`)).text(), /<title>/);
  const second = await place.command(["-http-addr", `127.0.0.1:${freePort()}`, "data"]).output();
  ok(second.code > 0, "A second node started on the same data directory");
  const stopped = await node.stop("SIGTERM");
  strictEqual(stopped.code, 0);
  ok(!/WARN|ERROR/.test(UTF8.decode(stopped.stderr)), UTF8.decode(stopped.stderr));
  deepStrictEqual([...Deno.readDirSync(place.folder.file("home"))], []);
  await using again = await startNode(place);
  strictEqual((await again.stop("SIGKILL")).signal, "SIGKILL");
});

Deno.test("A running node still starts its threads after an upgrade has replaced the file", async () => {
  using place = install();
  await using node = await startNode(place);
  Deno.removeSync(place.folder.file("dust"));
  const backup = await fetch(`${node.url}/db/backup`);
  match(await backup.text(), /^SQLite format 3/);
  const status = await fetch(`${node.url}/status`);
  strictEqual((await status.json()).os.pid, node.pid);
});

Deno.test("At a terminal, the executable prints nothing about Deno's caches", async () => {
  const args = ["-qec", `'${EXECUTABLE}' --version`, "/dev/null"];
  const output = UTF8.decode((await new Deno.Command("script", { args }).output()).stdout);
  ok(/^dust [^\n]*\n$/.test(output), output);
});

Deno.test("The executable contains no test library and no source of SQLite", () => {
  ok(BYTES.includes("sqlite_dust_state"));
  const found = [
    "Property failed after",
    "sqlite3VdbeExec(\n",
    "@libsql/hrana-client/lib",
    "DataApiClient",
  ]
    .filter((text) => BYTES.includes(text));
  deepStrictEqual(found, []);
});

const NO_LAUNCHER = "needs the launcher";

Deno.test("The CI job for deno compile allows the skip that its executable causes", () => {
  const workflow = Deno.readTextFileSync(".github/workflows/ci.yml");
  match(NO_LAUNCHER, new RegExp(/TEST_EXPECTED_SKIPS: (.*)/.exec(workflow)?.[1] ?? "^$"));
});

Deno.test({
  ...testUnless(IS_LAUNCHER ? undefined : NO_LAUNCHER, "An incomplete download says so"),
  fn: async () => {
    using place = install();
    Deno.truncateSync(place.folder.file("dust"), BYTES.length - 1);
    const { code, stderr } = await place.command(["version"]).output();
    deepStrictEqual(
      [code, UTF8.decode(stderr)],
      [1, "Cannot start Dust: the executable is incomplete; download or copy it again\n"],
    );
  },
});

// The load fails if the bundler has dropped a `using`, and a statement is still open.
Deno.test("The executable releases SQLite's statements, and so can run a load on a copy", async () => {
  using place = install();
  await using node = await startNode(place);
  const body = "CREATE TABLE t(a);\nPRAGMA writable_schema=ON;\nINSERT INTO t VALUES(7);\n";
  const response = await fetch(`${node.url}/db/load`, { method: "POST", body });
  strictEqual(await response.text(), '{"results":[{"last_insert_id":1,"rows_affected":1}]}');
});
