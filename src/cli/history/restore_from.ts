/** `dust restore --from`: rebuilds a past state from a history, and saves or loads it. */
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { shellWord } from "../../base/shell_word.ts";
import { momentText } from "../../history/moment.ts";
import { planRestore, type Target } from "../../history/restore_plan.ts";
import { replayHistory, type RestoredState } from "../../server/recovery/history_replay.ts";
import { prepareLibrary } from "../../sqlite/loader.ts";
import type { ClientRun } from "../client/client_command.ts";
import { ClientError, fileError, PermissionError, withFile } from "../client/client_error.ts";
import { fetchOk } from "../client/responses.ts";
import { type IDENTITY_FLAGS, inspectFile, loadFile } from "../client/restored_file.ts";
import { saveFile } from "../client/saved_file.ts";
import { ScratchFile, ScratchFolder, writeStream } from "../client/scratch_file.ts";
import { print } from "../print.ts";
import { historyError, openSource, timeOf, TOOLS } from "./history_access.ts";
import type { RESTORE_FROM_FLAGS } from "./history_flags.ts";
import { listedWrite, LOAD_TEXT, statementTexts } from "./listed_write.ts";

type Run = ClientRun<typeof RESTORE_FROM_FLAGS & typeof IDENTITY_FLAGS>;

const SHOWN_SQL_CHARACTERS_MAX = 200;

/** @returns the exit status. @throws {ClientError} */
export async function restoreFrom(run: Run): Promise<number> {
  const { from, at, before, output } = run.values;
  if (from === "") throw new ClientError("--from is empty");
  if (at !== "" && before !== 0) throw new ClientError("--at and --before cannot be combined");
  const nowMs = Date.now();
  const target: Target = at !== ""
    ? { kind: "at", timeMs: timeOf(at, nowMs), nowMs }
    : before !== 0
    ? { kind: "before", index: before }
    : { kind: "latest" };
  return await (output === "" ? load(run, target) : save(run, target));
}

async function save(run: Run, target: Target): Promise<number> {
  const { output } = run.values;
  assertNew(output);
  // TMPDIR is often small, and the place of the result must hold a database anyway.
  using folder = withFile(output, () => new ScratchFolder(resolve(output)));
  const { content } = await rebuild(run, { target, folder: folder.path });
  try {
    await saveFile(output, content, { verify: () => Promise.resolve(assertNew(output)) });
  } catch (error) {
    throw error instanceof ClientError ? error : fileError(output, error);
  }
  return print(Deno.stderr, `Saved ${output}\n`);
}

/** SQLite would apply a journal that is left beside the new file to it. */
function assertNew(output: string): void {
  const found = ["", "-wal", "-journal"].map((end) => output + end).find((path) =>
    existsSync(path)
  );
  if (found !== undefined) throw new ClientError(`${found} exists; choose another --output`);
}

async function load(run: Run, target: Target): Promise<number> {
  const { client, values: { from, yes, identity }, progress } = run;
  if (!yes && !Deno.stdin.isTerminal()) {
    throw new ClientError(
      "this would replace the database of the cluster; confirm with --yes, or save a file with --output",
    );
  }
  // An unreachable node is reported before a long replay.
  await fetchOk(client, { method: "GET", path: "readyz?noleader" }).catch((error) => {
    // The user may be allowed to load, but not to ask for readiness.
    if (!(error instanceof PermissionError)) throw error;
  });
  using file = withFile("TMPDIR", () => new ScratchFile());
  {
    using folder = withFile("TMPDIR", () => new ScratchFolder());
    const { content } = await rebuild(run, { target, folder: folder.path });
    await writeStream(file.path, content).catch((error) => {
      throw fileError(file.path, error);
    });
  }
  if (!yes && !await confirms(`Replace the database of ${client.address} with this state?`)) {
    throw new ClientError("canceled; nothing was changed");
  }
  await loadFile(client, { ...inspectFile(file.path), name: "the restored state" }, progress);
  const key = identity === "" ? [] : ["--identity", identity];
  const undo = ["dust", "history", from, ...key, "--grep", LOAD_TEXT].map(shellWord).join(" ");
  return print(Deno.stderr, `Restored. To undo it, restore --before the last index in: ${undo}\n`);
}

/** Replays the history in `folder`, and says which state it has reached. */
async function rebuild(
  { values, progress }: Run,
  { target, folder }: { readonly target: Target; readonly folder: string },
): Promise<RestoredState> {
  try {
    const { store, histories } = await openSource(values.from, values.identity);
    const plan = planRestore(histories, { target, cluster: values.cluster });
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
    const state = await replayHistory({
      ...{ ...TOOLS, store, plan, folder, sqliteLibrary: undefined },
      extensionPaths: values["extensions-path"],
      onProgress: (index) => done = index - plan.base.index,
    });
    progress.stop();
    print(Deno.stderr, stateText(state));
    return state;
  } catch (error) {
    throw historyError(values.from, error);
  }
}

function stateText({ index, timeMs, next, isChecked }: RestoredState): string {
  const proof = isChecked
    ? "The results of the replay match the cluster's hashes."
    : "Warning: the history ends before a hash of the cluster that covers the last writes.";
  const lines = [`Rebuilt the state after index ${index} (${momentText(timeMs)}). ${proof}`];
  if (next !== undefined) {
    const [sql = ""] = statementTexts(listedWrite(next, undefined), "");
    const shown = [...sql].slice(0, SHOWN_SQL_CHARACTERS_MAX).join("");
    lines.push(`The first write that it leaves out is ${next.index}: ${shown}`);
  }
  return `${lines.join("\n")}\n`;
}

/** Unlike `confirm`, this lets Ctrl-C end the process. */
async function confirms(question: string): Promise<boolean> {
  print(Deno.stderr, `${question} [y/N] `);
  const answer = new Uint8Array(64);
  const count = await Deno.stdin.read(answer) ?? 0;
  return /^y(es)?$/i.test(new TextDecoder().decode(answer.subarray(0, count)).trim());
}
