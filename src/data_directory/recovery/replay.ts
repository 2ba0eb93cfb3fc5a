/**
 * Applies entries without a cluster, for quorum recovery (M3) and to restore a history. Where an entry
 * needs a decision (long writes, A4), a recorded one holds, because clients may have seen its outcome.
 * Without one, this node decides as a leader would.
 */
import { assert } from "../../base/errors/assert.ts";
import { FatalError, OperatingError } from "../../base/errors/errors.ts";
import { type LogIndex, logIndex } from "../../base/names/ids.ts";
import { APPLY_BATCH_BYTES_MAX } from "../../base/limits.ts";
import { CRASH_REASON } from "../../command/command.ts";
import { switchDatabase } from "../../node/loop/log/database_switch.ts";
import type { ApplyEntry, ApplyOutcome, Blocked, Decision } from "../../node/ports/apply.ts";
import { abortOf, decide } from "../../node/loop/apply/decision_rule.ts";
import { DecisionSearch } from "../../node/loop/apply/decision_search.ts";
import type { Clock } from "../../base/os/clock.ts";
import { isExtensionsEntry } from "../../state_machine/main/writes/extensions.ts";
import { isCompareEntry } from "../../state_machine/main/integrity/comparisons.ts";
import type { OpenedData } from "../data_directory.ts";

const POLL_MS = 50;

export interface ReplayOptions extends Pick<OpenedData, "log" | "stateMachine"> {
  readonly clock: Clock;
  /** How long a write without a `db_timeout` may run. */
  readonly maxWriteMs: number;
}

export interface BatchOptions extends Omit<ReplayOptions, "log"> {
  readonly findDecision: (index: LogIndex) => Promise<Decision | undefined>;
}

/** Applies all remaining log entries, committed or not. */
export async function replayLog(options: ReplayOptions): Promise<void> {
  const { log, stateMachine } = options;
  const batchOptions = { ...options, findDecision: (at: LogIndex) => findDecision(at, options) };
  while (stateMachine.applied.index < log.lastIndex) {
    const from = logIndex(stateMachine.applied.index + 1);
    const to = logIndex(log.lastIndex + 1);
    // The old cluster's membership is discarded.
    const entries = (await log.read({ from, to, sizeBytesMax: APPLY_BATCH_BYTES_MAX }))
      .map((entry): ApplyEntry => ({ ...entry, format: undefined, configuration: undefined }));
    const { awaitedFile, awaitedDatabase, appliedIndex, diskFull } = await replayBatch(
      entries,
      batchOptions,
    );
    if (diskFull) throw new FatalError(74, "Cannot recover: the disk is full");
    const next = entries[appliedIndex + 1 - from];
    // The other databases are recovered without one whose file is damaged or missing.
    if (awaitedFile !== undefined && awaitedDatabase) {
      const missed = awaitedFile === "" ? {} : { missedIndex: appliedIndex + 1 };
      await stateMachine.copies.repair(awaitedDatabase, { kind: "release", ...missed });
    } else if (awaitedFile !== undefined && next !== undefined) {
      await load(next, awaitedFile, options);
    }
  }
}

/**
 * Applies the entries or a prefix of them. The caller continues after the applied index.
 * @throws {OperatingError} `bad_request` if the default database is damaged.
 */
export async function replayBatch(
  entries: readonly ApplyEntry[],
  options: BatchOptions,
): Promise<ApplyOutcome> {
  const { stateMachine, maxWriteMs } = options;
  stateMachine.pending.setLongWriteLimits({ othersMemoryBytes: Infinity, timeMs: maxWriteMs });
  // Later entries wait for these, and one that is suspected of a crash runs alone.
  const cut = entries.findIndex((entry) =>
    isExtensionsEntry(entry) || isCompareEntry(entry) ||
    stateMachine.crashes.isSuspect(entry.index)
  );
  const outcome = await applyBatch(cut < 0 ? entries : entries.slice(0, cut || 1), options);
  const { cause } = stateMachine.named.defaultDamage;
  if (cause !== undefined) throw new OperatingError("bad_request", `Cannot use ${cause}`);
  if (outcome.blocked !== undefined) await unblock(outcome.blocked, options);
  return outcome;
}

/** Switches to the file of a load (S6), as node/requests/load/load_switch.ts does. */
async function load(
  entry: ApplyEntry,
  name: string,
  { log, stateMachine }: ReplayOptions,
): Promise<void> {
  const { loads } = stateMachine;
  if (!loads.stagedNames.includes(name)) {
    throw new FatalError(
      65,
      `Cannot recover from this node: entry ${entry.index} loads a database file that it has not received; ` +
        "recover from another node, or restore a backup",
    );
  }
  const { snapshot } = await loads.install(entry, name);
  await switchDatabase({ log, stateMachine }, snapshot, { onRecorded: () => loads.remove(name) });
}

/** Applies a batch, and decides on its long write if it has one. */
async function applyBatch(
  batch: readonly ApplyEntry[],
  options: BatchOptions,
): Promise<ApplyOutcome> {
  const { stateMachine, clock, maxWriteMs } = options;
  const applied = stateMachine.apply(batch);
  let isSearched = false;
  for (;;) {
    const outcome = await Promise.race([applied, clock.sleep(POLL_MS)]);
    if (outcome !== undefined) return outcome;
    const long = stateMachine.pending.longWrite;
    if (long === undefined) continue;
    const logged = isSearched ? undefined : await options.findDecision(long.index);
    isSearched = true;
    const decision = logged ??
      decide(long, { nowMs: clock.monotonicMs(), maxWriteMs, isCanceled: false });
    if (decision === undefined) continue;
    stateMachine.decision(decision);
    return await applied;
  }
}

async function unblock(blocked: Blocked, options: BatchOptions): Promise<void> {
  const { stateMachine, maxWriteMs } = options;
  const { index, shortage } = blocked;
  const logged = await options.findDecision(index);
  if (blocked.failure !== undefined && logged?.decision !== "abort") {
    throw new FatalError(74, `Cannot apply entry ${index}: ${blocked.failure}`);
  }
  if (logged !== undefined) return stateMachine.decision(logged);
  const { crashes } = stateMachine;
  if (crashes.mayAbort(index)) return stateMachine.decision(abortOf(index, CRASH_REASON));
  if (shortage === undefined && crashes.poisonState(index) !== undefined) {
    return stateMachine.retry(index);
  }
  const decision = decide(blocked, { nowMs: 0, maxWriteMs, isCanceled: false });
  assert(decision !== undefined, "unblock: no decision on a blocked entry");
  stateMachine.decision(decision);
}

function findDecision(
  index: LogIndex,
  { log, stateMachine }: ReplayOptions,
): Promise<Decision | undefined> {
  return new Promise((onFound, onFatal) => {
    const mayObey = ({ decision }: Decision): boolean =>
      decision === "abort" || !stateMachine.crashes.mayAbort(index);
    const onMissing = (): void => onFound(undefined);
    new DecisionSearch({ index, log, mayObey, onFound, onMissing, onFatal }).advance(log.lastIndex);
  });
}
