/**
 * The messages between the main thread and the writer thread. Every request with an `id` gets one
 * reply with that id, in order. No message follows `fatal`.
 *
 * Results are sent as one string with a table of lengths, because cloning many small strings costs
 * more than applying the entries.
 */
import type { PackedError } from "../../base/errors/packed_error.ts";
import type { Repair } from "../../node/ports/copies_port.ts";
import type { Blocked, CostlyWork, Decision, EntryResult } from "../../node/ports/apply.ts";
import type { DatabaseWrite, WrittenTables } from "../../node/ports/named_databases.ts";
import type { PageCounts } from "../../node/ports/queries.ts";
import type { StepOutcome } from "../../node/ports/step.ts";
import type { LibraryLocation } from "../../sqlite/library_location.ts";
import type { CatalogChange, CatalogRecord, ReplayScope } from "../catalog/catalog.ts";
import type { ConnectionBudget } from "../shared/connections/connection_budget.ts";
import type { LongWriteReport } from "./supervisor.ts";
import type { WriterNotice } from "./writer_notice.ts";

/** The file of a load or a fork (S6), which the main thread has handed over. */
export interface StagedFile {
  readonly name: string;
  readonly path: string;
}

/** SQLite's `synchronous` setting. `off` is for files that need not survive a power cut. */
export type Synchronous = "off" | "normal" | "full";

export interface WriterFailure {
  readonly kind: "fatal";
  readonly error: PackedError;
  readonly isEntryAtFault: boolean;
}

/** Entries (apply_batch.ts) or steps (step_batch.ts). The buffer is transferred. */
export interface BatchRequest {
  readonly kind: "apply" | "step";
  readonly id: number;
  readonly batch: ArrayBuffer;
}

/** To the writer. */
export type WriterRequest =
  | {
    readonly kind: "open";
    readonly id: number;
    readonly library: LibraryLocation;
    readonly path: string;
    readonly dataDirectory: string;
    readonly catalog: CatalogRecord | undefined;
    readonly replay?: ReplayScope | undefined;
    readonly synchronous: Synchronous;
    /** Whether the file is on tmpfs. */
    readonly isRam: boolean;
    /** `--cache-size`; 0 for the default. */
    readonly cacheBytes: number;
    readonly budget: ConnectionBudget;
    /** The gate that every read must pass (shared/connections/read_gate.ts). */
    readonly gate: SharedArrayBuffer;
    /** The watchdog's heartbeat (channels/watchdog.ts). */
    readonly watch: SharedArrayBuffer;
    /** The counters of /debug/vars (telemetry/statement_counters.ts). */
    readonly counters: SharedArrayBuffer;
    /** Signals for a long write (channels/supervisor.ts). */
    readonly signal: SharedArrayBuffer;
    /** Delays the commit of an entry that is not durable yet (commit_hold.ts). */
    readonly hold: SharedArrayBuffer;
    /** Shared memory for small batches and their replies (writer_mailbox.ts). */
    readonly mailbox: SharedArrayBuffer;
    /** Entries that crashed or hung earlier processes (crash-loop breaker, A4b). */
    readonly poisonIndexes: readonly number[];
  }
  | BatchRequest
  | { readonly kind: "rollback"; readonly transactionId: number }
  | { readonly kind: "staged"; readonly file: StagedFile }
  | { readonly kind: "retry"; readonly index: number }
  | { readonly kind: "decision"; readonly decision: Decision }
  | {
    readonly kind: "repair";
    readonly id: number;
    readonly database: number;
    readonly repair: Repair;
  }
  | { readonly kind: "sync"; readonly id: number }
  | { readonly kind: "stats"; readonly id: number }
  | { readonly kind: "close"; readonly id: number };

/** The position of the database as of the last commit. */
export interface WriterState {
  readonly index: number;
  readonly term: number;
  readonly entryChain: string;
  /** Undefined while the default database is ahead of `index`, after a restart (D9). */
  readonly resultChain: string | undefined;
  /** Set only if it has changed since the last reply. */
  readonly configuration: Uint8Array | undefined;
  /** The member table, likewise. */
  readonly members: Uint8Array | undefined;
  /** The cluster's feature level (F1), likewise. */
  readonly featureLevel: number | undefined;
  /** The replicated time (T1) of the last entry, in Unix milliseconds. */
  readonly timeMs: number;
}

/** From the writer. */
export type WriterReply =
  | {
    readonly kind: "opened";
    readonly id: number;
    readonly state: WriterState;
    readonly cpuClockId: number | undefined;
  }
  | {
    readonly kind: "applied";
    readonly id: number;
    readonly state: WriterState;
    readonly answers: PackedResults;
    /** Of the default database. */
    readonly written: WrittenTables;
    readonly changes?: readonly CatalogChange[] | undefined;
    readonly writes?: readonly DatabaseWrite[] | undefined;
    readonly blocked: Blocked | undefined;
    readonly awaitedFile?: string | undefined;
    readonly awaitedDatabase?: number | undefined;
    /** @see BatchOutcome.damage */
    readonly damage?: string | undefined;
    /** Whether a `long` message was sent during the batch. */
    readonly wasLong: boolean;
    readonly costMs: number;
    readonly costly?: readonly CostlyWork[] | undefined;
    readonly isDiskFull: boolean;
    /** False when free space is low (error classes, A3). */
    readonly hasFreeSpace: boolean;
  }
  | { readonly kind: "long"; readonly report: LongWriteReport }
  | {
    readonly kind: "stepped";
    readonly id: number;
    readonly outcomes: readonly WriterStepOutcome[];
    readonly costly?: readonly CostlyWork[] | undefined;
  }
  | { readonly kind: "repaired"; readonly id: number } & Repaired
  | { readonly kind: "synced"; readonly id: number } & Synced
  | { readonly kind: "stats"; readonly id: number; readonly stats: WriterStats }
  | { readonly kind: "closed"; readonly id: number; readonly catalog: CatalogRecord | undefined }
  /** Reads have blocked WAL truncation for too long. The oldest should be interrupted. */
  | { readonly kind: "blocked_by_readers"; readonly database: number }
  | { readonly kind: "notice"; readonly notice: WriterNotice }
  | WriterFailure;

/** `damaged` concerns the file of a named database. */
export type WriterStepOutcome = StepOutcome | { readonly kind: "damaged"; readonly cause: string };

export interface Repaired {
  readonly isDone: boolean;
  readonly changes: readonly CatalogChange[] | undefined;
}

export interface Synced {
  /** The durable index of the default database; undefined when the disk is full. */
  readonly index: number | undefined;
  readonly catalog?: CatalogRecord | undefined;
}

/** The reply to a batch. */
export type AppliedReply = WriterReply & { readonly kind: "applied" };

export type BatchReply = WriterReply & { readonly kind: "applied" | "stepped" };

/** Statistics that only the writer has. */
export interface WriterStats {
  readonly databaseBytes: number;
  readonly walBytes: number;
  readonly pages: PageCounts;
  readonly lastWriteIndex: number;
  readonly foreignKeys: boolean;
  readonly hasChecksums: boolean;
  readonly resultChain: string;
  readonly lastTimeMs: number;
  /** As in `AppliedReply`. */
  readonly hasFreeSpace: boolean;
}

/** Results as one string with a length per entry. Unusual or large results are sent separately. */
export interface PackedResults {
  readonly text: string;
  /** The length of each result's text, or `NO_TEXT`. */
  readonly lengths: Int32Array<ArrayBuffer>;
  /** Results that are large or not strings, with their positions. */
  readonly others: readonly (readonly [place: number, answer: EntryResult])[];
}

const NO_TEXT = -1;
/** Longer results are not concatenated, because V8 limits strings to 512 MiB. */
const PACKED_LENGTH_MAX = 64 * 1024;
const NO_OTHERS: PackedResults["others"] = [];

export function packResults(answers: readonly (EntryResult | undefined)[]): PackedResults {
  const lengths = new Int32Array(answers.length);
  const parts: string[] = [];
  let others: [number, EntryResult][] | undefined;
  for (let at = 0; at < answers.length; at++) {
    const answer = answers[at];
    if (typeof answer === "string" && answer.length <= PACKED_LENGTH_MAX) {
      lengths[at] = answer.length;
      parts.push(answer);
      continue;
    }
    lengths[at] = NO_TEXT;
    if (answer !== undefined) (others ??= []).push([at, answer]);
  }
  const text = parts.length === 1 ? parts[0] ?? "" : parts.join("");
  return { text, lengths, others: others ?? NO_OTHERS };
}

export function unpackResults(packed: PackedResults): (EntryResult | undefined)[] {
  const { text, lengths, others } = packed;
  const answers: (EntryResult | undefined)[] = new Array(lengths.length);
  let at = 0;
  for (let entry = 0; entry < lengths.length; entry++) {
    const length = lengths[entry] as number;
    answers[entry] = length === NO_TEXT ? undefined : text.substring(at, at + length);
    if (length !== NO_TEXT) at += length;
  }
  for (const [place, answer] of others) answers[place] = answer;
  return answers;
}

/** The total length of the large results. */
export function largeLength({ others }: PackedResults): number {
  return others.reduce(
    (sum, [, answer]) => sum + (typeof answer === "string" ? answer.length : 0),
    0,
  );
}

const UNCHANGED_FIELDS = { configuration: undefined, members: undefined, featureLevel: undefined };

/** The first line of a mailbox reply. The results follow it. */
type PlainHead = readonly [
  index: number,
  term: number,
  entryChain: string,
  resultChain: string,
  timeMs: number,
  lengths: readonly number[],
  written: WrittenTables,
  costMs: number,
  writes: readonly DatabaseWrite[] | null,
];

/** Encodes a batch's reply for the mailbox. Undefined if it has any rarely used field set. */
export function writePlainReply(reply: BatchReply): string | undefined {
  if (reply.costly !== undefined) return undefined;
  if (reply.kind === "stepped") {
    const isLarge = reply.outcomes.some((outcome) =>
      outcome.kind === "ran" &&
      outcome.results.some((each) => typeof each !== "string" || each.length > PACKED_LENGTH_MAX)
    );
    return isLarge ? undefined : packOutcomes(reply.outcomes);
  }
  const { state, answers, blocked, wasLong, isDiskFull, hasFreeSpace } = reply;
  const { index, term, entryChain, resultChain, timeMs, configuration, members, featureLevel } =
    state;
  const isPlain = configuration === undefined && members === undefined &&
    featureLevel === undefined && hasFreeSpace &&
    answers.others.length === 0 && blocked === undefined && reply.awaitedFile === undefined &&
    !wasLong && !isDiskFull && reply.changes === undefined && reply.damage === undefined;
  if (!isPlain || resultChain === undefined) return undefined;
  const { text, lengths } = answers;
  const head: PlainHead = [
    index,
    term,
    entryChain,
    resultChain,
    timeMs,
    [...lengths],
    reply.written,
    reply.costMs,
    reply.writes ?? null,
  ];
  return `${JSON.stringify(head)}\n${text}`;
}

/** Decodes the output of `writePlainReply`. */
export function readPlainReply(
  { kind, id }: Pick<BatchRequest, "kind" | "id">,
  plain: string,
): BatchReply {
  if (kind === "step") return { kind: "stepped", id, outcomes: unpackOutcomes(plain) };
  const headEnd = plain.indexOf("\n");
  const text = plain.slice(headEnd + 1);
  const [index, term, entryChain, resultChain, timeMs, lengths, written, costMs, writes] = JSON
    .parse(
      plain.slice(0, headEnd),
    ) as PlainHead;
  return {
    kind: "applied",
    id,
    state: { index, term, entryChain, resultChain, timeMs, ...UNCHANGED_FIELDS },
    answers: { text, lengths: Int32Array.from(lengths), others: NO_OTHERS },
    written,
    ...writes && { writes },
    blocked: undefined,
    wasLong: false,
    costMs,
    isDiskFull: false,
    hasFreeSpace: true,
  };
}

/** A step that has run becomes a list, because the names of its fields take longer to parse than the values. */
function packOutcomes(outcomes: readonly WriterStepOutcome[]): string {
  return JSON.stringify(outcomes.map((step) =>
    step.kind !== "ran" ? step : [
      step.results,
      step.marks,
      step.connection,
      step.rowids,
      step.held,
      step.nowMs,
      step.isOvertaken,
      step.sinceIndex,
      step.lastWriteIndex,
      step.isCheap,
      step.isOver,
      step.digest?.high,
      step.digest?.low,
    ]
  ));
}

function unpackOutcomes(text: string): readonly WriterStepOutcome[] {
  return JSON.parse(text).map((step: unknown): WriterStepOutcome =>
    !Array.isArray(step) ? step as WriterStepOutcome : {
      kind: "ran",
      results: step[0],
      marks: step[1],
      connection: step[2] ?? undefined,
      rowids: step[3],
      held: step[4],
      nowMs: step[5],
      isOvertaken: step[6],
      sinceIndex: step[7],
      lastWriteIndex: step[8],
      isCheap: step[9],
      isOver: step[10],
      digest: step[11] === null ? undefined : { high: step[11], low: step[12] },
    }
  );
}
