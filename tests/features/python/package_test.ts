/** Runs the checks and the tests of clients/python. */
import { testUnless } from "../../../src/base/testing/skip.ts";
import { assertSucceeds, installPackage, MISSING_PYTHON } from "./environment.ts";

const PYTEST = "pytest --quiet --tb=short";
const PLAIN_TESTS = "tests/test_like_sqlite3.py";

Deno.test({
  ...testUnless(MISSING_PYTHON, "The package for Python passes its checks, and acts like sqlite3"),
  fn: async (t) => {
    await installPackage("python", "tests/requirements.txt");
    const step = (name: string, script: string) =>
      t.step(name, async () => void await assertSucceeds("python", script));
    await step("ruff", "ruff check . && ruff format --check .");
    await step("mypy --strict", "mypy");
    await step("pytest", `${PYTEST} ${PLAIN_TESTS}`);
    await step(
      "a wheel from a git URL installs and imports, with no other package",
      `folder=$(mktemp -d); trap 'rm -r "$folder"' EXIT
      pip wheel --quiet --wheel-dir "$folder" "git+file://$(cd ../..; pwd)#subdirectory=clients/python"
      cd "$folder"; pip install --quiet --no-index --target . dustdb-*.whl
      python -S -c 'import dustdb, dustdb.django'`,
    );
  },
});

Deno.test({
  ...testUnless(MISSING_PYTHON, "The package for Python serves frameworks, and outlives failures"),
  fn: async () => {
    await installPackage("python", "tests/requirements.txt");
    await assertSucceeds("python", `${PYTEST} --ignore ${PLAIN_TESTS}`);
  },
});
