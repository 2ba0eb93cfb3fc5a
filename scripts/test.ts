/**
 * The test runner: `test.ts quick` is `deno task test` (format, lint, types and the allow-list of
 * test_lists.ts), `test.ts long` is `deno task test:long` (all other test files). Each file runs in
 * its own process, several at a time. The last line is `N passed, M failed`, with the matching exit
 * status. Further arguments replace the suite's files: they go to one `deno test`, for example a
 * folder or `--filter`.
 *
 * The long suite also builds the executable, and runs `EXECUTABLE_TESTS` and `THREADED_TESTS`
 * against it. If TEST_EXECUTABLE names one, all tests with real processes use that one.
 */
import { findTestFiles, select, splitTestFiles, type Suite } from "./test_files.ts";
import { EXECUTABLE_TESTS, TEST_LISTS, THREADED_TESTS } from "./test_lists.ts";

/** One run of `deno`. */
interface Job {
  readonly name: string;
  readonly args: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
}

interface Outcome {
  readonly name: string;
  readonly passed: number;
  /** At least 1 if the process failed. */
  readonly failed: number;
  readonly seconds: number;
  /** The end of its output, from the first error of `deno test` on. */
  readonly errors: string;
}

const SOURCES = ["main.ts", "src", "tests", "scripts"];
/** Source has type annotations. Tests need none. */
const RETURN_TYPES = [
  "--rules-tags=",
  "--rules-include=explicit-function-return-type",
  "--ignore=**/*_test.ts,**/generated,tests,lib",
];
const DENO_TEST = ["test", "-A", "--no-prompt", "--no-check"];

const BUILD: Job = {
  name: "pinned SQLite",
  args: ["run", "-A", "--no-prompt", "scripts/sqlite.ts"],
};

const CHECKS: readonly Job[] = [
  { name: "format", args: ["fmt", "--check", ...SOURCES] },
  { name: "lint", args: ["lint", ...SOURCES] },
  { name: "return types", args: ["lint", ...RETURN_TYPES] },
  { name: "types", args: ["run", "-A", "--no-prompt", "scripts/types.ts"] },
];

/** More than the cores, because many tests wait; few enough that clusters still elect in time. */
const JOBS_MAX = Math.min(navigator.hardwareConcurrency + 2, 8);

const SLOWEST_SHOWN = 15;
/** The summary repeats each failure, because a long log is often read only at its end. */
const ERROR_CHARACTERS_SHOWN = 1_200;
const PROGRESS_MS = 60_000;

/** Runs a job, passing its stdout and stderr to `onOutput`, and reads the counts of `deno test`. */
async function run(
  { name, args, environment }: Job,
  onOutput: (text: string) => void,
): Promise<Outcome> {
  const startedMs = performance.now();
  const child = new Deno.Command(Deno.execPath(), {
    args: [...args],
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
    env: { NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1", ...environment },
  }).spawn();
  let tail = "";
  const read = async (stream: ReadableStream<Uint8Array<ArrayBuffer>>): Promise<void> => {
    for await (const text of stream.pipeThrough(new TextDecoderStream())) {
      onOutput(text);
      tail = (tail + text).slice(-65536);
    }
  };
  await Promise.all([read(child.stdout), read(child.stderr)]);
  const { success, code, signal } = await child.status;
  if (!success) onOutput(`${name}: failed with ${signal ?? `status ${code}`}\n`);
  const counts = [...tail.matchAll(/^(?:ok|FAILED) \| (\d+) passed[^|]*\| (\d+) failed/gm)].at(-1);
  return {
    name,
    passed: Number(counts?.[1] ?? 0),
    failed: Math.max(Number(counts?.[2] ?? 0), success ? 0 : 1),
    seconds: (performance.now() - startedMs) / 1000,
    errors: (tail.split(/^ ERRORS $/m)[1] ?? tail.slice(-ERROR_CHARACTERS_SHOWN))
      .slice(0, ERROR_CHARACTERS_SHOWN).trim(),
  };
}

/**
 * Starts jobs in their order, JOBS_MAX at a time. Prints a job's output in one piece when the job
 * finishes, and the names of the running jobs every minute, so that a hung file can be identified.
 */
async function runAll(jobs: readonly Job[], built: Promise<Outcome>): Promise<Outcome[]> {
  const queue = [...jobs];
  const running = new Set<string>();
  const outcomes: Outcome[] = [];
  const work = async (): Promise<void> => {
    for (let job = queue.shift(); job !== undefined; job = queue.shift()) {
      // The checks need no SQLite, so they run during its build.
      if (!CHECKS.includes(job) && (await built).failed > 0) return;
      let output = "";
      running.add(job.name);
      outcomes.push(await run(job, (text) => output += text));
      running.delete(job.name);
      print(output);
    }
  };
  const progress = setInterval(() => {
    print(`[${outcomes.length} of ${jobs.length} done; running: ${[...running].join(", ")}]\n`);
  }, PROGRESS_MS);
  await Promise.all(Array.from({ length: JOBS_MAX }, work));
  clearInterval(progress);
  return outcomes;
}

function printSlowest(outcomes: readonly Outcome[]): void {
  const slowest = outcomes.toSorted((left, right) => right.seconds - left.seconds);
  print(`\nSlowest, of ${(performance.now() / 1000).toFixed(0)} s in all:\n`);
  for (const { name, seconds } of slowest.slice(0, SLOWEST_SHOWN)) {
    print(`${seconds.toFixed(1).padStart(7)} s  ${name}\n`);
  }
}

function print(text: string): void {
  const bytes = new TextEncoder().encode(text);
  for (let at = 0; at < bytes.length;) at += Deno.stdout.writeSync(bytes.subarray(at));
}

/** Builds the executable, which builds SQLite too, and runs the long suite. */
async function runWithExecutable(): Promise<Outcome[]> {
  const all = findTestFiles(".");
  const chosen = select(all, EXECUTABLE_TESTS);
  const files = new Set([...splitTestFiles(all, TEST_LISTS).long, ...chosen]);
  const folder = await Deno.makeTempDir({ prefix: "dust-test-" });
  try {
    // Some tests run it as another user.
    await Deno.chmod(folder, 0o755);
    const environment = { TEST_EXECUTABLE: `${folder}/dust` };
    const tests = [...files].map((name) => {
      return {
        name,
        args: [...DENO_TEST, name],
        ...(chosen.includes(name) ? { environment } : {}),
      };
    });
    const threaded = THREADED_TESTS.map((name) => ({
      name: `${name} with HTTP threads`,
      args: [...DENO_TEST, name],
      environment: { ...environment, DUST_HTTP_THREADS: "2" },
    }));
    const args = ["run", "-A", "--no-prompt", "scripts/compile.ts", "--output", `${folder}/dust`];
    const built = run({ name: "executable", args }, print);
    const outcomes = [...await runAll([...tests, ...threaded], built), await built];
    printSlowest(outcomes);
    return outcomes;
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

async function runSuite(suite: Suite, targets: readonly string[]): Promise<Outcome[]> {
  const isWholeLong = suite === "long" && targets.length === 0;
  if (isWholeLong && !Deno.env.get("TEST_EXECUTABLE")) return await runWithExecutable();
  const files = targets.length > 0 ? [] : splitTestFiles(findTestFiles("."), TEST_LISTS)[suite];
  const tests = files.map((name) => ({ name, args: [...DENO_TEST, name] }));
  const built = run(BUILD, print);
  const outcomes = await runAll([...(suite === "quick" ? CHECKS : []), ...tests], built);
  outcomes.push(await built);
  if (targets.length === 0) printSlowest(outcomes);
  else if (outcomes.every(({ failed }) => failed === 0)) {
    outcomes.push(await run({ name: targets.join(" "), args: [...DENO_TEST, ...targets] }, print));
  }
  return outcomes;
}

async function main([suite, ...args]: readonly string[]): Promise<number> {
  let passed = 0;
  let failed = 0;
  try {
    if (suite !== "quick" && suite !== "long") throw new Error("Usage: test.ts quick|long [ARGS]");
    for (const outcome of await runSuite(suite, args.filter((argument) => argument !== "--"))) {
      if (outcome.failed > 0) print(`\nFAILED ${outcome.name}\n${outcome.errors}\n`);
      passed += outcome.passed;
      failed += outcome.failed;
    }
    if (passed + failed === 0) throw new Error("No test ran");
  } catch (error) {
    print(`${error}\n`);
    failed += 1;
  }
  print(`\n${passed} passed, ${failed} failed\n`);
  return failed === 0 ? 0 : 1;
}

if (import.meta.main) Deno.exit(await main(Deno.args));
