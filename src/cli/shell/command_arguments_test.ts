import { deepStrictEqual, strictEqual, throws } from "node:assert/strict";
import { homedir } from "node:os";
import { fileArgument, splitArguments } from "./command_arguments.ts";

Deno.test("splitArguments() keeps quoted words together", () => {
  deepStrictEqual(splitArguments(` "a  b" 'c "d"' it's \\t "" `), [
    "a  b",
    'c "d"',
    "it's",
    "\\t",
    "",
  ]);
  throws(() => splitArguments('"a b'), /missing closing quote/);
});

Deno.test("fileArgument() takes a name with or without quotes, and expands ~/", () => {
  strictEqual(fileArgument("my file.sql"), "my file.sql");
  strictEqual(fileArgument('"~/my file.sql"'), `${homedir()}/my file.sql`);
  strictEqual(fileArgument("~x"), "~x");
  throws(() => fileArgument('"a" b'), /unexpected argument: b/);
});
