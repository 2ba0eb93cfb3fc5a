/**
 * Tidy rules for files: each needs a header that describes it and a descriptive name.
 */
import type { Finding, Rule } from "./tidy_source.ts";

const FILE_NAME = /^[a-z][a-z0-9_]*\.ts$/;
const EMPTY_NAMES: ReadonlySet<string> = new Set([
  "utils.ts",
  "util.ts",
  "helpers.ts",
  "helper.ts",
  "index.ts",
  "mod.ts",
  "common.ts",
  "misc.ts",
]);

/** Every file must start with a comment, except unit tests next to their source file. */
export const checkHeaders: Rule = (sources) =>
  sources.flatMap(({ path, text }): Finding[] => {
    const isUnitTest = !path.startsWith("tests/") && path.endsWith("_test.ts");
    if (isUnitTest || /^(?:#![^\n]*\n)?\/\*\*/.test(text)) return [];
    return [{ rule: "header", path, line: 1, message: "File must open with a header comment" }];
  });

/** File names must be snake_case and must not be catch-all names. */
export const checkFileNames: Rule = (sources) =>
  sources.flatMap((source): Finding[] => {
    const name = source.path.split("/").at(-1) ?? "";
    const isBad = !FILE_NAME.test(name) || EMPTY_NAMES.has(name);
    const message = `File name ${name} must be snake_case and say what is inside`;
    return isBad ? [{ rule: "file-name", path: source.path, line: 1, message }] : [];
  });
