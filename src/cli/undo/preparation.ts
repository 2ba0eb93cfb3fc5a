/** Checks that a history is the cluster's and is complete, replays it, and has the undo planned. */
import { assertDefined } from "../../base/assert.ts";
import { isCode } from "../../base/errors.ts";
import { type CommandTarget, suggestedCommand } from "../../base/suggested_command.ts";
import type { ClusterHistory } from "../../history/cluster_history.ts";
import { planRestore, type RestorePlan } from "../../history/restore_plan.ts";
import { runOnThread } from "../../os/deno_worker_thread.ts";
import { withReplay } from "../../recovery/history_replay.ts";
import { findLibrary, prepareLibrary } from "../../sqlite/loader.ts";
import { escapeControls } from "../../telemetry/log_text.ts";
import type { ClientRun } from "../client/client_command.ts";
import { ClientError } from "../../client/client_error.ts";
import type { IDENTITY_FLAGS } from "../client/restored_file.ts";
import { type ClusterFlush, flushCluster, tryFlushCluster } from "../history/cluster_flush.ts";
import {
  historyError,
  historyTarget,
  openSource,
  TOOLS,
  UNCHECKED,
} from "../history/history_access.ts";
import type { UNDO_FLAGS } from "../history/history_flags.ts";
import type { ListedWrite } from "../../history/listed_write.ts";
import { print } from "../print.ts";
import type { plan as planOnThread } from "../../undo/plan/plan_worker.ts";
import type { UndoJob, UndoPlan } from "../../undo/plan/undo_plan.ts";
import { type ReplayedStates, spansFrom, StateReplay } from "../../undo/state_replay.ts";

type Run = ClientRun<typeof UNDO_FLAGS & typeof IDENTITY_FLAGS>;

/** The replay keeps its cache while the undo is planned. */
const CACHE_BYTES = 16 * 1024 * 1024;

export interface PreparedUndo extends Pick<UndoJob, "scriptPath" | "skippedPath"> {
  readonly write: ListedWrite;
  readonly plan: UndoPlan;
  /** Where its SQL belongs. */
  readonly target: CommandTarget;
}

/** @throws {ClientError} */
export async function prepareUndo(
  run: Run,
  { folder, isApplied }: { readonly folder: string; readonly isApplied: boolean },
): Promise<PreparedUndo> {
  const { client, values, progress } = run;
  const index = Number(run.file);
  let step = "the cluster is storing its last writes";
  progress.start((seconds) => `${step}, ${seconds.toFixed(0)} s`);
  const flush = await (isApplied ? flushCluster(client) : tryFlushCluster(client));
  try {
    step = "reading the base copy";
    const { store, histories } = await openSource(values.from, values.identity);
    const start = planBefore(run, histories);
    const spans = await spansFrom(start, store);
    const end = spans.at(-1)?.plan ?? start;
    const [first, last] = [start.base.index, end.range.last];
    if (index > last) throw new Error(`it ends at index ${last}`);
    const doubt = doubtOf(end, flush);
    if (doubt !== undefined && isApplied) throw new ClientError(`${doubt}; nothing was changed`);
    await prepareLibrary({ path: undefined, signal: new AbortController().signal });
    const options = {
      ...{ ...TOOLS, store, folder, sqliteLibrary: undefined, cacheBytes: CACHE_BYTES },
      database: client.database,
      extensionPaths: values["extensions-path"],
      onProgress: (at: number) => step = `replayed ${at - first} of ${last - first} entries`,
    };
    const states = new StateReplay(index);
    let prepared: Omit<PreparedUndo, "target"> | undefined;
    let isChecked = false;
    for (const span of spans) {
      await withReplay({ ...options, plan: span.plan }, async (replay) => {
        await states.run(replay, span);
        if (span.load !== undefined) return;
        isChecked = replay.isChecked;
        step = "comparing rows";
        prepared = await planFrom(states.result(replay), { tables: values.table, folder });
      });
    }
    progress.stop();
    if (doubt !== undefined) print(Deno.stderr, `Warning: ${doubt}. Conflicts may be missing.\n`);
    if (!isChecked) print(Deno.stderr, `${UNCHECKED}\n`);
    // Unless the node has confirmed the database, the user's home or the host may select another.
    const { target } = flush.failure === undefined ? client : client.forDatabase(client.database);
    return { ...assertDefined(prepared, "prepareUndo: no last span"), target };
  } catch (error) {
    throw isCode(error, "conflict")
      ? refused(run, error.message)
      : historyError(historyTarget(run), error);
  }
}

/** Why the end of the history may not be the cluster's current state. */
function doubtOf(
  { history, range }: RestorePlan,
  { failure, last }: ClusterFlush,
): string | undefined {
  if (failure !== undefined) return `the history may lack the cluster's last writes (${failure})`;
  if (last === undefined) return "a node before 0.4.0 cannot confirm that this is its history";
  if (last.clusterId !== history.clusterId) {
    return "the write is from another cluster than the node";
  }
  if (last.index <= range.last) return undefined;
  return `the history ends at index ${range.last}, but the cluster has writes up to ${last.index}`;
}

/** An error names the nearest moments, which only a restore can reach. */
function planBefore(
  { client, file, values }: Run,
  histories: readonly ClusterHistory[],
): RestorePlan {
  try {
    return planRestore(histories, {
      target: { kind: "before", index: Number(file) },
      cluster: values.cluster,
    });
  } catch (error) {
    if (error instanceof Error) {
      error.message = error.message.replace(
        "--before",
        () => `${suggestedCommand("restore", historyTarget({ client, values }))} --before`,
      );
    }
    throw error;
  }
}

function refused(run: Run, reason: string): ClientError {
  const flags = { before: run.file, output: "before.sqlite" };
  return new ClientError(
    `cannot undo ${run.file}: ${escapeControls(reason)}. To save the database as it was before:\n` +
      `  ${suggestedCommand("restore", historyTarget(run), { flags })}\n` +
      "Without --output, that takes the cluster back, and discards all later writes.",
  );
}

async function planFrom(
  { write, states, written, later }: ReplayedStates,
  { tables, folder }: Pick<UndoJob, "tables"> & { readonly folder: string },
): Promise<Omit<PreparedUndo, "target">> {
  const files = { scriptPath: `${folder}/undo.sql`, skippedPath: `${folder}/skipped.sql` };
  const isUndo = write.undoneIndex !== undefined;
  const job = { index: write.index, states, written, isUndo, later, tables, ...files };
  const worker = new URL("../../undo/plan/plan_worker.ts", import.meta.url);
  const plan = await runOnThread<typeof planOnThread>(worker, {
    library: findLibrary().location,
    job,
  });
  return { write, plan, ...files };
}
