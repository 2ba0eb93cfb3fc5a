/**
 * `deno task test`: everything that a commit must pass, in the order in which a failure is cheapest:
 * format, lint and types while the pinned SQLite is built, then all tests (unit tests beside the code, the tidy test,
 * the system tests in tests/). Ends with one line, `N passed, M failed`, and the matching exit status.
 * Arguments after `--` go to `deno test`, for example a folder.
 */

interface Step {
  readonly name: string;
  readonly args: readonly string[];
}

const SOURCES = ["main.ts", "src", "tests", "scripts"];

/** Those of tests/ that compute, and hardly ever wait. */
const COMPUTING_TESTS = [
  "tests/diverge_test.ts",
  "tests/log",
  "tests/raft_chaos_test.ts",
  "tests/raft_data_test.ts",
  "tests/sim",
  "tests/sim_test.ts",
];
/** Those that wait for disks and for a tracer of system calls. */
const DISK_TESTS = ["tests/crash", "tests/disk_full_test.ts"];
/** Those that wait for a node to do what it does now and then, and the house rules: this group is the first to end. */
const WAITING_TESTS = ["tests/scrubbing_test.ts", "tests/tidy_rules_test.ts", "tests/tidy_test.ts"];

/** Run beside each other. Those of the first, most of which wait for nodes, go two files at a time. */
const GROUPS: readonly (readonly string[])[] = [
  [
    "--parallel",
    "tests",
    `--ignore=${[...COMPUTING_TESTS, ...DISK_TESTS, ...WAITING_TESTS].join()}`,
  ],
  DISK_TESTS,
  WAITING_TESTS,
  ["src", "scripts", ...COMPUTING_TESTS],
];

const BUILD: Step = {
  name: "pinned SQLite",
  args: ["run", "-A", "--no-prompt", "scripts/sqlite.ts"],
};

const CHECKS: readonly Step[] = [
  { name: "format", args: ["fmt", "--check", ...SOURCES] },
  { name: "lint", args: ["lint", ...SOURCES] },
  { name: "types", args: ["check", ...SOURCES] },
];

/** Runs steps in their order, output passed through, up to one that fails. @returns what to say of that one. */
async function runSteps(steps: readonly Step[]): Promise<string | undefined> {
  for (const { name, args } of steps) {
    const child = new Deno.Command(Deno.execPath(), { args: [...args], stdin: "null" }).spawn();
    const { code } = await child.status;
    if (code !== 0) return `${name}: failed with status ${code}`;
  }
  return undefined;
}

/** How one `deno test` ended. */
interface Outcome {
  readonly code: number;
  readonly passed: number;
  readonly failed: number;
}

/** Runs `deno test` on `targets`, and reads the counts from its closing line. `onOutput` may keep the bytes. */
async function runTests(
  targets: readonly string[],
  onOutput: (bytes: Uint8Array) => void,
): Promise<Outcome> {
  const child = new Deno.Command(Deno.execPath(), {
    args: ["test", "-A", "--no-prompt", "--no-check", ...targets],
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
    env: { NO_COLOR: "1", DENO_JOBS: "2", DENO_NO_UPDATE_CHECK: "1" },
  }).spawn();
  let tail = "";
  const read = async (stream: ReadableStream<Uint8Array>): Promise<void> => {
    const decoder = new TextDecoder();
    for await (const chunk of stream) {
      onOutput(chunk);
      tail = (tail + decoder.decode(chunk, { stream: true })).slice(-65536);
    }
  };
  await Promise.all([read(child.stdout), read(child.stderr)]);
  const { code } = await child.status;
  const counts = [...tail.matchAll(/(\d+) passed[^|]*\| (\d+) failed/g)].at(-1);
  return { code, passed: Number(counts?.[1] ?? 0), failed: Number(counts?.[2] ?? 0) };
}

/** The system tests mostly wait, so all others run beside them; what those print comes behind. */
async function runAllTests(): Promise<readonly Outcome[]> {
  const kept: Uint8Array[][] = GROUPS.map(() => []);
  const outcomes = await Promise.all(GROUPS.map((targets, at) =>
    runTests(targets, (bytes) => {
      if (at === 0) write(bytes);
      else kept[at]?.push(bytes);
    })
  ));
  for (const bytes of kept.flat()) write(bytes);
  return outcomes;
}

function print(text: string): void {
  write(new TextEncoder().encode(text));
}

function write(bytes: Uint8Array): void {
  for (let at = 0; at < bytes.length;) at += Deno.stdout.writeSync(bytes.subarray(at));
}

async function main(args: readonly string[]): Promise<number> {
  const [unbuilt, unchecked] = await Promise.all([runSteps([BUILD]), runSteps(CHECKS)]);
  const failure = unbuilt ?? unchecked;
  if (failure !== undefined) {
    print(`\n${failure}\n0 passed, 1 failed\n`);
    return 1;
  }
  const targets = args.filter((argument) => argument !== "--");
  const outcomes = targets.length === 0 ? await runAllTests() : [await runTests(targets, write)];
  let passed = 0;
  let failed = 0;
  for (const outcome of outcomes) {
    passed += outcome.passed;
    failed += outcome.code !== 0 && outcome.failed === 0 ? 1 : outcome.failed;
  }
  print(`\n${passed} passed, ${failed} failed\n`);
  return failed === 0 && outcomes.every((outcome) => outcome.passed > 0) ? 0 : 1;
}

if (import.meta.main) Deno.exit(await main(Deno.args));
