/**
 * Checks that the generated code matches proto/. It detects a change to only one of them without
 * needing a protobuf compiler.
 */
import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { createHash } from "node:crypto";
import { DIGESTS } from "./generated/digests.ts";

const PROJECT = new URL("../../", import.meta.url);

for (const [path, digest] of Object.entries(DIGESTS)) {
  Deno.test(`generated code: ${path} is unchanged since \`deno task proto\` ran`, () => {
    const text = Deno.readTextFileSync(new URL(path, PROJECT));
    strictEqual(createHash("sha256").update(text).digest("hex"), digest);
  });
}

Deno.test("generated code: covers every file in proto/", () => {
  const found = [...Deno.readDirSync(new URL("proto/", PROJECT))].map(({ name }) =>
    `proto/${name}`
  );
  const known = Object.keys(DIGESTS).filter((path) => path.startsWith("proto/"));
  deepStrictEqual(found.sort(), known.sort());
});
