import { deepStrictEqual, throws } from "node:assert/strict";
import { folderNameOf, isSibling, parseNames } from "./host_names.ts";

Deno.test("parseNames() gives each name one spelling, and a folder that needs no quotes", () => {
  deepStrictEqual(parseNames("DB.example., db.example,[0:0::1]"), ["db.example", "::1"]);
  deepStrictEqual(["*.db.example", "fd00::1"].map(parseNames).map(folderNameOf), [
    "_.db.example",
    "fd00__1",
  ]);
});

Deno.test("parseNames() says what is wrong with a name", () => {
  for (
    const [operand, reason] of [
      ["a.example:4001", /without a scheme, port or path/],
      ["https://a.example", /without a scheme, port or path/],
      ["a.example,", /a name is empty/],
      ["0.0.0.0", /the address that clients and other nodes connect to/],
      ["10.0.0.256", /not a valid IP address/],
      ["*.example", /a wildcard is the first of at least three parts/],
      ["db*.a.example", /a wildcard is the first/],
      ["..", /single dots/],
      ["bücher.example", /ASCII letters/],
    ] as const
  ) throws(() => parseNames(operand), reason);
});

Deno.test("isSibling() tells a forgotten folder from a real one", () => {
  const firsts = ["a.example", "10.0.0.1", "certs", "./a.example", "certs.d"];
  deepStrictEqual(firsts.filter((text) => isSibling(text, "b.example")), ["a.example", "10.0.0.1"]);
});
