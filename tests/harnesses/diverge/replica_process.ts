/**
 * The process for one replica configuration: `replica_process.ts NUMBER`. It reads jobs from
 * standard input, applies each to a fresh state machine, and writes a report; each is one line of
 * JSON. Time zone, locale and CPU features are those of the process. SQLite's own clock, which no
 * write may see, is set to another year.
 */
import { entryChainText } from "../../../src/base/checksums/entry_chain.ts";
import { logIndex, term } from "../../../src/base/names/ids.ts";
import { linesOf } from "../../../src/base/formats/text_lines.ts";
import type { ApplyEntry, EntryResult } from "../../../src/node/ports/apply.ts";
import { ClockVfs } from "../../../src/sqlite/hooks/clock_vfs.ts";
import { cString } from "../../../src/sqlite/library.ts";
import { testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import { contentHashes, contentRows, integrityFaults } from "./content_hash.ts";
import {
  encodeEntry,
  type GeneratedEntry,
  type GeneratedStatement,
  generateLog,
} from "./generated_log.ts";
import type { Checkpoint, Job, Report } from "./job.ts";
import { type Manner, MANNERS, placeOf } from "./manners.ts";
import { formatOf, Replica } from "./replica.ts";

/** Index of the genesis, which the first state already contains. */
const GENESIS = 1;

/** Everything that uses SQLite's default clock from here on sees another year. */
function skewDefaultClock(offsetMs: number): void {
  const library = testLibrary();
  const clock = new ClockVfs(library, "skewed");
  clock.setTimeMs(Date.now() + offsetMs);
  const { symbols } = library;
  symbols.sqlite3_vfs_register(
    symbols.sqlite3_vfs_find(Deno.UnsafePointer.of(cString(clock.name))),
    1,
  );
}

let drawn: { readonly name: string; readonly entries: GeneratedEntry[] } | undefined;

/** A job's full log. Shrinking requests the same one repeatedly. */
function logOf({ seed, statementCount }: Job): GeneratedEntry[] {
  const name = `${seed} ${statementCount}`;
  if (drawn?.name !== name) drawn = { name, entries: generateLog(seed, statementCount) };
  return drawn.entries;
}

/** The entries of a job, in order; omitted ones are undefined. */
function entriesOf(job: Job): (GeneratedEntry | undefined)[] {
  const entries = logOf(job);
  if (job.kept === undefined) return entries;
  const kept = new Map(job.kept.map(({ number, statements }) => [number, statements]));
  return entries.map((entry) => {
    const numbers = kept.get(entry.number);
    if (numbers === undefined) return undefined;
    const statements = numbers.map((at) => entry.statements[at])
      .filter((statement) => statement !== undefined);
    return { ...entry, statements };
  });
}

class Counter {
  readonly counts: Record<string, [number, number]> = {};

  /** Counts an entry's results. */
  add(entry: GeneratedEntry, answer: EntryResult | undefined): void {
    const results = typeof answer === "string" ? JSON.parse(answer) : [];
    if (entry.key !== undefined) this.#one({ marks: ["idempotency key"] }, {});
    if (entry.connection !== undefined) this.#one({ marks: ["connection"] }, {});
    if (entry.isInteractive) {
      this.#one({ marks: ["interactive"] }, results[entry.statements.length]);
    }
    const run = entry.statements.filter(({ sql }) => sql !== "");
    run.forEach((statement, at) => this.#one(statement, results[at]));
  }

  #one(
    { marks }: Pick<GeneratedStatement, "marks">,
    result: { readonly error?: string } | undefined,
  ): void {
    const isOk = result !== undefined && result.error === undefined;
    for (const mark of marks) (this.counts[mark] ??= [0, 0])[isOk ? 0 : 1]++;
  }
}

/** Applies a job's log to a new replica. */
class Run {
  readonly #job: Job;
  readonly #manner: Manner;
  readonly #replica: Replica;
  readonly #checkpoints: Checkpoint[] = [];
  readonly #counter = new Counter();
  readonly #transactions: Record<number, string>;
  #waiting: GeneratedEntry[] = [];
  #entryCount = 0;
  #statementCount = 0;

  constructor(job: Job, manner: Manner, replica: Replica) {
    this.#job = job;
    this.#manner = manner;
    this.#replica = replica;
    this.#transactions = { ...job.transactions };
  }

  async run(): Promise<Report> {
    const replica = this.#replica;
    let faults: readonly string[] = [];
    let error: string | undefined;
    let rows: readonly string[] | undefined;
    try {
      await this.#applyAll();
      faults = integrityFaults(replica.path);
      if (this.#job.table !== undefined) rows = contentRows(replica.path, this.#job.table);
    } catch (caught) {
      error = caught instanceof Error ? caught.stack ?? caught.message : String(caught);
    }
    return {
      checkpoints: this.#checkpoints,
      faults,
      ...(error === undefined ? {} : { error }),
      entryCount: this.#entryCount,
      statementCount: this.#statementCount,
      counts: this.#counter.counts,
      deeds: [...replica.decisions.deeds, ...replica.deeds],
      longWrites: replica.decisions.summary,
      transactions: this.#transactions,
      ...(rows === undefined ? {} : { rows }),
    };
  }

  async #applyAll(): Promise<void> {
    const entries = entriesOf(this.#job);
    for (const [number, entry] of entries.entries()) {
      if (entry?.isInteractive && this.#job.transactions === undefined) await this.#transact(entry);
      if (entry !== undefined) this.#waiting.push(entry);
      const isCheckpoint = (number + 1) % this.#job.every === 0 || number === entries.length - 1;
      if (!isCheckpoint && !this.#replica.endsBatch(number)) continue;
      const isEmpty = this.#waiting.length === 0;
      this.#flush(number);
      if (!isEmpty) this.#replica.rest(number);
      if (isCheckpoint) this.#checkpoints.push(this.#checkpoint(number));
    }
  }

  /** As under the write lock, all earlier entries are applied first. */
  async #transact(entry: GeneratedEntry): Promise<void> {
    this.#flush(entry.number - 1);
    const { payload, results } = await this.#replica.transact(entry);
    this.#transactions[entry.number] = payload.toHex();
    this.#counter.add(entry, `[${results.join()}]`);
  }

  #payloadOf(entry: GeneratedEntry): Uint8Array {
    const hex = this.#transactions[entry.number];
    return hex === undefined ? encodeEntry(entry) : Uint8Array.fromHex(hex);
  }

  #flush(number: number): void {
    const batch = this.#waiting;
    if (batch.length === 0) return;
    this.#waiting = [];
    const from = this.#replica.record.appliedIndex + 1;
    const entries = batch.map((entry, at): ApplyEntry => ({
      index: logIndex(from + at),
      term: term(GENESIS),
      kind: "normal",
      payload: this.#payloadOf(entry),
      format: formatOf(this.#manner),
      configuration: undefined,
    }));
    const answers = this.#replica.apply(entries, number);
    this.#entryCount += batch.length;
    batch.forEach((entry, at) => {
      this.#statementCount += entry.statements.length;
      if (this.#manner.answers !== "plain") return;
      if (entry.isInteractive) assertNoConflict(entry, answers[at]);
      else this.#counter.add(entry, answers[at]);
    });
  }

  #checkpoint(number: number): Checkpoint {
    const { record, path } = this.#replica;
    return {
      number,
      appliedIndex: record.appliedIndex,
      entryChain: entryChainText(record.entryChain),
      resultChain: entryChainText(record.resultChain),
      hashes: contentHashes(path),
    };
  }
}

/** Nothing came between the transaction and its entry, so the entry must give the same results. */
function assertNoConflict({ number }: GeneratedEntry, answer: EntryResult | undefined): void {
  if (typeof answer !== "object" || !("error" in answer)) return;
  throw new Error(`The interactive transaction of entry ${number} did not commit: ${answer.error}`);
}

async function runJob(job: Job, manner: Manner): Promise<Report> {
  const folder = Deno.makeTempDirSync({
    dir: placeOf(manner, job.seed).parent,
    prefix: "dust-diverge-",
  });
  try {
    using replica = new Replica({ manner, folder, seed: job.seed, told: job.decisions });
    return await new Run(job, manner, replica).run();
  } finally {
    Deno.removeSync(folder, { recursive: true });
  }
}

async function main(): Promise<void> {
  const manner = MANNERS[Number(Deno.args[0])];
  if (manner === undefined) throw new RangeError("Cannot find the manner");
  // A log produces thousands of errors whose stack traces are not needed.
  Error.stackTraceLimit = 4;
  // As the writer's thread does.
  Deno.env.set("TZ", "UTC");
  skewDefaultClock(manner.clockOffsetMs);
  for await (const line of linesOf(Deno.stdin.readable)) {
    const report = JSON.stringify(await runJob(JSON.parse(line) as Job, manner));
    const bytes = new TextEncoder().encode(`${report}\n`);
    for (let at = 0; at < bytes.length;) at += Deno.stdout.writeSync(bytes.subarray(at));
  }
}

if (import.meta.main) await main();
