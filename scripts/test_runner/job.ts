/**
 * Runs one job of the test runner: a `deno` process in a process group of its own, which is killed
 * when that process exits or exceeds its time limit. A job therefore neither blocks the run nor
 * leaves nodes behind.
 */

export interface Job {
  readonly name: string;
  /** The arguments of `deno`. */
  readonly args: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  /** Leaves it little more than the processor time that other jobs do not use. */
  readonly isBackground?: boolean;
}

export interface Outcome {
  readonly name: string;
  readonly passed: number;
  /** At least 1 if the process failed. */
  readonly failed: number;
  /** The names of the skipped tests and steps, which include their reasons. */
  readonly skipped: readonly string[];
  readonly seconds: number;
  /** Includes its child processes, except those that it has not waited for. */
  readonly cpuSeconds: number;
  /** Its output from the first error of `deno test` on, or else its end, with two frames per stack. */
  readonly errors: string;
}

export interface JobOptions {
  readonly limitMs: number;
  /** Receives its stdout and stderr. */
  readonly onOutput: (text: string) => void;
}

const ERROR_CHARACTERS_SHOWN = 1_200;

/** A process that has left the group may hold the pipe open for ever. */
const DRAIN_MS_MAX = 5_000;

/** Deno cannot report a child's CPU time, so a shell prints it, as the only text on its stderr. */
const MEASURED = '"$@" 2>&1; status=$?; times >&2; exit $status';

/** Linux shares the processors among sessions first, so `nice` alone would have no effect there. */
const LOW_PRIORITY = "{ echo 8 > /proc/$$/autogroup; } 2>/dev/null; nice -n 8 ";

const groups = new Set<number>();

export async function runJob(job: Job, { limitMs, onOutput }: JobOptions): Promise<Outcome> {
  const startedMs = performance.now();
  const script = job.isBackground ? LOW_PRIORITY + MEASURED : MEASURED;
  const child = new Deno.Command("sh", {
    args: ["-c", script, "sh", Deno.execPath(), ...job.args],
    ...{ stdin: "null", stdout: "piped", stderr: "piped", detached: true },
    env: { NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1", ...job.environment },
  }).spawn();
  groups.add(child.pid);
  let output = "";
  const write = (text: string): void => {
    output += text;
    onOutput(text);
  };
  const reading = child.stdout.pipeThrough(new TextDecoderStream())
    .pipeTo(new WritableStream({ write }));
  let overrun: string | undefined;
  const limit = setTimeout(() => {
    overrun = `was killed, because it still ran after ${limitMs / 1000} s`;
    killGroup(child.pid);
  }, limitMs);
  const [{ success, code }, times] = await Promise.all([child.status, child.stderr.text()]);
  clearTimeout(limit);
  killGroup(child.pid);
  const drained = Promise.withResolvers<void>();
  const drainLimit = setTimeout(drained.resolve, DRAIN_MS_MAX);
  await Promise.race([reading, drained.promise]);
  clearTimeout(drainLimit);
  if (!success) write(`\n${job.name} ${overrun ?? `failed with status ${code}`}\n`);
  const { passed, failed, skipped } = countTests(output);
  const isUnmatched = job.args.includes("--filter") && passed + failed + skipped.length === 0;
  if (success && isUnmatched) write(`\n${job.name} has no test that matches its filter\n`);
  return {
    name: job.name,
    passed,
    failed: Math.max(failed, success && !isUnmatched ? 0 : 1),
    skipped,
    seconds: (performance.now() - startedMs) / 1000,
    cpuSeconds: [...times.matchAll(/(\d+)m([\d.]+)s/g)]
      .reduce((sum, [, minutes, seconds]) => sum + 60 * Number(minutes) + Number(seconds), 0),
    errors: (output.split(/^ ERRORS $/m)[1] ?? output.slice(-ERROR_CHARACTERS_SHOWN))
      .replaceAll(/((?:^ +at .*\n){2})(?: +at .*\n)+/gm, "$1")
      .slice(0, ERROR_CHARACTERS_SHOWN).trim(),
  };
}

/** For a runner that is interrupted: the terminal's signal does not reach the jobs' groups. */
export function killJobs(): void {
  for (const group of groups) killGroup(group);
}

function killGroup(group: number): void {
  groups.delete(group);
  try {
    Deno.kill(-group, "SIGKILL");
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
}

function countTests(output: string): Pick<Outcome, "passed" | "failed" | "skipped"> {
  const counts = [...output.matchAll(/^(?:ok|FAILED) \| (\d+) passed[^|]*\| (\d+) failed/gm)].at(
    -1,
  );
  return {
    passed: Number(counts?.[1] ?? 0),
    failed: Number(counts?.[2] ?? 0),
    skipped: [...output.matchAll(/^(.*) \.\.\. ignored \(/gm)].map(([, name = ""]) => name.trim()),
  };
}
