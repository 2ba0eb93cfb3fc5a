/**
 * The pages for users tell the truth: each example prints what stands below it, and each flag exists. Needs
 * `curl`, as their readers do.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { dust } from "../support/process.ts";
import { EXAMPLE_PAGES, parseExamples, readPage, runExamples } from "./readme_examples.ts";
import { loadSources } from "./tidy_source.ts";

for (const page of EXAMPLE_PAGES) {
  Deno.test(`${page}: every example prints what stands below it`, async () => {
    const examples = parseExamples(readPage(page));
    ok(examples.length >= 2, `only ${examples.length} examples found`);
    const outputs = await runExamples(examples);
    for (const [at, { command, expected }] of examples.entries()) {
      strictEqual(outputs[at], expected, command);
    }
  });
}

Deno.test("README.md and docs/: every flag of dust exists", async () => {
  let help = "";
  for (const command of ["serve", "shell", "bench", "check", "recover"]) {
    help += (await dust(command, "--help")).stdout;
  }
  const text = [...EXAMPLE_PAGES, "docs/operating.md"].map(readPage).join("\n");
  const used = [...text.matchAll(/`--[a-z-]+|^dust .*/gm)]
    .flatMap(([words]) => [...words.matchAll(/--[a-z][a-z-]+/g)].map(([flag]) => flag));
  ok(used.length > 20);
  for (const flag of new Set(used)) ok(new RegExp(`^ .*${flag}( |$)`, "m").test(help), flag);
});

Deno.test("docs/rules.md has every rule that the code cites, and no other", () => {
  const cited = new Set<string>();
  for (const { text } of loadSources(fileURLToPath(new URL("../..", import.meta.url)))) {
    for (
      const [names] of text.matchAll(
        /\brules? [A-Z]\d+[a-c]?((,| and| to)[\s*/]+[A-Z]\d+[a-c]?)*/gi,
      )
    ) {
      for (const [name] of names.matchAll(/[A-Z]\d+[a-c]?/g)) cited.add(name);
    }
  }
  const explained = [...readPage("docs/rules.md").matchAll(/^\| ([A-Z]\d+[a-c]?) \|/gm)]
    .map(([, name]) => name ?? "");
  ok(explained.length > 40);
  deepStrictEqual(explained.sort(), [...cited].sort());
});

Deno.test("parseExamples() reads commands, continued lines and outputs, in console blocks only", () => {
  const text = "```sh\n$ no\n```\n```console\n$ a \\\n  b\none\ntwo\n$ c\n$ d\nthree\n```\n$ no\n";
  deepStrictEqual(parseExamples(text).map(({ command, expected }) => [command, expected]), [
    ["a b", "one\ntwo"],
    ["c", ""],
    ["d", "three"],
  ]);
});
