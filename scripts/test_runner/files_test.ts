import { deepStrictEqual, ok, throws } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { findTestFiles, splitTestFiles } from "./files.ts";
import { TEST_LISTS } from "./lists.ts";

const FILES = [
  "src/a_test.ts",
  "src/b_test.ts",
  "src/c_test.ts",
  "tests/log/d_test.ts",
  "tests/cli/log_repair_test.ts",
  "tests/new_test.ts",
  "tests/z_test.ts",
];

Deno.test("splitTestFiles() orders files as listed, and gives all unlisted files to the long suite", () => {
  const lists = {
    quick: ["src/c_test.ts", "tests/log", "src"],
    slow: ["tests/z_test.ts", "src/b_test.ts"],
  };
  deepStrictEqual(splitTestFiles(FILES, lists), {
    quick: ["src/c_test.ts", "tests/log/d_test.ts", "src/a_test.ts"],
    long: ["tests/z_test.ts", "src/b_test.ts", "tests/cli/log_repair_test.ts", "tests/new_test.ts"],
  });
});

Deno.test("splitTestFiles() rejects an entry that matches no file, or is in both lists", () => {
  const split = (quick: string[], slow: string[]) => (): unknown =>
    splitTestFiles(FILES, { quick, slow });
  throws(split(["src", "tests/gone_test.ts"], []), /tests\/gone_test\.ts .* matches no test file/);
  throws(split(["src"], ["tests/lo"]), /tests\/lo .* matches no test file/);
  throws(split(["src/a_test.ts"], ["src/a_test.ts"]), /src\/a_test\.ts .* both lists/);
});

Deno.test("findTestFiles() finds the names that deno test collects, at any depth", async () => {
  const tests = ["scripts/a_test.ts", "src/b/c/d.test.js", "tests/__tests__/e.ts", "tests/test.ts"];
  const others = [
    "scripts/test_runner/main.ts",
    "src/latest.ts",
    "src/test_cluster.ts",
    "tests/f_test.json",
  ];
  const root = await Deno.makeTempDir({ prefix: "dust-test-files-" });
  try {
    for (const path of [...others, ...tests]) {
      await Deno.mkdir(`${root}/${path.slice(0, path.lastIndexOf("/"))}`, { recursive: true });
      await Deno.writeTextFile(`${root}/${path}`, "");
    }
    deepStrictEqual(findTestFiles(root), tests);
  } finally {
    await Deno.remove(root, { recursive: true });
  }
});

Deno.test("every test file of the repository is in exactly one suite", () => {
  const files = findTestFiles(fileURLToPath(new URL("../..", import.meta.url)));
  const { quick, long } = splitTestFiles(files, TEST_LISTS);
  deepStrictEqual([...quick, ...long].sort(), files);
  ok(quick.includes("scripts/test_runner/files_test.ts"));
});
