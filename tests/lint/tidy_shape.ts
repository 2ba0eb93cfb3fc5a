/**
 * Tidy rules about the shape of files: a header that says what the file is, and a name that says what is inside.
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

/** A comment opens each file; unit tests beside their file need none. */
export const checkHeaders: Rule = (sources) =>
  sources.flatMap(({ path, text }): Finding[] => {
    const isUnitTest = !path.startsWith("tests/") && path.endsWith("_test.ts");
    if (isUnitTest || /^(?:#![^\n]*\n)?\/\*\*/.test(text)) return [];
    return [{ rule: "header", path, line: 1, message: "File must open with a header comment" }];
  });

/** snake_case, and not a name for whatever is left over. */
export const checkFileNames: Rule = (sources) =>
  sources.flatMap((source): Finding[] => {
    const name = source.path.split("/").at(-1) ?? "";
    const isBad = !FILE_NAME.test(name) || EMPTY_NAMES.has(name);
    const message = `File name ${name} must be snake_case and say what is inside`;
    return isBad ? [{ rule: "file-name", path: source.path, line: 1, message }] : [];
  });
