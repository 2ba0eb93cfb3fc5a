/** `dust restore --from`: rebuilds a past state from a history, and saves or loads it. */
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { assertDefined, AssertionError } from "../../base/errors/assert.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import { type CommandTarget, suggestedCommand } from "../../base/messages/suggested_command.ts";
import {
  ClientError,
  fileError,
  PermissionError,
  withFile,
} from "../../tools/client/client_error.ts";
import {
  type ClusterFlush,
  flushEvenIfDropped,
  tryFlushCluster,
} from "../../tools/client/cluster_flush.ts";
import type { Json } from "../../tools/client/exact_json.ts";
import type { ClusterHistory } from "../../services/history/cluster_history.ts";
import { listedWrite, LOAD_TEXT, statementTexts } from "../../services/history/listed_write.ts";
import { momentText } from "../../services/history/moment.ts";
import {
  assertOneCluster,
  isPastEnd,
  planRestore,
  type RestorePlan,
  type Target,
  withoutCopies,
} from "../../services/history/restore_plan.ts";
import {
  assertWrittenAfter,
  CLOCK_SKEW_MS_MAX,
  isAhead,
} from "../../services/history/write_times.ts";
import { assertNoJournal } from "../../base/os/files/deno_journals.ts";
import { findLastDrop } from "../../data_directory/recovery/database_entries.ts";
import {
  AbsentDatabaseError,
  type HistoryReplayOptions,
  replayHistory,
  type RestoredState,
} from "../../data_directory/recovery/history_replay.ts";
import { prepareLibrary } from "../../sqlite/loader.ts";
import { rewriteFile } from "../../state_machine/jobs/load/file_rewrite.ts";
import { JobControl } from "../../state_machine/channels/prepare_messages.ts";
import { WorkFile } from "../../state_machine/jobs/load/work_file.ts";
import type { ClientRun } from "../client/client_command.ts";
import {
  limitsOf,
  NEW_EPOCH,
  restoreDatabase,
  type Settings,
} from "../client/restored_database.ts";
import { type IDENTITY_FLAGS, inspectFile, loadFile } from "../client/restored_file.ts";
import { saveFile } from "../client/saved_file.ts";
import { ScratchFile, ScratchFolder, writeStream } from "../client/scratch_file.ts";
import { print } from "../print.ts";
import {
  CHECKED,
  confirms,
  historyError,
  historyTarget,
  openSource,
  timeOf,
  TOOLS,
  UNCHECKED,
} from "./history_access.ts";
import type { RESTORE_FROM_FLAGS } from "./history_flags.ts";

type Run = ClientRun<typeof RESTORE_FROM_FLAGS & typeof IDENTITY_FLAGS>;

interface Flushed {
  readonly flush: ClusterFlush | undefined;
  /** This machine's time just before `flush`. */
  readonly startedMs: number;
}

const SHOWN_SQL_CHARACTERS_MAX = 200;

/** @returns the exit status. @throws {ClientError} */
export async function restoreFrom(run: Run): Promise<number> {
  const { from, output } = run.values;
  if (from === "") throw new ClientError("--from is empty");
  assertOneTarget(run.values);
  return await (output === "" ? load(run) : save(run));
}

/**
 * Creates the database `name` with a past state of the client's, and with its limits unless `given` has others.
 * @returns its settings.
 */
export async function forkFrom(run: Run, name: string, given: Settings): Promise<Json> {
  assertOneTarget(run.values);
  const startedMs = Date.now();
  return await create(run, { name, given, startedMs, flush: await tryFlush(run) });
}

async function create(
  run: Run,
  { name, given, ...moment }: Flushed & { readonly name: string; readonly given: Settings },
): Promise<Json> {
  using file = withFile("TMPDIR", () => new ScratchFile());
  const { settings } = await rebuildInto(file, run, moment);
  if (name !== run.client.database) await eraseDeleted(file);
  const state = { ...inspectFile(file.path), name: "the restored state" };
  const options = {
    wanted: { ...limitsOf(settings), ...given },
    current: undefined,
    progress: run.progress,
  };
  return await restoreDatabase(run.client.forDatabase(name), state, options) ?? null;
}

/** As a node does for a fork of the present. */
async function eraseDeleted({ path }: ScratchFile): Promise<void> {
  const sqlite = await prepareLibrary({ path: undefined, signal: new AbortController().signal });
  const { library } = assertDefined(sqlite, "eraseDeleted: no library");
  try {
    rewriteFile(
      new WorkFile({ library, path, control: new JobControl(), nowMs: () => performance.now() }),
      { hasChecksums: true, isFork: true },
    );
  } catch (error) {
    throw error instanceof OperatingError ? new ClientError(`TMPDIR: ${error.message}`) : error;
  }
}

async function bringBack(run: Run, moment: Flushed): Promise<number> {
  const name = run.client.database;
  await create(run, { ...moment, name, given: {} }).catch((cause) => {
    if (!(cause instanceof PermissionError)) throw cause;
    throw new ClientError(
      `${name} does not exist, and creating it needs the "databases" permission`,
      { cause },
    );
  });
  return print(Deno.stderr, `Restored ${name} with its limits. ${NEW_EPOCH}\n`);
}

/** The client's database may be dropped or blocked. */
async function tryFlush({ client }: Run): Promise<ClusterFlush> {
  const flush = await tryFlushCluster(client);
  if (flush.failure === undefined || flush.last !== undefined) return flush;
  return await tryFlushCluster(client.forDatabase(DEFAULT_NAME));
}

function assertOneTarget({ at, before }: Run["values"]): void {
  if (at !== "" && before !== 0) throw new ClientError("--at and --before cannot be combined");
}

async function save(run: Run): Promise<number> {
  const { output } = run.values;
  assertNew(output);
  // TMPDIR is often small, and the place of the result must hold a database anyway.
  using folder = withFile(output, () => new ScratchFolder(resolve(output)));
  const startedMs = Date.now();
  const flush = run.isNodeNamed
    ? await (run.client.database === DEFAULT_NAME ? tryFlushCluster(run.client) : tryFlush(run))
    : undefined;
  const { content } = await rebuild(run, { flush, startedMs, folder: folder.path });
  try {
    await saveFile(output, content, { verify: () => Promise.resolve(assertNew(output)) });
  } catch (error) {
    throw error instanceof ClientError ? error : fileError(output, error);
  }
  return print(Deno.stderr, `Saved ${output}\n`);
}

function assertNew(output: string): void {
  if (existsSync(output)) throw new ClientError(`${output} exists; choose another --output`);
  withFile(output, () => assertNoJournal(output));
}

function assertMayAsk({ yes }: Run["values"]): void {
  if (yes || Deno.stdin.isTerminal()) return;
  throw new ClientError(
    "this would replace the database of the cluster; confirm with --yes, or save a file with --output",
  );
}

async function load(run: Run): Promise<number> {
  const { client, values: { yes }, progress } = run;
  if (client.database === DEFAULT_NAME) assertMayAsk(run.values);
  const startedMs = Date.now();
  const flush = await flushBeforeLoad(run);
  if (flush.isAbsent) return await bringBack(run, { flush, startedMs });
  assertMayAsk(run.values);
  using file = withFile("TMPDIR", () => new ScratchFile());
  await rebuildInto(file, run, { flush, startedMs });
  const name = client.database === DEFAULT_NAME ? "" : `${client.database} `;
  if (
    !yes && !await confirms(`Replace the database ${name}of ${client.address} with this state?`)
  ) {
    throw new ClientError("canceled; nothing was changed");
  }
  // Clients may have written during the replay and the question.
  if (flush.failure === undefined) await flushBeforeLoad(run);
  await loadFile(client, { ...inspectFile(file.path), name: "the restored state" }, progress);
  const { hasHistory, failure, last } = flush.failure === undefined
    ? await tryFlushCluster(client)
    : flush;
  if (!hasHistory) return print(Deno.stderr, "Restored. The node keeps no history to undo it.\n");
  if (failure !== undefined) {
    return print(
      Deno.stderr,
      `Restored. Warning: the history may lack this restore and the last writes before it: ${failure}\n`,
    );
  }
  // The load is in the running cluster's history, whichever cluster the state came from.
  const cluster = run.values.cluster && (last?.clusterId ?? "");
  const target = historyTarget({ client, values: { ...run.values, cluster } });
  const list = suggestedCommand("history", target, { flags: { grep: LOAD_TEXT } });
  const undo = suggestedCommand("restore", target, { flags: { before: "INDEX" } });
  return print(
    Deno.stderr,
    `Restored. To undo it, take the last index in: ${list}\nand run: ${undo}\n`,
  );
}

/** Writes the past state of the client's database to `file`. */
async function rebuildInto(
  file: ScratchFile,
  run: Run,
  { flush, startedMs }: Flushed,
): Promise<Omit<RestoredState, "content">> {
  using folder = withFile("TMPDIR", () => new ScratchFolder());
  const { content, ...state } = await rebuild(run, { flush, startedMs, folder: folder.path });
  await writeStream(file.path, content).catch((error) => {
    throw fileError(file.path, error);
  });
  return state;
}

async function flushBeforeLoad({ client, values, progress }: Run): Promise<ClusterFlush> {
  progress.start((seconds) => `the cluster is storing its last writes, ${seconds.toFixed(0)} s`);
  const flush = await flushEvenIfDropped(client);
  progress.stop();
  if (flush.failure === undefined || values["accept-loss"]) return flush;
  throw lossError(`the cluster cannot store its last writes in the history (${flush.failure})`);
}

function lossError(cause: string): ClientError {
  return new ClientError(
    `${cause}; nothing was changed. To restore and lose those writes, add --accept-loss`,
  );
}

function targetOf({ at, before }: Run["values"], nowMs: number): Target {
  if (at !== "") return { kind: "at", timeMs: timeOf(at, nowMs), nowMs };
  return before !== 0 ? { kind: "before", index: before } : { kind: "latest" };
}

/** @throws {Error} if the cluster could get the data of a copy of itself without --cluster. */
function candidatesOf(
  histories: readonly ClusterHistory[],
  flush: ClusterFlush | undefined,
  { cluster, output }: Run["values"],
): readonly ClusterHistory[] {
  if (cluster !== "") return histories;
  if (flush?.last !== undefined) return withoutCopies(histories, flush.last.clusterId);
  if (flush?.failure !== undefined && output === "") assertOneCluster(histories, flush.failure);
  return histories;
}

/**
 * Only the cluster that wrote a history knows whether later writes exist.
 * @returns a warning unless the result is known to have all writes up to the target.
 * @throws {ClientError} if it is known to lack some.
 */
function checkEnd(plan: RestorePlan, last: ClusterFlush["last"], values: Run["values"]): string {
  const { history, range } = plan;
  const isOwn = last?.clusterId === history.clusterId;
  if (!isPastEnd(plan) || (isOwn && last.index <= range.last)) return "";
  const end = `the history ends at ${momentText(range.endMs)} (index ${range.last})`;
  if (!isOwn) return `Warning: ${end}. Any later write is missing from the result.\n`;
  const cause = `${end}, but the cluster has writes up to index ${last.index}`;
  if (!values["accept-loss"]) throw lossError(`${values.from}: ${cause}`);
  return `Warning: ${cause}.\n`;
}

/** Replays the history in `folder`, and says which state it has reached. */
async function rebuild(
  { client, values, progress }: Run,
  { flush, startedMs, folder }: Flushed & { readonly folder: string },
): Promise<RestoredState> {
  const clusterMs = flush?.nowMs ?? startedMs;
  const isClockRight = Math.abs(clusterMs - startedMs) <= CLOCK_SKEW_MS_MAX;
  const target = targetOf(values, isClockRight ? startedMs : clusterMs);
  try {
    const { store, histories } = await openSource(values.from, values.identity);
    const plan = planRestore(candidatesOf(histories, flush, values), {
      target,
      cluster: values.cluster,
    });
    const { clusterId } = plan.history;
    if (histories.length > 1 && values.cluster === "" && clusterId !== flush?.last?.clusterId) {
      print(Deno.stderr, `Using cluster ${clusterId}; to choose another, add --cluster.\n`);
    }
    const warning = checkEnd(plan, flush?.last, values);
    await prepareLibrary({ path: undefined, signal: new AbortController().signal });
    const end = plan.segments.find((file) => target.kind === "at" && file.timeMs > target.timeMs) ??
      plan.segments.at(-1);
    const count = (target.kind === "before" ? target.index - 1 : end?.last ?? 0) - plan.base.index;
    let done = 0;
    progress.start((seconds) =>
      done === 0
        ? `reading the base copy, ${seconds.toFixed(0)} s`
        : `replayed ${Math.min(done, count)} of ${count} entries, ${seconds.toFixed(0)} s`
    );
    const state = await replayEvenIfDropped({
      ...{ ...TOOLS, store, plan, folder, sqliteLibrary: undefined },
      database: client.database,
      extensionPaths: values["extensions-path"],
      onProgress: (index) => done = index - plan.base.index,
    }, historyTarget({ client, values }));
    progress.stop();
    // A moment in the future asks for the times that are stored.
    if (target.kind === "at" && !isAhead(target.timeMs, startedMs)) {
      const index = state.next?.index ?? state.index + 1;
      await assertWrittenAfter(plan.history.segments, {
        ...target,
        store,
        index,
        nowMs: startedMs,
      });
    }
    if (target.kind === "before" && client.target.database === undefined && state.nextDatabase) {
      await state.content.cancel();
      throw new ClientError(
        `write ${target.index} went to another database than the default one; nothing was changed. ` +
          `Add --db ${state.nextDatabase}, or --db ${DEFAULT_NAME}`,
      );
    }
    print(Deno.stderr, stateText(state) + warning + (state.hint ?? ""));
    return state;
  } catch (error) {
    throw historyError(historyTarget({ client, values }), error);
  }
}

/** The latest state of a dropped database is the one before its drop. */
async function replayEvenIfDropped(
  options: HistoryReplayOptions & { readonly database: string },
  command: CommandTarget,
): Promise<RestoredState & { readonly hint?: string }> {
  const { plan: { history, target }, store, database } = options;
  try {
    const state = await replayHistory(options);
    if (target.kind !== "latest" || database === DEFAULT_NAME) return state;
    return { ...state, hint: await earlierDatabaseHint(options, state.database, command) };
  } catch (error) {
    if (!(error instanceof AbsentDatabaseError) || target.kind !== "latest") throw error;
    const index = await findLastDrop(database, { history, store });
    if (index === undefined) throw error;
    print(Deno.stderr, `Entry ${index} dropped ${database}; rebuilding the state before that.\n`);
    const plan = planRestore([history], { target: { kind: "before", index }, cluster: "" });
    return await replayHistory({ ...options, plan });
  }
}

/** Returns "" unless a dropped database had the name before the one with this id. */
async function earlierDatabaseHint(
  { plan: { history }, store, database }: HistoryReplayOptions & { readonly database: string },
  id: number,
  command: CommandTarget,
): Promise<string> {
  const index = await findLastDrop(database, { history, store }, id).catch((error) => {
    if (error instanceof AssertionError) throw error;
    // The restore does not need the older files, which may be damaged or need another key.
    return undefined;
  });
  if (index === undefined) return "";
  const flags = { before: String(index), output: `${database}-before-${index}.sqlite` };
  const save = suggestedCommand("restore", command, { flags });
  return `Entry ${index} dropped an earlier database named ${database}. To save that one, run: ${save}\n`;
}

function stateText({ index, timeMs, next, isChecked }: RestoredState): string {
  const proof = isChecked ? CHECKED : UNCHECKED;
  const lines = [`Rebuilt the state after index ${index} (${momentText(timeMs)}). ${proof}`];
  if (next !== undefined) {
    const [sql = ""] = statementTexts(listedWrite(next, undefined), "");
    const shown = [...sql].slice(0, SHOWN_SQL_CHARACTERS_MAX).join("");
    lines.push(`The first write that it leaves out is ${next.index}: ${shown}`);
  }
  return `${lines.join("\n")}\n`;
}
