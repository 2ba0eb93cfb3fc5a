import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { runJob } from "./job.ts";

const SUPPORT = new URL("../../tests/support/", import.meta.url);

/** Runs a test file that has this text. */
async function runTests(text: string, limitMs = 120_000, flags: readonly string[] = []) {
  using folder = new TemporaryFolder();
  const name = folder.file("sample_test.ts");
  Deno.writeTextFileSync(name, text);
  let output = "";
  const job = { name, args: ["test", "-A", "--no-check", name, ...flags] };
  const outcome = await runJob(job, { limitMs, onOutput: (piece) => output += piece });
  return { ...outcome, output };
}

Deno.test("runJob() counts the tests, names the skipped ones, and kills what they leave", async () => {
  // The child holds a lock for as long as it lives.
  using folder = new TemporaryFolder();
  using lock = await Deno.open(folder.file("lock"), { create: true, write: true });
  const child = `Deno.openSync("${folder.file("lock")}").lockSync(true);
    Deno.stdout.writeSync(Uint8Array.of(1)); setTimeout(() => {}, 600_000)`;
  const { passed, failed, skipped, errors, cpuSeconds } = await runTests(`
    Deno.test("leaves a child", async (t) => {
      const options = { args: ["eval", \`${child}\`], stdout: "piped" };
      const child = new Deno.Command(Deno.execPath(), options).spawn();
      await child.stdout.getReader().read();
      await t.step({ name: "step (skipped: one)", ignore: true, fn() {} });
    });
    Deno.test({ name: "test (skipped: two)", ignore: true, fn() {} });
    Deno.test("fails", () => { throw new Error("the cause"); });`);
  deepStrictEqual(
    [passed, failed, skipped],
    [1, 1, [
      "step (skipped: one)",
      "test (skipped: two)",
    ]],
  );
  match(errors, /^fails .*\n.*the cause/);
  ok(cpuSeconds > 0);
  await lock.lock();
});

Deno.test("runJob() fails a file that exceeds its limit, and says so", async () => {
  const { failed, errors } = await runTests("for (;;);", 300);
  strictEqual(failed, 1);
  match(errors, /sample_test\.ts was killed, because it still ran after 0\.3 s$/);
});

Deno.test("a failed test or step prints the last log lines of its nodes, and a passed one none", async () => {
  const { output, passed, failed } = await runTests(`
    import { showLogOnFailure } from "${SUPPORT}node_logs.ts";
    const lines = (word) => Array.from({ length: 100 }, (_, at) => word + at).join("\\n");
    Deno.test("passes", () => void showLogOnFailure("n1", () => lines("passed")).end());
    Deno.test({ name: "fails", fn() {
      showLogOnFailure("n2", () => lines("failed")).end();
      throw new Error("the cause");
    } });
    Deno.test("has a step", {}, async (t) => {
      const log = showLogOnFailure("n3", () => lines("step"));
      await t.step("fails", () => Promise.reject(new Error("the cause")));
      log.end();
    });`);
  deepStrictEqual([passed, failed], [1, 2]);
  match(output, /n2, which has exited:\n[^]*failed99\n[^]*n3:\n[^]*step99\n/);
  doesNotMatch(output, /passed99|failed0\n|failed99[^]*failed99/);
});

Deno.test("runJob() fails a filter that matches no test", async () => {
  const run = (filter: string) =>
    runTests('Deno.test("one", () => {})', undefined, ["--filter", filter]);
  strictEqual((await run("one")).failed, 0);
  const { failed, errors } = await run("other");
  strictEqual(failed, 1);
  match(errors, /no test that matches its filter/);
});
