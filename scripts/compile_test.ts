import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { basename, join } from "node:path";
import { isBaseMissing } from "./compile.ts";
import { findParts, PROJECT, runtimeOptions } from "./executable/parts.ts";
import { smokeRun } from "./executable/smoke_run.ts";

Deno.test("findParts() has exactly the Workers that the program starts, under unique names", () => {
  const { workers } = findParts(PROJECT);
  const sources = [...sourceFiles("src")].filter((path) => !/_test\.ts$|\/testing\//.test(path))
    .map((path) => ({ path, text: Deno.readTextFileSync(`${PROJECT}/${path}`) }));
  const started = sources.flatMap(({ path, text }) =>
    [...text.matchAll(/new URL\("([^"]+_worker\.ts)"/g)].map(([, name]) =>
      join(path, "..", name ?? "")
    )
  );
  deepStrictEqual(workers, [...new Set(started)].sort());
  strictEqual(new Set(workers.map((path) => basename(path))).size, workers.length);
  // Any other Worker would not find its bundle in the executable, and would leak descriptors.
  deepStrictEqual(
    sources.filter(({ text }) => text.includes("new Worker(")).map(({ path }) => path),
    ["src/base/os/deno_thread_life.ts"],
  );
});

Deno.test("runtimeOptions() returns the memory-saving options of deno task start", () => {
  const [v8, ...others] = runtimeOptions(PROJECT);
  match(v8 ?? "", /^--v8-flags=\S*--max-semi-space-size=\d+/);
  deepStrictEqual(others, []);
});

Deno.test("isBaseMissing() tells a failed download of the base runtime from other errors", () => {
  const download = "Caused by:\n    0: Setting up base binary.\n    1: error sending request for " +
    "url (https://host/release/v2.9.11/denort-x86_64-unknown-linux-gnu.zip): client error\n";
  strictEqual(isBaseMissing(download), Deno.env.get("DENORT_BIN") === undefined);
  ok(!isBaseMissing("Compile main.ts\nerror: Module not found\n"));
});

Deno.test("deno task compile names the cause of a failure in one sentence", async () => {
  const failure = async (args: readonly string[], env: Record<string, string>) => {
    const { code, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "--no-prompt", `${PROJECT}/scripts/compile.ts`, ...args],
      env: { ...env, NO_COLOR: "1" },
    }).output();
    return [code, new TextDecoder().decode(stderr)];
  };
  deepStrictEqual(await failure([], { DENORT_BIN: "/does/not/exist" }), [
    1,
    "Cannot build the executable: DENORT_BIN names /does/not/exist, which is not a file\n",
  ]);
  deepStrictEqual(await failure(["--output", "/does/not/exist"], {}), [
    1,
    "Cannot build the executable: cannot write to /does/not: No such file or directory\n",
  ]);
});

Deno.test("smokeRun() refuses a file that does not start, exits, or cannot serve", async () => {
  const folder = await Deno.makeTempDir({ prefix: "dust-test-" });
  const run = async (script: string, mode = 0o755): Promise<void> => {
    await Deno.writeTextFile(`${folder}/dust`, `#!/bin/sh\n${script}\n`, { mode });
    await smokeRun(`${folder}/dust`);
  };
  try {
    await rejects(run("", 0o644), /^BuildError: what was built does not work: .*Permission denied/);
    await rejects(run("echo No library >&2; exit 3"), /status 3: No library$/);
    await rejects(run("exit 0"), /status 0: no output$/);
    const node = `'${Deno.execPath()}' run -A --quiet '${PROJECT}/main.ts'`;
    await rejects(
      run(`[ $1 = serve ] && export DUST_SQLITE_LIB=missing; exec ${node} "$@"`),
      /a node exited with status 2.*Cannot open missing/s,
    );
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

function* sourceFiles(folder: string): Generator<string> {
  for (const entry of Deno.readDirSync(`${PROJECT}/${folder}`)) {
    const path = `${folder}/${entry.name}`;
    if (entry.isDirectory) yield* sourceFiles(path);
    else if (path.endsWith(".ts")) yield path;
  }
}
