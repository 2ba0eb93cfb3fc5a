/**
 * Shows that each tidy rule can fail. Each test puts a violating sample into a project of one or a
 * few files, next to a similar sample that is allowed. Samples that would make this file itself
 * break a rule are assembled from pieces.
 */
import { deepStrictEqual, ok } from "node:assert/strict";
import { checkAssertions } from "./tidy_assertions.ts";
import {
  checkBitOperators,
  checkCallbacks,
  checkCatches,
  checkClock,
  checkConsole,
  checkDatabaseFiles,
  checkLeftovers,
  checkMachine,
  checkPurity,
  checkTestHabits,
  checkTypes,
} from "./tidy_bans.ts";
import {
  checkCircles,
  checkExports,
  checkFolders,
  checkPackages,
  checkRaftCore,
  checkThreads,
} from "./tidy_imports.ts";
import { checkLayers } from "./tidy_layers.ts";
import { checkPromises } from "./tidy_promises.ts";
import { checkFileNames, checkHeaders } from "./tidy_shape.ts";
import { parseSource, type Rule } from "./tidy_source.ts";

/** What `rule` finds in `files` (path to text), as `path:line message`. */
function findings(rule: Rule, files: Readonly<Record<string, string>>): string[] {
  const sources = Object.entries(files).map(([path, text]) => parseSource({ path, text }));
  return rule(sources).map(({ path, line, message }) => `${path}:${line} ${message}`).sort();
}

/** The messages for one file. */
function judge(rule: Rule, path: string, text: string): string[] {
  return findings(rule, { [path]: text }).map((line) => line.slice(path.length + 1));
}

Deno.test("checkFolders() finds imports that go up, sideways or out of the layering", () => {
  deepStrictEqual(judge(checkFolders, "src/base/a.ts", 'import { b } from "../raft/b.ts";'), [
    "1 src/base may not import src/raft",
  ]);
  deepStrictEqual(
    judge(checkFolders, "src/api/http/a.ts", 'const b = await import("../../log/b.ts");'),
    [
      "1 src/api/http may not import src/log",
    ],
  );
  deepStrictEqual(judge(checkFolders, "src/api/http/a.ts", 'import "../../../main.ts";'), [
    "1 src/api/http may not import main.ts",
  ]);
  deepStrictEqual(judge(checkFolders, "src/base/a.ts", 'import { b } from "./os/b.ts";'), [
    "1 src/base may not import src/base/os",
  ]);
  deepStrictEqual(judge(checkFolders, "src/new/a.ts", 'import { b } from "../base/b.ts";'), [
    "1 Folder src/new is not in the table of tests/lint/tidy_imports.ts",
  ]);
  deepStrictEqual(judge(checkFolders, "src/node/a.ts", 'import { b } from "../raft/b.ts";'), []);
  deepStrictEqual(judge(checkFolders, "src/node/a.ts", 'import { b } from "./b.ts";'), []);
});

Deno.test("checkFolders() lets adapters import only types from the node", () => {
  const path = "src/log/a.ts";
  const message = '1 src/log may import src/node only with "import type"';
  deepStrictEqual(judge(checkFolders, path, 'import { P } from "../node/ports.ts";'), [message]);
  deepStrictEqual(judge(checkFolders, path, 'import { type P, q } from "../node/p.ts";'), [
    message,
  ]);
  deepStrictEqual(judge(checkFolders, path, 'import type { P } from "../node/p.ts";'), []);
  deepStrictEqual(judge(checkFolders, path, 'import { type P } from "../node/p.ts";'), []);
  deepStrictEqual(
    judge(checkFolders, "src/log/a_test.ts", 'import { P } from "../node/p.ts";'),
    [],
  );
});

Deno.test("checkCircles() finds a cycle of any length also through a type import", () => {
  const files = {
    "src/a/x.ts": 'import { y } from "./y.ts";',
    "src/a/y.ts": 'import { z } from "../b/z.ts";',
    "src/b/z.ts": 'import { x } from "../a/x.ts";',
  };
  deepStrictEqual(findings(checkCircles, files), [
    "src/a/x.ts:1 Import circle: src/a/x.ts -> src/a/y.ts -> src/b/z.ts -> src/a/x.ts",
  ]);
  const typed = { ...files, "src/b/z.ts": 'import type { x } from "../a/x.ts";' };
  deepStrictEqual(findings(checkCircles, typed), findings(checkCircles, files));
  deepStrictEqual(findings(checkCircles, { "src/a/x.ts": 'import { x } from "./x.ts";' }), [
    "src/a/x.ts:1 Import circle: src/a/x.ts -> src/a/x.ts",
  ]);
});

Deno.test("checkLayers() finds imports that go up, to another thread's code, or in a cycle", () => {
  const to = (path: string): string => `import { a } from "../${path}/a.ts";`;
  deepStrictEqual(judge(checkLayers, "src/node/member/a.ts", to("loop")), []);
  deepStrictEqual(judge(checkLayers, "src/node/loop/a.ts", to("member")), [
    "1 src/node/loop may not import src/node/member",
  ]);
  deepStrictEqual(judge(checkLayers, "src/server/new/a.ts", "1;"), [
    "1 new is no layer of src/server",
  ]);
  deepStrictEqual(judge(checkLayers, "src/api/http/request/a.ts", to("endpoints")), [
    "1 src/api/http/request may not import src/api/http/endpoints",
  ]);
  const main = "src/state_machine/main/a.ts";
  deepStrictEqual(judge(checkLayers, main, to("jobs").replace("import", "import type")), []);
  deepStrictEqual(judge(checkLayers, main, to("jobs")), [
    '1 src/state_machine/main may import src/state_machine/jobs only with "import type"',
  ]);
  const files = { "src/node/loop/x/b.ts": to("y"), "src/node/loop/y/b.ts": to("z") };
  deepStrictEqual(findings(checkLayers, files), []);
  deepStrictEqual(findings(checkLayers, { ...files, "src/node/loop/z/b.ts": to("x") }), [
    "src/node/loop/z/b.ts:1 src/node/loop/z and src/node/loop/x import each other",
  ]);
});

Deno.test("checkRaftCore() finds every way to the Raft core that bypasses the event loop", () => {
  for (
    const target of [
      "raft/raft",
      "raft/state",
      "node/loop/event_loop",
      "node/loop/write/delayed_appends",
    ]
  ) {
    const text = `import type { A } from "../${target}.ts";`;
    const message = `1 src/${target}.ts may not be imported here`;
    deepStrictEqual(judge(checkRaftCore, "src/node/a.ts", text), [message]);
    deepStrictEqual(judge(checkRaftCore, "src/server/a.ts", text), [message]);
    deepStrictEqual(judge(checkRaftCore, "src/node/a_test.ts", text), []);
  }
  for (const text of ["loop.raft.tick();", "const { raft: core } = loop;", 'loop["raft"];']) {
    deepStrictEqual(judge(checkRaftCore, "src/node/member/node.ts", text), [
      "1 EventLoop.raft is for tests only",
    ]);
  }
  const own = 'import { Raft } from "../../raft/raft.ts";\nthis.#raft.tick();';
  deepStrictEqual(judge(checkRaftCore, "src/node/loop/event_loop.ts", own), []);
});

Deno.test("checkThreads() finds exactly what a thread loads transitively", () => {
  const files = {
    "src/state_machine/writer/writer_worker.ts":
      'import { a } from "./a.ts";\nimport type { c } from "./c.ts";',
    "src/state_machine/writer/a.ts":
      'import { b } from "node:fs";\nimport { d } from "node:buffer";',
    "src/state_machine/writer/c.ts": 'import { e } from "node:crypto";',
  };
  deepStrictEqual(findings(checkThreads, files), [
    "src/state_machine/writer/a.ts:1 node:fs is loaded by a thread that every node has",
  ]);
});

Deno.test("checkPackages() finds misplaced packages, runtime modules and a second SQLite", () => {
  deepStrictEqual(judge(checkPackages, "src/log/a.ts", 'import x from "fast-check";'), [
    "1 Package fast-check may not be imported here",
  ]);
  deepStrictEqual(
    judge(checkPackages, "src/transport/a.ts", 'import x from "npm:x@1";'),
    [],
  );
  deepStrictEqual(judge(checkPackages, "src/raft/a.ts", 'import { b } from "node:fs";'), [
    "1 src/raft may not import node:fs",
  ]);
  deepStrictEqual(judge(checkPackages, "src/raft/a_test.ts", 'import { b } from "node:fs";'), []);
  deepStrictEqual(judge(checkPackages, "tests/a_test.ts", 'import { D } from "node:sqlite";'), [
    "1 node:sqlite is a second copy of SQLite in the process (rule Q10)",
  ]);
});

Deno.test("checkExports() finds default exports and re-exports", () => {
  deepStrictEqual(judge(checkExports, "src/a.ts", "export default 1;"), ["1 Default export"]);
  deepStrictEqual(judge(checkExports, "src/a.ts", "export default class A {}"), [
    "1 Default export",
  ]);
  deepStrictEqual(judge(checkExports, "src/a.ts", 'export { b } from "./b.ts";'), ["1 Re-export"]);
  deepStrictEqual(judge(checkExports, "src/a.ts", 'export * from "./b.ts";'), ["1 Re-export"]);
  deepStrictEqual(judge(checkExports, "src/a.ts", "const a = 1; export { a };"), []);
});

Deno.test("checkHeaders() requires a comment at the top", () => {
  const header = "/** What it is. */\n";
  deepStrictEqual(judge(checkHeaders, "src/a.ts", `const a = 1;\n${header}`), [
    "1 File must open with a header comment",
  ]);
  deepStrictEqual(judge(checkHeaders, "src/a.ts", header), []);
  deepStrictEqual(judge(checkHeaders, "src/a.ts", `#!/usr/bin/env deno\n${header}`), []);
  deepStrictEqual(judge(checkHeaders, "src/a_test.ts", "const a = 1;\n"), []);
  deepStrictEqual(judge(checkHeaders, "tests/a_test.ts", "const a = 1;\n").length, 1);
});

Deno.test("checkFileNames() requires descriptive snake_case names", () => {
  for (const name of ["utils.ts", "index.ts", "fileName.ts", "file-name.ts", "Segment.ts"]) {
    deepStrictEqual(judge(checkFileNames, `src/${name}`, ""), [
      `1 File name ${name} must be snake_case and say what is inside`,
    ]);
  }
  deepStrictEqual(judge(checkFileNames, "src/segmented_log2.ts", ""), []);
});

Deno.test("checkPurity() finds impure code in raft/ and command/", () => {
  const path = "src/raft/a.ts";
  const samples: readonly (readonly [string, string])[] = [
    ["const a = Date.now();", "1 Date may not be used here"],
    ["const a = new Date(0);", "1 Date may not be used here"],
    ["const a = Math.random();", "1 Math.random may not be used here"],
    ["setTimeout(f, 1);", "1 setTimeout may not be used here"],
    ["const a = Promise.all([]);", "1 Promise may not be used here"],
    ["const a = Deno.pid;", "1 Deno may not be used here"],
    ["const f = async () => 1;", "1 async may not be used here"],
  ];
  for (const [text, message] of samples) deepStrictEqual(judge(checkPurity, path, text), [message]);
  deepStrictEqual(
    judge(checkPurity, path, "const a = { Date: x.performance, b: Math.max(1) };"),
    [],
  );
  deepStrictEqual(judge(checkPurity, "src/node/a.ts", "const a = Date.now();"), []);
  deepStrictEqual(judge(checkPurity, "src/raft/a_test.ts", "const a = Date.now();"), []);
});

Deno.test("checkMachine() finds misplaced uses of Deno and allows its types", () => {
  const text = "const a = Deno.readFileSync(b);";
  for (
    const path of ["src/node/a.ts", "src/base/os/clock.ts", "src/api/http/a.ts", "src/config/a.ts"]
  ) {
    deepStrictEqual(judge(checkMachine, path, text), ["1 Deno may not be used here"], path);
  }
  const allowed = [
    "src/base/os/deno_clock.ts",
    "src/sqlite/a.ts",
    "src/state_machine/writer/writer_worker.ts",
    "src/api/http/server/server.ts",
    "src/cli/a.ts",
    "scripts/a.ts",
    "main.ts",
    "tests/a.ts",
    "src/log/a_test.ts",
  ];
  for (const path of allowed) deepStrictEqual(judge(checkMachine, path, text), [], path);
  deepStrictEqual(judge(checkMachine, "src/node/a.ts", "let a: Deno.FsFile | undefined;"), []);
});

Deno.test("checkClock() finds time, randomness and timers that a simulator cannot replace", () => {
  const path = "src/node/a.ts";
  const samples: readonly (readonly [string, string])[] = [
    ["a = Date.now();", "1 Date.now may not be used here"],
    ["a = new Date();", "1 new Date() may not be used here"],
    ["a = Math.random();", "1 Math.random may not be used here"],
    ["a = performance.now();", "1 performance may not be used here"],
    ["setTimeout(f, 1);", "1 setTimeout may not be used here"],
    ["crypto.getRandomValues(a);", "1 crypto may not be used here"],
  ];
  for (const [text, message] of samples) {
    deepStrictEqual(judge(checkClock, path, text), [message]);
    deepStrictEqual(judge(checkClock, "src/base/os/deno_clock.ts", text), []);
  }
  deepStrictEqual(judge(checkClock, path, "a = new Date(ms); b = clock.setTimeout(f);"), []);
});

Deno.test("checkTypes() finds type system escape hatches", () => {
  const samples: readonly (readonly [string, string])[] = [
    ["let a: " + "any;", "1 Type any"],
    ["f(a as " + "any);", "1 Type any"],
    ["f(a!);", "1 Assertion x!"],
    ["enum E { A }", "1 enum: use a union"],
    ["namespace N {}", "1 namespace: use a file"],
    ["class A { private a = 1; }", "1 private: use #x"],
    ["// @ts-" + "ignore\na;", "1 Compiler off"],
  ];
  for (const [text, message] of samples) {
    deepStrictEqual(judge(checkTypes, "src/a.ts", text), [message], text);
  }
  deepStrictEqual(judge(checkTypes, "src/a.ts", "let a: unknown; if (!a) b = a !== c;"), []);
});

Deno.test("checkCatches() finds an empty catch, even if it contains a comment", () => {
  const path = "src/a.ts";
  deepStrictEqual(judge(checkCatches, path, "try { a; } catch {}"), ["1 Empty catch"]);
  deepStrictEqual(judge(checkCatches, path, "try { a; } catch (e) { /* why */ }"), [
    "1 Empty catch",
  ]);
  deepStrictEqual(judge(checkCatches, path, "try { a; } catch { return; }"), []);
});

Deno.test("checkConsole() finds console", () => {
  deepStrictEqual(judge(checkConsole, "src/cli/a.ts", "console.log(1);"), [
    "1 console may not be used",
  ]);
  deepStrictEqual(judge(checkConsole, "src/cli/a.ts", "a.console.log(1);"), []);
});

Deno.test("checkCallbacks() finds a callback that its thread would not close", () => {
  const text = "const callback = new Deno.UnsafeCallback(DEFINITION, run);";
  deepStrictEqual(judge(checkCallbacks, "src/sqlite/a.ts", text), [
    "1 Deno.UnsafeCallback: use newCallback",
  ]);
  deepStrictEqual(
    judge(checkCallbacks, "src/base/os/deno_workarounds/deno_callbacks.ts", text),
    [],
  );
});

Deno.test("checkBitOperators() finds bit operators on offsets and positions", () => {
  const path = "src/log/a.ts";
  const samples = ["offset | 0", "this.#endOffset >>> 0", "1 << position", "(fileOffset) & 7"];
  for (const sample of samples) {
    const [finding] = judge(checkBitOperators, path, `a = ${sample};`);
    ok(finding?.startsWith("1 Bit operator on "), sample);
  }
  deepStrictEqual(judge(checkBitOperators, path, "offset |= 1;").length, 1);
  deepStrictEqual(
    judge(checkBitOperators, path, "a = offset + 1; b = flags | 1; c = a || offset;"),
    [],
  );
});

Deno.test("checkDatabaseFiles() finds file calls on SQLite's files (S1)", () => {
  const path = "src/state_machine/a.ts";
  const samples = [
    'Deno.readFileSync(join(dir, "db.sqlite"));',
    "files.openSync(`${path}-wal`);",
    'Deno.copyFile(a, b + "-shm");',
  ];
  for (const sample of samples) {
    deepStrictEqual(judge(checkDatabaseFiles, path, sample), ["1 File call on a file of SQLite's"]);
  }
  deepStrictEqual(
    judge(checkDatabaseFiles, path, 'Connection.open("db.sqlite"); stat(`${p}-wal`);'),
    [],
  );
  deepStrictEqual(judge(checkDatabaseFiles, "src/log/a.ts", 'files.openSync("0001.log");'), []);
});

Deno.test("checkLeftovers() finds focused tests and to-dos without an issue", () => {
  const path = "src/a_test.ts";
  deepStrictEqual(judge(checkLeftovers, path, 'Deno.test.only("a", f);'), ["1 .only"]);
  deepStrictEqual(judge(checkLeftovers, path, "Deno.test({ only: true });"), ["1 only: true"]);
  deepStrictEqual(judge(checkLeftovers, path, "// TO" + "DO: later"), ["1 Task without issue"]);
  deepStrictEqual(judge(checkLeftovers, path, "// FIX" + "ME: now"), ["1 Unfinished work"]);
  deepStrictEqual(judge(checkLeftovers, path, "// TO" + "DO(#12): later\nonly(1);"), []);
});

Deno.test("checkAssertions() finds a test that cannot fail", () => {
  const path = "src/a_test.ts";
  const header = 'import { ok } from "node:assert/strict";\nfunction holds(a) { ok(a); }\n';
  deepStrictEqual(judge(checkAssertions, path, 'Deno.test("a", () => { f(); });'), [
    '1 Test asserts nothing: "a"',
  ]);
  deepStrictEqual(judge(checkAssertions, path, `${header}Deno.test("a", () => f());`), [
    '3 Test asserts nothing: "a"',
  ]);
  deepStrictEqual(judge(checkAssertions, path, `${header}Deno.test("a", () => ok(1));`), []);
  deepStrictEqual(judge(checkAssertions, path, `${header}Deno.test("a", () => holds(1));`), []);
  const wrapper = "function each(name, fn) { Deno.test(name, fn); }\n";
  deepStrictEqual(judge(checkAssertions, path, `${header}${wrapper}each("a", () => ok(1));`), []);
  deepStrictEqual(judge(checkAssertions, path, `${header}${wrapper}each("a", () => f());`), [
    '4 Test asserts nothing: "a"',
  ]);
});

Deno.test("checkTestHabits() finds an unseeded property, a silent skip and an ignored result", () => {
  const text = [
    'import { execute, mustExecute } from "../support/cluster.ts";',
    "fc.assert(property);",
    'Deno.test({ name: "a", ignore: true, fn });',
    'Deno.test.ignore("a", fn);',
    "await execute(member, sql);",
    'assertProperty(property); Deno.test({ ...testUnless(reason, "a"), fn });',
    "await mustExecute(member, sql); match(await execute(member, sql), /error/);",
  ].join("\n");
  deepStrictEqual(judge(checkTestHabits, "tests/a/a_test.ts", text), [
    "2 Seed from the clock: use assertProperty",
    "3 Skip without a reason: use testUnless",
    "4 Skip without a reason: use testUnless",
    "5 SQL errors are ignored: use mustExecute",
  ]);
});

Deno.test("checkPromises() finds a floating promise", () => {
  const text = [
    'import { f } from "./b.ts";',
    "export async function g(): Promise<void> {",
    "  f();",
    "  void f();",
    "  (f());",
    "  f().then(() => 1);",
    "  f().finally(() => 1);",
    "  maybe?.();",
    "  list.forEach(async (x) => void (await x));",
    "  await f(); const kept = f(); f().catch(() => 1); f().then(() => 1, () => 2); await kept;",
    "  let later = f(); later = f(); await Promise.all(list.map(async (x) => await x)); await later;",
    "  return f();",
    "}",
    "const list: number[] = [];",
    "const maybe: (() => Promise<void>) | undefined = undefined as (() => Promise<void>) | undefined;",
    'Deno.readTextFile("x");',
    'addEventListener("message", async () => await f());',
  ].join("\n");
  const other = "export async function f(): Promise<void> { await Promise.resolve(); }";
  const lines = findings(checkPromises, { "src/a.ts": text, "src/b.ts": other })
    .map((finding) => Number(finding.split(/[: ]/)[1]));
  deepStrictEqual(lines.sort((a, b) => a - b), [3, 4, 5, 6, 7, 8, 9, 16]);
});
