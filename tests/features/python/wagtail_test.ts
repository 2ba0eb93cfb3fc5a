/** Runs clients/python/tests/wagtail_site.py. */
import { testUnless } from "../../../src/base/testing/skip.ts";
import { print } from "../../../src/cli/print.ts";
import { findMissingProgram } from "../../support/toolchains.ts";
import { assertSucceeds, installPackage, MISSING_PYTHON } from "./environment.ts";

Deno.test({
  ...testUnless(
    MISSING_PYTHON ?? findMissingProgram("command -v chromium"),
    "Wagtail publishes and searches in a browser, and loses no write while leaders are killed",
  ),
  fn: async () => {
    await installPackage("wagtail", "tests/wagtail_requirements.txt");
    const script = "pytest --quiet --capture=no --tb=short tests/wagtail_site.py";
    print(Deno.stdout, await assertSucceeds("wagtail", script));
  },
});
