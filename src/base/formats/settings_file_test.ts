import { deepStrictEqual, match, throws } from "node:assert/strict";
import { Buffer } from "node:buffer";
import * as fc from "fast-check";
import { describeJsonError } from "./json_syntax.ts";
import { parseSettings } from "./settings_file.ts";
import { assertProperty } from "../testing/property.ts";

function read(content: string | Uint8Array): { name: unknown; warnings: string[] } {
  const warnings: string[] = [];
  const warn = (message: string): void => void warnings.push(message);
  const source = { subject: "a.json", content, environment: { EMPTY: "" }, warn };
  const { name } = parseSettings(source, ({ json, fields }) => fields(json, "the file", ["name"]));
  return { name, warnings };
}

Deno.test("parseSettings() reads UTF-8 and UTF-16 with a byte order mark, and keys in any case", () => {
  const text = '\ufeff{\r\n"NaMe": "Zoë$EMPTY"}';
  const utf16 = (): Buffer => Buffer.from(text, "utf16le");
  for (const content of [Buffer.from(text), utf16(), utf16().swap16()]) {
    deepStrictEqual(read(content), { name: "Zoë", warnings: [] });
  }
});

Deno.test("parseSettings() refuses an unknown key, and a second spelling of a known one", () => {
  for (
    const [text, reason] of [
      ['{"names": 1}', 'unknown key "names" in the file; did you mean "name"?'],
      ['{"name": 1, "Name": 2}', 'unknown key "Name" in the file; did you mean "name"?'],
      ['{"comment": 1}', 'unknown key "comment" in the file; the keys are name'],
    ] as const
  ) throws(() => read(text), { message: `Cannot use a.json: ${reason}` });
});

Deno.test("parseSettings() warns of unset variables and other encodings", () => {
  deepStrictEqual(read(Buffer.from('{"name": "$SHOP/pa$sword/ë"}', "latin1")), {
    name: "/pa/\ufffd",
    warnings: [
      "it is not UTF-8 text (line 1); save it as UTF-8",
      "the variable $SHOP at line 1, column 11 is not set, and expands to nothing",
      "the variable at line 1, column 19 is not set, and expands to nothing",
    ].map((reason) => `Check a.json: ${reason}`),
  });
});

Deno.test("parseSettings() names the file, line and cause of a syntax error", () => {
  for (
    const [text, reason] of [
      ['{\n"a": 1,\n}', "line 2, column 7: remove the trailing comma before }"],
      ["{\n// a\n}", "line 2, column 1: JSON has no comments"],
      ["{“a”: 1}", 'line 1, column 2: JSON needs straight double quotes (")'],
      ['{"a": "C:\\dir"}', "line 1, column 10: invalid escape; write a backslash as \\\\"],
    ] as const
  ) throws(() => read(text), { message: `Cannot use a.json: invalid JSON at ${reason}` });
});

Deno.test("describeJsonError() finds an error exactly where JSON.parse fails", async () => {
  const piece = fc.constantFrom("", ...'[]{},:"\\ \n0-.e/é', "true");
  await assertProperty(
    fc.property(fc.json(), fc.nat(), fc.nat(1), piece, (json, place, removed, inserted) => {
      const at = place % (json.length + 1);
      const text = json.slice(0, at) + inserted + json.slice(at + removed);
      const fault = describeJsonError(text);
      if (fault === undefined) return void JSON.parse(text);
      throws(() => JSON.parse(text));
      match(fault, /^line \d+, column \d+: [ -~]+$/);
    }),
    { numRuns: 2000 },
  );
});
