/** Checks that a history is the cluster's and is complete, replays it, and keeps the replay open for plans. */
import { assertDefined } from "../../base/errors/assert.ts";
import { isCode } from "../../base/errors/errors.ts";
import type { CommandTarget } from "../../base/messages/suggested_command.ts";
import { ClientError } from "../client/client_error.ts";
import { type ClusterFlush, flushCluster, tryFlushCluster } from "../client/cluster_flush.ts";
import type { NodeClient } from "../client/node_client.ts";
import type { ClusterHistory } from "../../services/history/cluster_history.ts";
import type { HistoryStore } from "../../services/history/history_store.ts";
import { type ListedWrite, listedWrite } from "../../services/history/listed_write.ts";
import { findCluster, withoutCopies } from "../../services/history/restore_plan.ts";
import { isWrite } from "../../services/history/segment.ts";
import type { UndoneRange } from "../../services/history/undo_mark.ts";
import { runOnThread } from "../../base/os/deno_worker_thread.ts";
import {
  type HistoryReplay,
  type HistoryReplayOptions,
  withReplay,
} from "../../data_directory/recovery/history_replay.ts";
import { findLibrary, prepareLibrary } from "../../sqlite/loader.ts";
import { escapeControls } from "../../base/telemetry/log_text.ts";
import type { ScriptStages } from "./plan/applied_review.ts";
import type { plan as planOnThread } from "./plan/plan_worker.ts";
import type { UndoChoices, UndoPlan } from "./plan/undo_plan.ts";
import { spansFrom, StateReplay } from "./state_replay.ts";
import { rangeOf } from "./undone_writes.ts";
import {
  firstRecordedIndex,
  type SelectedWrites,
  selectWrites,
  type WriteSelection,
} from "./write_selection.ts";

/** The replay keeps its cache while the undo is planned. */
const CACHE_BYTES = 16 * 1024 * 1024;

export interface UndoOptions {
  readonly client: NodeClient;
  /** If false, the node need not be reachable. */
  readonly isApplied: boolean;
  readonly cluster: string;
  readonly selection: WriteSelection;
  readonly choices: UndoChoices;
  readonly replay: Pick<HistoryReplayOptions, "folder" | "extensionPaths" | "clock" | "logger">;
  /** Lists the history's files as they are now. */
  readonly list: () => Promise<
    { readonly store: HistoryStore; readonly histories: readonly ClusterHistory[] }
  >;
  readonly onStep: (textOf: () => string) => void;
}

/** The writes cannot be undone, with or without their conflicts. */
export class UndoRefusal extends Error {
  readonly range: UndoneRange;

  constructor(message: string, range: UndoneRange) {
    super(message);
    this.range = range;
  }
}

/** @throws {UndoRefusal|ClientError} @throws {Error} if the history cannot be replayed. */
export async function withUndo<Result>(
  options: UndoOptions,
  use: (session: UndoSession) => Promise<Result>,
): Promise<Result> {
  const { client, client: { database }, isApplied, cluster, onStep } = options;
  onStep(() => "the cluster is storing its last writes");
  const flush = await (isApplied ? flushCluster(client) : tryFlushCluster(client));
  let step = "reading the base copy";
  onStep(() => step);
  const { store, histories: all } = await options.list();
  const histories = cluster === "" && flush.last ? withoutCopies(all, flush.last.clusterId) : all;
  const selected = await selectWrites(options.selection, { store, histories, database, cluster });
  const [{ indexes, plan: { base } }, bad] = [selected, new Set(selected.indexes)];
  try {
    const spans = await spansFrom(selected.plan, { store, database });
    const end = assertDefined(spans.at(-1), "withUndo: no span");
    const { last } = end.plan.range;
    if (rangeOf({ bad }).last > last) throw new Error(`it ends at index ${last}`);
    const doubt = doubtOf(end.plan.history.clusterId, last, flush);
    if (doubt !== undefined && isApplied) throw new ClientError(`${doubt}; nothing was changed`);
    await prepareLibrary({ path: undefined, signal: new AbortController().signal });
    const fromIndex = await firstRecordedIndex(selected, store);
    const recording = { path: `${options.replay.folder}/changes`, hasValues: true, fromIndex };
    const states = new StateReplay(bad, recording);
    const replayOptions = {
      ...{
        ...options.replay,
        store,
        database,
        recording,
        sqliteLibrary: undefined,
        cacheBytes: CACHE_BYTES,
      },
      onProgress: (at: number) =>
        step = `replayed ${at - base.index} of ${last - base.index} entries`,
    };
    for (const span of spans.slice(0, -1)) {
      await withReplay({ ...replayOptions, plan: span.plan }, (replay) => states.run(replay, span));
    }
    return await withReplay({ ...replayOptions, plan: end.plan }, async (replay) => {
      await states.run(replay, end);
      const warnings = [
        ...selected.warnings,
        ...doubt ? [`${doubt}. Conflicts may be missing`] : [],
      ];
      // Unless the node has confirmed the database, the user's home or the host may select another.
      const { target } = flush.failure === undefined ? client : client.forDatabase(database);
      const session = new UndoSession(options, {
        replay,
        states,
        indexes,
        warnings,
        target,
        clusterId: base.clusterId,
      });
      if (isApplied) await session.catchUp();
      return await use(session);
    });
  } catch (error) {
    throw isCode(error, "conflict") ? new UndoRefusal(error.message, rangeOf({ bad })) : error;
  }
}

/** Why a history that ends at `lastIndex` may not have the cluster's current state. */
function doubtOf(
  clusterId: string,
  lastIndex: number,
  { failure, last }: ClusterFlush,
): string | undefined {
  if (failure !== undefined) return `the history may lack the cluster's last writes (${failure})`;
  if (last?.clusterId !== clusterId) return "the write is from another cluster than the node";
  if (last.index <= lastIndex) return undefined;
  return `the history ends at index ${lastIndex}, but the cluster has writes up to ${last.index}`;
}

interface Replayed extends Pick<SelectedWrites, "indexes" | "warnings"> {
  readonly replay: HistoryReplay;
  readonly states: StateReplay;
  readonly target: CommandTarget;
  readonly clusterId: string;
}

export class UndoSession {
  readonly options: UndoOptions;
  readonly indexes: readonly number[];
  /** The first few of those writes. */
  readonly shown: readonly ListedWrite[];
  readonly warnings: readonly string[];
  /** Where its SQL belongs. */
  readonly target: CommandTarget;
  /** @see HistoryReplay.isChecked */
  readonly isChecked: boolean;
  readonly #replayed: Replayed;

  constructor(options: UndoOptions, replayed: Replayed) {
    this.options = options;
    this.#replayed = replayed;
    this.indexes = replayed.indexes;
    this.shown = replayed.states.shown;
    this.warnings = replayed.warnings;
    this.target = replayed.target;
    this.isChecked = replayed.replay.isChecked;
  }

  /** Plans for the state that the replay has reached. @see UndoJob.applied */
  async plan(applied?: ScriptStages): Promise<UndoPlan> {
    const [{ choices, onStep, replay: { folder } }, { replay, states }] = [
      this.options,
      this.#replayed,
    ];
    onStep(() => "comparing rows");
    replay.takeWritten();
    const job = { ...choices, ...states.result(replay), folder, applied };
    const worker = new URL("./plan/plan_worker.ts", import.meta.url);
    return await runOnThread<typeof planOnThread>(worker, { library: findLibrary().location, job })
      .catch((cause) => {
        throw isCode(cause, "bad_request")
          ? new ClientError(escapeControls(cause.message), { cause })
          : cause;
      });
  }

  /** Whether any table has changed since the last plan, since each may hold a parent. Ask only once. */
  isOutdated(): boolean {
    const written = this.#replayed.replay.takeWritten();
    return written === "schema" || written.length > 0;
  }

  /** Replays the writes that the cluster has taken meanwhile. @throws {ClientError} */
  async catchUp(): Promise<void> {
    const { replay, states, clusterId } = this.#replayed;
    const { history, flush } = await this.#extend();
    await states.advance(replay, history, Infinity);
    const doubt = doubtOf(clusterId, replay.index, flush);
    if (doubt !== undefined) throw new ClientError(`${doubt}; nothing was changed`);
  }

  /** Replays the writes before the undo. If it was sent twice, `index` may be that of the repetition. */
  async catchUpTo({ index, key }: { readonly index: number; readonly key: string }): Promise<void> {
    const { replay, states } = this.#replayed;
    if (index === replay.index + 1) return;
    const { history, store, flush } = await this.#extend();
    let last = index - 1;
    for (
      const file of history.segments.filter((each) =>
        each.last > replay.index && each.first < index
      )
    ) {
      const first = (await store.readSegment(file)).entries.find((entry) =>
        entry.index <= last && isWrite(entry) && listedWrite(entry, undefined).key === key
      );
      last = first === undefined ? last : first.index - 1;
    }
    await states.advance(replay, history, last);
    if (replay.index < last) {
      throw new ClientError(flush.failure ?? `the history ends at index ${replay.index}`);
    }
  }

  async #extend(): Promise<
    { readonly history: ClusterHistory; readonly store: HistoryStore; readonly flush: ClusterFlush }
  > {
    const { client, list, onStep } = this.options;
    onStep(() => "replaying the latest writes");
    const flush = await tryFlushCluster(client);
    const { store, histories } = await list();
    const history = findCluster(histories, this.#replayed.clusterId);
    this.#replayed.replay.extend(history);
    return { history, store, flush };
  }
}
