import { match, ok, strictEqual } from "node:assert/strict";
import { cpSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { BUILD, libraryFileName } from "../src/sqlite/build/pinned_build.ts";

const PROJECT = fileURLToPath(new URL("../", import.meta.url));

interface Run {
  readonly code: number;
  readonly stderr: string;
}

async function runBuild(project: string, env: Record<string, string>): Promise<Run> {
  const { code, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", "--no-prompt", "--no-lock", `${project}/scripts/sqlite.ts`],
    env,
    stdout: "null",
    stderr: "piped",
  }).output();
  return { code, stderr: new TextDecoder().decode(stderr) };
}

/** Copies only the files that the build needs, without lib/. */
function copyProject(target: string): void {
  for (const path of ["deno.json", "scripts/sqlite.ts", "src/base", "src/sqlite/build"]) {
    cpSync(PROJECT + path, `${target}/${path}`, { recursive: true });
  }
}

Deno.test("scripts/sqlite.ts without a C compiler says in one sentence what to install", async () => {
  const target = Deno.makeTempDirSync();
  try {
    copyProject(target);
    const { code, stderr } = await runBuild(target, { CC: "/nonexistent/cc", NO_COLOR: "1" });
    strictEqual(code, 1);
    match(stderr.trim(), /^Cannot build SQLite: no C compiler .*; install one [^\n]*gcc[^\n]*$/);
    ok(![...Deno.readDirSync(`${target}/lib`)].some(({ name }) => name.includes("libsqlite3")));
  } finally {
    Deno.removeSync(target, { recursive: true });
  }
});

Deno.test("scripts/sqlite.ts leaves no partial library when the compiler fails", async () => {
  const target = Deno.makeTempDirSync();
  try {
    copyProject(target);
    const compiler = `${target}/cc`;
    Deno.writeTextFileSync(
      compiler,
      '#!/bin/sh\n[ "$1" = --version ] || { echo broken >&2; exit 3; }\n',
    );
    Deno.chmodSync(compiler, 0o755);
    Deno.mkdirSync(`${target}/lib/.build-killed`, { recursive: true });
    const { code, stderr } = await runBuild(target, { CC: compiler, NO_COLOR: "1" });
    strictEqual(code, 1);
    match(stderr, /Cannot build SQLite: the compiler exited with status 3: broken/);
    const left = [...Deno.readDirSync(`${target}/lib`)].map(({ name }) => name);
    strictEqual(left.join(), ".lock", "the leftovers of a killed build are removed too");
  } finally {
    Deno.removeSync(target, { recursive: true });
  }
});

Deno.test("scripts/sqlite.ts demands a new build id for a changed patch, even if lib/ is built", async () => {
  const target = Deno.makeTempDirSync();
  try {
    copyProject(target);
    Deno.mkdirSync(`${target}/lib`);
    Deno.writeTextFileSync(`${target}/lib/${libraryFileName()}`, "");
    const record = { recipe: BUILD.id, target: Deno.build.target, sizeBytes: 0 };
    Deno.writeTextFileSync(`${target}/lib/libsqlite3.json`, JSON.stringify(record));
    const env = { CC: "/nonexistent/cc", NO_COLOR: "1" };
    const unchanged = await runBuild(target, env);
    strictEqual(unchanged.code, 0, unchanged.stderr);
    const patch = `${target}/src/sqlite/build/patches/02-fatal-statements.patch`;
    const text = Deno.readTextFileSync(patch);
    Deno.writeTextFileSync(patch, text.replace("nCrisisMerge = 64", "nCrisisMerge = 63"));
    const { code, stderr } = await runBuild(target, env);
    strictEqual(code, 1);
    match(stderr, /declare a new build .*pinned_build\.ts: id "([0-9a-f]{16})", sha256 "\1/);
  } finally {
    Deno.removeSync(target, { recursive: true });
  }
});
