/**
 * The model as a live file, which uses the simulated disk as SQLite would. A generation is a file of
 * consecutive complete states; the last complete one is current. Disk mode appends a state for every
 * batch. RAM mode keeps the state in memory, which survives a process crash but not a power cut.
 */
import { assert, assertDefined } from "../../../src/base/errors/assert.ts";
import { FatalError, OperatingError } from "../../../src/base/errors/errors.ts";
import type {
  ApplyEntry,
  Blocked,
  Decision,
  EntryResult,
  Shortage,
} from "../../../src/node/ports/apply.ts";
import type { StateDigest } from "../../../src/node/ports/integrity.ts";
import type { File } from "../../../src/base/os/files/file_system.ts";
import type { PendingWrite } from "../../../src/state_machine/main/writes/pending_write.ts";
import type { WriterRequest } from "../../../src/state_machine/channels/writer_messages.ts";
import { planRun, type Run, runLongWrite, timeoutMsOf } from "./model_long_write.ts";
import {
  applyEntry,
  applyVersionOf,
  decodeModelCommand,
  decodeState,
  encodeState,
  lastWriteIndexOf,
  levelRaisedBy,
  loadOf,
  type ModelState,
} from "./model_state.ts";
import {
  notSimulated,
  readWhole,
  type SimBatchOutcome,
  type SimDatabase,
  type StateHost,
} from "./state_host.ts";
import { FEATURE_LEVEL_MIN } from "../../../src/command/feature_level.ts";

export class ModelDatabase implements SimDatabase {
  readonly #host: StateHost;
  #state: ModelState;
  /** Only in disk mode. */
  #file: File | undefined;
  #fileEnd = 0;
  #decision: Decision | undefined;
  #retriedIndex = 0;
  /** The last batch returned early. */
  #hasStopped = false;

  /** Opens the state that is `kept` in memory, or else the generation at `path`. */
  constructor(host: StateHost, path: string, kept: ModelState | undefined) {
    this.#host = host;
    const bytes = readWhole(host.fileSystem, path);
    let state: ModelState | undefined;
    for (let found = decodeState(bytes, 0); found !== undefined;) {
      if (state !== undefined && found.state.index <= state.index) break;
      state = found.state;
      this.#fileEnd += found.sizeBytes;
      found = decodeState(bytes, this.#fileEnd);
    }
    this.#state = assertDefined(kept ?? state, `ModelDatabase: no whole state in ${path}`);
    if (host.mode === "ram") return;
    this.#file = host.fileSystem.openSync(path, "write");
    // Rewrite the data: after a failed sync, another sync alone would not save it.
    this.#file.writeSync(bytes.subarray(0, this.#fileEnd), 0);
  }

  get state(): ModelState {
    return this.#state;
  }

  content(): Uint8Array {
    return encodeState(this.#state);
  }

  /** Corrupts the state, as a bad disk or a bug would. Becomes durable with the next batch. */
  taint(taint: number): void {
    this.#state = { ...this.#state, taint };
    this.#host.keepInMemory(this.#state);
  }

  digest(): StateDigest {
    const { index, digest, taint } = this.#state;
    return { index, resultChain: String(digest), content: `${digest}/${taint}` };
  }

  earlyResult(entry: ApplyEntry): string | undefined {
    const isLight = decodeModelCommand(entry)?.weight === "light" && !this.#poison(entry);
    const result = isLight ? resultOf({ entry, isAborted: false }) : undefined;
    return typeof result === "string" ? result : undefined;
  }

  notify(request: WriterRequest): void {
    if (request.kind === "retry") this.#retriedIndex = request.index;
    else this.#decision = request.kind === "decision" ? request.decision : notSimulated();
  }

  async sync(): Promise<number> {
    await this.#file?.syncData();
    return this.#state.index;
  }

  close(): void {
    this.#file?.close();
    this.#file = undefined;
  }

  /** Applies the entries up to one that is long, blocked or a load. That has a batch of its own. */
  async apply(entries: readonly ApplyEntry[], pending: PendingWrite): Promise<SimBatchOutcome> {
    if (entries[0]?.index !== this.#state.index + 1) {
      // This batch followed the entry at which the previous batch stopped. It will be sent again.
      assert(this.#hasStopped, "ModelDatabase: a batch is out of order");
      return this.#finish(entries, { count: 0 });
    }
    for (const [count, entry] of entries.entries()) {
      const { loadedFile, lastWriteIndexMax = Infinity } = loadOf(entry) ?? {};
      if (loadedFile !== undefined && count > 0) return this.#finish(entries, { count });
      if (loadedFile !== undefined && lastWriteIndexOf(this.#state) <= lastWriteIndexMax) {
        return { ...this.#finish(entries, { count }), awaitedFile: loadedFile };
      }
      const poison = this.#poison(entry);
      if (poison !== undefined) return this.#finish(entries, { count, blocked: poison });
      const run = this.#plan(entry);
      if (run.kind === "short") continue;
      if (run.kind === "blocked") {
        return this.#finish(entries, { count, blocked: blockedOn(entry, run.shortage) });
      }
      if (count > 0) return this.#finish(entries, { count });
      const end = await runLongWrite({
        host: this.#host,
        pending,
        index: entry.index,
        run,
        timeoutMs: timeoutMsOf(decodeModelCommand(entry)?.id ?? 0),
        isDecided: this.#decisionOn(entry) === "run",
      });
      const blocked = end === "commit" || end === "stopped" ? undefined : blockedOn(entry, end);
      if (blocked !== undefined) this.#host.count("shortages");
      return {
        ...this.#finish(entries, { count: end === "commit" ? 1 : 0, blocked }),
        wasLong: true,
      };
    }
    return this.#finish(entries, { count: entries.length });
  }

  /** Stops before an entry that is poison (A4b), or becomes so now. */
  #poison(entry: ApplyEntry): Blocked | undefined {
    const { poison, failingIds } = this.#host.crashFiles;
    const [decision, blocked] = [this.#decisionOn(entry), blockedOn(entry, undefined)];
    if (decision === "abort") return undefined;
    const isRetried = decision === "run" || entry.index === this.#retriedIndex;
    if (poison.has(entry.index) && !isRetried) return blocked;
    if (!failingIds.has(decodeModelCommand(entry)?.id ?? -1)) return undefined;
    this.#host.onFinished(entry.index);
    return { ...blocked, failure: "planted" };
  }

  #plan(entry: ApplyEntry): Run {
    const applyVersion = applyVersionOf(entry);
    if (this.#host.isOld && Math.max(applyVersion, levelRaisedBy(entry)) > FEATURE_LEVEL_MIN) {
      throw new FatalError(65, `Cannot apply entry ${entry.index}: it needs a newer build`);
    }
    const decision = this.#decisionOn(entry);
    const { weight = "light" } = decodeModelCommand(entry) ?? {};
    if (weight === "light" || decision === "abort") return { kind: "short" };
    const run = planRun(this.#host, { weight, isDecided: decision === "run" });
    if (run.kind !== "long") this.#host.onFinished(entry.index);
    return run;
  }

  #decisionOn({ index }: ApplyEntry): Decision["decision"] | undefined {
    return this.#decision?.index === index ? this.#decision.decision : undefined;
  }

  /** Commits the first `count` entries of a batch. */
  #finish(
    entries: readonly ApplyEntry[],
    { count, blocked }: { readonly count: number; readonly blocked?: Blocked | undefined },
  ): SimBatchOutcome {
    let state = this.#state;
    const steps = entries.slice(0, count).map((entry) => {
      const isAborted = this.#decisionOn(entry) === "abort";
      state = applyEntry(state, entry, { isAborted });
      return { entry, state, isAborted };
    });
    const isDiskFull = !this.#commit(state);
    this.#hasStopped = isDiskFull || count < entries.length;
    if (isDiskFull) return { answers: [], blocked: undefined, isDiskFull };
    for (const { entry, state, isAborted } of steps) {
      this.#host.onOutcome({ index: entry.index, isAborted });
      this.#host.onApplied(entry, state);
    }
    this.#state = state;
    this.#host.keepInMemory(state);
    return { answers: steps.map(resultOf), blocked, isDiskFull };
  }

  /** Disk mode: one commit per entry (A2), with its index. @returns false if the disk is full. */
  #commit(state: ModelState): boolean {
    if (this.#file === undefined || state === this.#state) return true;
    const bytes = encodeState(state);
    try {
      this.#file.writeSync(bytes, this.#fileEnd);
    } catch (error) {
      if (error instanceof OperatingError && error.code === "disk_full") return false;
      throw error;
    }
    this.#fileEnd += bytes.length;
    return true;
  }
}

function resultOf(
  { entry, isAborted }: { readonly entry: ApplyEntry; readonly isAborted: boolean },
): EntryResult | undefined {
  if (entry.format === undefined) return undefined;
  if (loadOf(entry) !== undefined) return { error: "changed meanwhile", code: "conflict" };
  const command = decodeModelCommand(entry);
  if (command === undefined) return "";
  if (isAborted) return { error: `aborted ${command.id}` };
  return command.fails ? { error: `failed ${command.id}` } : String(command.id);
}

function blockedOn({ index }: ApplyEntry, shortage: Shortage | undefined): Blocked {
  return { index, state: "blocked", shortage };
}
