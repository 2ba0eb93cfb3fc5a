import { ok } from "node:assert/strict";
import { bundleConsole, CONSOLE_BUNDLE } from "./console.ts";
import { PROJECT } from "./executable/parts.ts";

Deno.test("the committed bundle of the console matches its source", async () => {
  const path = await Deno.makeTempFile({ prefix: "dust-test-", suffix: ".js" });
  try {
    await bundleConsole(path);
    const committed = await Deno.readTextFile(`${PROJECT}/${CONSOLE_BUNDLE}`);
    ok(await Deno.readTextFile(path) === committed, "It is out of date: run deno task console");
  } finally {
    await Deno.remove(path);
  }
});
