/** Runs clients/python/tests/wagtail_site.py. */
import { testUnless } from "../../../src/base/testing/skip.ts";
import { print } from "../../../src/cli/print.ts";
import { findMissingProgram } from "../../support/toolchains.ts";
import { installPackage, MISSING_PYTHON } from "./environment.ts";

Deno.test({
  ...testUnless(
    MISSING_PYTHON ?? findMissingProgram("command -v chromium"),
    "Wagtail publishes and searches in a browser, and loses no write while leaders are killed",
  ),
  fn: async () => {
    const run = await installPackage("wagtail", "tests/wagtail_requirements.txt");
    print(Deno.stdout, await run("pytest --quiet --capture=no --tb=short tests/wagtail_site.py"));
  },
});
