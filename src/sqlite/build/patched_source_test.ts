/** Applying the patch files, and the declared build id. Nothing here compiles C. */
import { notStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { FatalError } from "../../base/errors/errors.ts";
import {
  applyPatchFile,
  buildSha256,
  checkDeclaredBuild,
  hunkSite,
  parseHunks,
  patchNames,
  patchSource,
  readAmalgamation,
  readPatch,
} from "./patched_source.ts";
import { BUILD, COMPILER_OPTIONS, SQLITE_OPTIONS } from "./pinned_build.ts";

/** The first released build, whose id is not derived from its hash. Never update these values. */
const FIRST_BUILD = {
  id: "a2738fa3c376ae4e",
  sha256: "de8c383d82adb445adf9e24593df6df4b326219e559c65fa0a0e3140417ba67b",
};

Deno.test("The patched source and the options are those of the declared build (Q16)", async () => {
  const source = patchSource(await readAmalgamation());
  checkDeclaredBuild(buildSha256(source, COMPILER_OPTIONS, SQLITE_OPTIONS));
  const id = BUILD.sha256 === FIRST_BUILD.sha256 ? FIRST_BUILD.id : BUILD.sha256.slice(0, 16);
  strictEqual(BUILD.id, id, `BUILD.sha256 has changed: set BUILD.id to "${id}"`);
});

Deno.test("buildSha256() covers the source and every option, but not the order of SQLite's", () => {
  const sha256 = buildSha256("source", ["-O2"], ["A", "B"]);
  strictEqual(buildSha256("source", ["-O2"], ["B", "A"]), sha256);
  notStrictEqual(buildSha256("other", ["-O2"], ["A", "B"]), sha256);
  notStrictEqual(buildSha256("source", ["-O3"], ["A", "B"]), sha256);
  notStrictEqual(buildSha256("source", ["-O2"], ["A"]), sha256);
  throws(() => checkDeclaredBuild(sha256), new RegExp(`id "${sha256.slice(0, 16)}"`));
});

Deno.test("applyPatchFile() rejects a source in which a hunk matches nowhere or twice", () => {
  ok(patchNames().length > 0);
  for (const name of patchNames()) {
    const diff = readPatch(name);
    const hunks = parseHunks(name, diff);
    const source = hunks.map(hunkSite).join("");
    const results = hunks.map(({ lines }) =>
      lines.filter((line) => !line.startsWith("-")).map((line) => `\n${line.slice(1)}`).join("")
    );
    strictEqual(applyPatchFile(source, name, diff), `${results.join("\n")}\n`);
    for (const hunk of hunks) {
      const site = hunkSite(hunk);
      const subject = `Cannot apply ${name} to SQLite: the hunk "@@ -${hunk.oldStart}"`;
      // The second source differs in the outermost context line only, which fuzz would ignore.
      for (const replacement of ["", `\nx${site.slice(1)}`]) {
        throws(
          () => applyPatchFile(source.replace(site, () => replacement), name, diff),
          new FatalError(1, `${subject} does not match the source`),
        );
      }
      throws(() => applyPatchFile(source + site, name, diff), /matches more than once/);
    }
  }
});

Deno.test("applyPatchFile() names a patch that is empty, malformed or out of order", () => {
  const header = "--- a/sqlite3.c\n+++ b/sqlite3.c\n";
  const diffs = [
    "Only a description\n",
    `${header}@@ -2,2 +2,2 @@\n-a\n+A\n`,
    `${header}@@ -3,1 +3,1 @@\n-b\n+B\n@@ -2,1 +2,1 @@\n-a\n+A\n`,
  ];
  for (const diff of diffs) {
    throws(() => applyPatchFile("\na\nb\n", "x.patch", diff), /Cannot apply x\.patch to SQLite: /);
  }
});
