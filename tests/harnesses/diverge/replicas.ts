/**
 * Runs one process per replica configuration and checks their reports for a failure: the first
 * checkpoint at which their states differ, a state machine error, or a write that one replica could
 * have aborted and another applied without a decision.
 */
import { assertDefined } from "../../../src/base/errors/assert.ts";
import type { Checkpoint, Job, Report } from "./job.ts";
import { type Manner, MANNERS } from "./manners.ts";

const MAIN = new URL("replica_process.ts", import.meta.url).pathname;

/**
 * A job takes a second or two of CPU time, so a process that uses this much is hung. CPU time is
 * independent of machine load; a separate wall-clock limit catches a process that sleeps forever.
 */
const JOB_PROCESSOR_MS_MAX = 60_000;
const JOB_MS_MAX = 1_200_000;
const LOOK_EVERY_MS = 2_000;
/** The kernel counts a process's time in hundredths of a second. */
const TICK_MS = 10;

/** The CPU time that a process has used; 0 if it has exited. */
function processorMs(pid: number): number {
  try {
    const text = Deno.readTextFileSync(`/proc/${pid}/stat`);
    // The name may contain anything, so parse after it, from field 3. utime is field 14, stime 15.
    const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
    return (Number(fields[11]) + Number(fields[12])) * TICK_MS;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return 0;
    throw error;
  }
}

/** A process that runs jobs one at a time and is replaced when it exits. */
class ReplicaProcess {
  readonly #start: () => Deno.ChildProcess;
  #process: Deno.ChildProcess;
  #writer: WritableStreamDefaultWriter<Uint8Array>;
  #reader: ReadableStreamDefaultReader<string>;
  #rest = "";
  #last: Promise<unknown> = Promise.resolve();

  constructor(number: number, manner: Manner, [program = "", ...first]: readonly string[]) {
    const command = new Deno.Command(program, {
      args: [...first, "run", "-A", "--no-check", "--no-lock", "--no-prompt", MAIN, String(number)],
      env: { ...manner.environment },
      stdin: "piped",
      stdout: "piped",
      stderr: "inherit",
    });
    this.#start = () => command.spawn();
    this.#process = this.#start();
    this.#writer = this.#process.stdin.getWriter();
    this.#reader = readerOf(this.#process);
  }

  /** Queues a job after the earlier ones. */
  run(job: Job): Promise<Report> {
    const report = this.#last.then(() => this.#run(job));
    this.#last = report;
    return report;
  }

  /** A process that crashes or hangs on its job is reported as broken. */
  async #run(job: Job): Promise<Report> {
    let isLate = false;
    const process = this.#process;
    const beginMs = performance.now();
    const usedMs = processorMs(process.pid);
    const timer = setInterval(() => {
      isLate = processorMs(process.pid) - usedMs > JOB_PROCESSOR_MS_MAX ||
        performance.now() - beginMs > JOB_MS_MAX;
      if (isLate) process.kill("SIGKILL");
    }, LOOK_EVERY_MS);
    try {
      await this.#writer.write(new TextEncoder().encode(`${JSON.stringify(job)}\n`));
      const line = await this.#line();
      if (line !== undefined) return JSON.parse(line) as Report;
    } finally {
      clearInterval(timer);
    }
    const status = await process.status;
    this.#rest = "";
    this.#process = this.#start();
    this.#writer = this.#process.stdin.getWriter();
    this.#reader = readerOf(this.#process);
    const error = isLate ? "it does not end" : `its process ended with ${status.code}`;
    return { ...NOTHING, error };
  }

  /** The next line; undefined at the end. */
  async #line(): Promise<string | undefined> {
    for (;;) {
      const end = this.#rest.indexOf("\n");
      if (end >= 0) {
        const line = this.#rest.slice(0, end);
        this.#rest = this.#rest.slice(end + 1);
        return line;
      }
      const { done, value } = await this.#reader.read();
      if (done) return undefined;
      this.#rest += value;
    }
  }

  async close(): Promise<void> {
    await this.#writer.close();
    await this.#process.status;
  }
}

const NOTHING: Report = {
  checkpoints: [],
  faults: [],
  entryCount: 0,
  statementCount: 0,
  counts: {},
  deeds: [],
  longWrites: { decisions: [], abortable: [] },
  transactions: {},
};

function readerOf(process: Deno.ChildProcess): ReadableStreamDefaultReader<string> {
  return process.stdout.pipeThrough(new TextDecoderStream()).getReader();
}

/** How a job failed. */
export interface Failure {
  /** The class of failure. */
  readonly kind: "broken" | "damaged" | "entries" | "content" | "results" | "margin";
  readonly text: string;
  /** The entry after which it was detected. */
  readonly number: number;
  /** Tables that differ. */
  readonly tables: readonly string[];
}

/** The outcome of a job on all replicas. */
export interface Outcome {
  readonly reports: readonly Report[];
  readonly failure: Failure | undefined;
}

export class Replicas implements AsyncDisposable {
  readonly #processes: readonly ReplicaProcess[];

  /** @param denos for each manner, the command that runs Deno, if not this one. */
  constructor(denos: readonly (readonly string[])[] = []) {
    this.#processes = MANNERS.map((manner, number) =>
      new ReplicaProcess(number, manner, denos[number] ?? [Deno.execPath()])
    );
  }

  /** Runs a job on the leader and then on the others, each after its earlier jobs. */
  async run(job: Job): Promise<Outcome> {
    const [leader, ...followers] = this.#processes;
    const first = await assertDefined(leader, "Replicas: no manners").run(job);
    // Without the leader's decisions, an endless write would hang the others.
    if (first.error !== undefined) return { reports: [first], failure: judge([first]) };
    const told = {
      ...job,
      decisions: first.longWrites.decisions,
      transactions: first.transactions,
    };
    const reports = [first, ...await Promise.all(followers.map((process) => process.run(told)))];
    return { reports, failure: judge(reports) };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#processes.map((process) => process.close()));
  }
}

function judge(reports: readonly Report[]): Failure | undefined {
  const first = reports[0];
  if (first === undefined) return undefined;
  const count = Math.min(...reports.map(({ checkpoints }) => checkpoints.length));
  for (let at = 0; at < count; at++) {
    const failure = compare(reports.map(({ checkpoints }) => checkpoints[at]));
    const margin = checkMargin(reports, first.checkpoints[at]);
    // Either may be the cause of the other.
    if (failure && margin) return { ...failure, text: `${failure.text}. ${margin.text}` };
    if (failure ?? margin) return failure ?? margin;
  }
  for (const [at, { error, faults }] of reports.entries()) {
    const name = MANNERS[at]?.name ?? "";
    const number = first.checkpoints.at(-1)?.number ?? 0;
    if (error !== undefined) {
      return { kind: "broken", text: `${name} broke: ${error}`, number, tables: [] };
    }
    if (faults.length > 0) {
      const text = `${name} is damaged: ${faults.slice(0, 3).join("; ")}`;
      return { kind: "damaged", text, number, tables: [] };
    }
  }
  return undefined;
}

/** The safety margin of long writes (A4): what is abortable on one replica is decided on all. */
function checkMargin(
  reports: readonly Report[],
  upTo: Checkpoint | undefined,
): Failure | undefined {
  if (upTo === undefined) return undefined;
  const decided = reports.map(({ longWrites }) =>
    new Set(longWrites.decisions.map(({ index }) => index))
  );
  for (const [at, { longWrites }] of reports.entries()) {
    for (const index of longWrites.abortable.filter((index) => index <= upTo.appliedIndex)) {
      const other = decided.findIndex((indexes) => !indexes.has(index));
      if (other < 0) continue;
      const text = `The write at index ${index} is abortable on ${MANNERS[at]?.name}, ` +
        `but needed no decision on ${MANNERS[other]?.name}`;
      return { kind: "margin", text, number: upTo.number, tables: [] };
    }
  }
  return undefined;
}

function compare(checkpoints: readonly (Checkpoint | undefined)[]): Failure | undefined {
  const [first, ...others] = checkpoints;
  if (first === undefined) return undefined;
  const { number } = first;
  for (const [at, other] of others.entries()) {
    if (other === undefined) continue;
    const who = `${MANNERS[0]?.name} and ${MANNERS[at + 1]?.name}`;
    const behind = `behind entry ${number}`;
    if (other.entryChain !== first.entryChain) {
      return { kind: "entries", text: `Entries of ${who} differ ${behind}`, number, tables: [] };
    }
    const names = new Set([...Object.keys(first.hashes), ...Object.keys(other.hashes)]);
    // The result chain is stored in one of Dust's tables, which differs whenever results do.
    const tables = [...names].filter((name) => first.hashes[name] !== other.hashes[name]);
    const theirs = tables.filter((name) => !name.startsWith("sqlite_dust"));
    if (theirs.length > 0) {
      const text = `Content of ${who} differs ${behind}: ${theirs.join(", ")}`;
      return { kind: "content", text, number, tables: theirs };
    }
    if (other.resultChain !== first.resultChain || tables.length > 0) {
      const text = `Results of ${who} differ ${behind}${tables.length > 0 ? `: ${tables}` : ""}`;
      return { kind: "results", text, number, tables };
    }
  }
  return undefined;
}
