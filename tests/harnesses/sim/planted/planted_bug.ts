/**
 * A planted bug is a deliberate edit to a copy of the code, used to check that the simulator
 * detects it. Production code has no switch for it. Each edit must match exactly once, so that a
 * bug whose target code has changed is reported instead of silently skipped.
 */
import { assert } from "../../../../src/base/errors/assert.ts";

const ROOT = new URL("../../../../", import.meta.url).pathname;

/** One replacement in one file, by exact text. */
export interface Edit {
  /** Relative to the project root. */
  readonly path: string;
  readonly find: string;
  readonly replace: string;
}

/** A bug, made of one or more edits that are applied together. */
export interface PlantedBug {
  readonly name: string;
  /** The guarantee that it breaks. */
  readonly breaks: string;
  readonly edits: readonly Edit[];
}

/** A bug of one edit. */
export function bug(
  name: string,
  breaks: string,
  ...edits: readonly { readonly in: string; readonly find: string; readonly replace: string }[]
): PlantedBug {
  return { name, breaks, edits: edits.map(({ in: path, ...edit }) => ({ path, ...edit })) };
}

/** Applies the edit to `text`. @throws {AssertionError} unless it matches exactly once. */
export function applyEdit(text: string, edit: Edit): string {
  const places = text.split(edit.find).length - 1;
  assert(places === 1, `applyEdit: ${edit.path} has the place ${places} times: ${edit.find}`);
  return text.replace(edit.find, () => edit.replace);
}

/** The output and exit status of a program run on a copy of the code with a planted bug. */
export interface PlantedRun {
  readonly code: number;
  readonly text: string;
  readonly errors: string;
}

/**
 * Copies the files and folders in `copied`, without tests, plants `bug` in the copy, and runs a
 * program there with `args`. The copy is removed afterwards.
 */
export async function runPlanted(
  bug: PlantedBug,
  run: {
    readonly copied: readonly string[];
    readonly args: readonly string[];
    readonly signal?: AbortSignal;
  },
): Promise<PlantedRun> {
  const directory = Deno.makeTempDirSync({ prefix: "dust-planted-" });
  try {
    plant(bug, directory, run.copied);
    const { signal } = run;
    const lock = run.copied.includes("deno.lock") ? [] : ["--no-lock"];
    const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "--no-check", ...lock, ...run.args],
      cwd: directory,
      stdin: "null",
      stdout: "piped",
      stderr: "piped",
      ...(signal === undefined ? {} : { signal }),
    }).output();
    const decoder = new TextDecoder();
    return { code, text: decoder.decode(stdout), errors: decoder.decode(stderr) };
  } finally {
    Deno.removeSync(directory, { recursive: true });
  }
}

function plant(bug: PlantedBug, directory: string, copied: readonly string[]): void {
  for (const path of copied) copy(`${ROOT}${path}`, `${directory}/${path}`);
  // Reuse the pinned SQLite build of this checkout.
  Deno.symlinkSync(`${ROOT}lib`, `${directory}/lib`);
  for (const edit of bug.edits) {
    const path = `${directory}/${edit.path}`;
    Deno.writeTextFileSync(path, applyEdit(Deno.readTextFileSync(path), edit));
  }
}

function copy(from: string, to: string): void {
  if (Deno.statSync(from).isFile) {
    Deno.mkdirSync(to.slice(0, to.lastIndexOf("/")), { recursive: true });
    Deno.copyFileSync(from, to);
    return;
  }
  for (const { name } of Deno.readDirSync(from)) {
    if (!name.endsWith("_test.ts")) copy(`${from}/${name}`, `${to}/${name}`);
  }
}
