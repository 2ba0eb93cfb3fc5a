/**
 * The test runner. `main.ts check` is `deno task check`: format, lint and types. `main.ts quick` is
 * `deno task test`: those checks and the allow-list of lists.ts. `main.ts long` is
 * `deno task test:long`: all other test files. Each file runs in its own process, several at a time.
 * The last line is `N passed, M failed, K skipped`, with the matching exit status. Further arguments
 * replace the suite's files: they go to one `deno test`, for example a folder or `--filter`.
 *
 * The long suite also builds the executable, and runs `EXECUTABLE_TESTS` and `THREADED_TESTS`
 * against it. If TEST_EXECUTABLE names one, all tests with real processes use that one.
 */
import { print } from "../../src/cli/print.ts";
import { estimateNodeCount, findTestFiles, select, splitTestFiles } from "./files.ts";
import { type Job, killJobs, type Outcome, runJob } from "./job.ts";
import {
  BACKGROUND_TESTS,
  EXCLUSIVE_TESTS,
  EXECUTABLE_TESTS,
  PRODUCTION_FLAGS_TESTS,
  TEST_LISTS,
  THREADED_TESTS,
} from "./lists.ts";
import { runQueue } from "./queue.ts";
import { summarize } from "./summary.ts";

/** A job that starts once another has succeeded. */
interface DependentJob extends Job {
  readonly needs?: Promise<Outcome>;
  readonly nodeCount?: number;
}

const DENO_RUN = ["run", "-A", "--no-prompt"];
const DENO_TEST = ["test", "-A", "--no-prompt", "--no-check"];

/** They save a node that lives for seconds a fifth of its processor time, and cost memory. */
const SHORT_LIVED_FLAGS = [
  "--invocation-count-for-maglev=2000",
  "--minimum-invocations-after-ic-update=500",
  "--gc-memory-reducer-start-delay-ms=8000",
  "--memory-reducer-delay-ms=8000",
  "--initial-old-space-size=40",
  "--no-parallel-scavenge",
  "--min-semi-space-size=4",
].join();

/** Source has type annotations. Tests need none. */
const RETURN_TYPES = [
  "--rules-tags=",
  "--rules-include=explicit-function-return-type",
  "--ignore=**/*_test.ts,**/generated,tests,lib",
];

const CHECKS: readonly Job[] = [
  { name: "types", args: [...DENO_RUN, "scripts/types.ts"] },
  { name: "format", args: ["fmt", "--check"] },
  { name: "lint", args: ["lint"] },
  { name: "return types", args: ["lint", ...RETURN_TYPES] },
];

const SQLITE: Job = { name: "pinned SQLite", args: [...DENO_RUN, "scripts/sqlite.ts"] };

const GO_PROGRAMS: Job = {
  name: "Go programs",
  args: [...DENO_RUN, "tests/support/go_programs.ts"],
  isBackground: true,
};

/** Several times what the slowest file takes on two busy cores. */
const FILE_MS_MAX = 15 * 60_000;
const BACKGROUND_MS_MAX = 60 * 60_000;
/** Arguments may name any number of files. */
const CHOSEN_FILES_MS_MAX = 4 * 60 * 60_000;

const SLOWEST_SHOWN = Number(Deno.env.get("TEST_SLOWEST") ?? 15);
const PROGRESS_MS = 60_000;

function show(text: string): void {
  print(Deno.stdout, text);
}

function runShowing(job: Job, limitMs = FILE_MS_MAX): Promise<Outcome> {
  return runJob(job, { limitMs, onOutput: show });
}

/** Prints a job's output in one piece when it finishes, and the running jobs every minute. */
async function runAll(jobs: readonly DependentJob[]): Promise<Outcome[]> {
  const running = new Set<string>();
  const outcomes: Outcome[] = [];
  const progress = setInterval(() => {
    show(`[${outcomes.length} of ${jobs.length} done; running: ${[...running].join(", ")}]\n`);
  }, PROGRESS_MS);
  const run = async (job: DependentJob): Promise<void> => {
    if (job.needs !== undefined && (await job.needs).failed > 0) return;
    let output = "";
    running.add(job.name);
    const limitMs = job.isBackground ? BACKGROUND_MS_MAX : FILE_MS_MAX;
    outcomes.push(await runJob(job, { limitMs, onOutput: (text) => output += text }));
    running.delete(job.name);
    show(output);
  };
  const runInTurn = async (some: readonly DependentJob[]): Promise<void> => {
    for (const job of some) await run(job);
  };
  const { exclusive = [], background = [], queued = [] } = Object.groupBy(jobs, (job) => {
    if (EXCLUSIVE_TESTS.includes(job.name)) return "exclusive";
    return job.isBackground ? "background" : "queued";
  });
  const tasks = queued.map((job) => ({ nodeCount: job.nodeCount ?? 0, run: () => run(job) }));
  await Promise.all([runQueue(tasks).then(() => runInTurn(exclusive)), runInTurn(background)]);
  clearInterval(progress);
  return outcomes;
}

function testJob(name: string, needs: Promise<Outcome>): DependentJob {
  return {
    name,
    args: [...DENO_TEST, name],
    needs,
    environment: PRODUCTION_FLAGS_TESTS.test(name) ? {} : { TEST_V8_FLAGS: SHORT_LIVED_FLAGS },
    nodeCount: estimateNodeCount(name),
    isBackground: BACKGROUND_TESTS.includes(name),
  };
}

/** The checks need no SQLite, so they run during its build. */
async function runFiles(checks: readonly Job[], files: readonly string[]): Promise<Outcome[]> {
  const sqlite = runShowing(SQLITE);
  const outcomes = await runAll([...checks, ...files.map((name) => testJob(name, sqlite))]);
  return [...outcomes, await sqlite];
}

/** Builds the executable beside the first tests of the long suite. */
async function runWithExecutable(all: readonly string[]): Promise<Outcome[]> {
  const chosen = select(all, EXECUTABLE_TESTS);
  const files = new Set([...splitTestFiles(all, TEST_LISTS).long, ...chosen]);
  const folder = await Deno.makeTempDir({ prefix: "dust-test-" });
  try {
    // Some tests run it as another user.
    await Deno.chmod(folder, 0o755);
    const environment = { TEST_EXECUTABLE: `${folder}/dust` };
    const sqlite = runShowing(SQLITE);
    if ((await sqlite).failed > 0) return [await sqlite];
    const args = [...DENO_RUN, "scripts/compile.ts", "--output", environment.TEST_EXECUTABLE];
    const built = runShowing({ name: "executable", args });
    const tests = [...files].map((name) =>
      chosen.includes(name) ? { ...testJob(name, built), environment } : testJob(name, sqlite)
    );
    const threaded = THREADED_TESTS.map((name) => ({
      ...testJob(name, built),
      name: `${name} with HTTP threads`,
      environment: { ...environment, DUST_HTTP_THREADS: "2" },
    }));
    return [...await runAll([GO_PROGRAMS, ...tests, ...threaded]), await built];
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

async function runSuite([suite, ...targets]: readonly string[]): Promise<Outcome[]> {
  if (suite === "check") return await runAll(CHECKS);
  if (suite !== "quick" && suite !== "long") {
    throw new Error("Usage: test.ts check|quick|long [ARGS]");
  }
  const checks = suite === "quick" ? CHECKS : [];
  if (targets.length > 0) {
    const outcomes = await runFiles(checks, []);
    if (outcomes.some(({ failed }) => failed > 0)) return outcomes;
    const job = { name: targets.join(" "), args: [...DENO_TEST, ...targets] };
    return [await runShowing(job, CHOSEN_FILES_MS_MAX)];
  }
  const all = findTestFiles(".");
  const outcomes = suite === "long" && !Deno.env.get("TEST_EXECUTABLE")
    ? await runWithExecutable(all)
    : await runFiles(checks, splitTestFiles(all, TEST_LISTS)[suite]);
  showSlowest(outcomes);
  return outcomes;
}

function showSlowest(outcomes: readonly Outcome[]): void {
  const cpuTotal = outcomes.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, 0).toFixed(0);
  const total = (performance.now() / 1000).toFixed(0);
  show(`\nSlowest, of ${total} s and ${cpuTotal} s of CPU time in all:\n`);
  const column = (seconds: number): string => `${seconds.toFixed(1).padStart(7)} s`;
  const slowest = outcomes.toSorted((left, right) => right.seconds - left.seconds);
  for (const { name, seconds, cpuSeconds } of slowest.slice(0, SLOWEST_SHOWN)) {
    show(`${column(seconds)} ${column(cpuSeconds)} CPU  ${name}\n`);
  }
}

async function main(args: readonly string[]): Promise<number> {
  try {
    const outcomes = await runSuite(args.filter((argument) => argument !== "--"));
    if (args[0] === "check") return outcomes.some(({ failed }) => failed > 0) ? 1 : 0;
    const expectedSkips = new RegExp(Deno.env.get("TEST_EXPECTED_SKIPS") ?? "");
    const { text, isPassed } = summarize(outcomes, expectedSkips);
    show(text);
    return isPassed ? 0 : 1;
  } catch (error) {
    show(`${error}\n\n0 passed, 1 failed, 0 skipped\n`);
    return 1;
  }
}

if (import.meta.main) {
  addEventListener("unload", killJobs);
  for (const [signal, status] of [["SIGHUP", 129], ["SIGINT", 130], ["SIGTERM", 143]] as const) {
    Deno.addSignalListener(signal, () => Deno.exit(status));
  }
  Deno.exit(await main(Deno.args));
}
