/** What goes into the executable, whichever way it is built. */
import { fileURLToPath } from "node:url";
import { libraryFileName } from "../../src/sqlite/build/pinned_build.ts";

export const PROJECT = fileURLToPath(new URL("../..", import.meta.url)).replace(/\/$/, "");

/** Paths are relative to the project. */
export interface Parts {
  /** The entry points of Workers, which no module imports. */
  readonly workers: readonly string[];
  readonly library: string;
  /** The names of the unstable features of Deno that Dust uses. */
  readonly unstable: readonly string[];
  readonly runtimeOptions: readonly string[];
}

/** A failure whose message tells the user all that is needed. */
export class BuildError extends Error {
  override readonly name = "BuildError";
}

export function findParts(project: string, libraryFolder = "lib"): Parts {
  const workers = [...listFiles(project, "src")]
    .filter((path) => path.endsWith("_worker.ts") && !path.includes("/testing/"));
  return {
    workers: workers.sort(),
    library: `${libraryFolder}/${libraryFileName()}`,
    unstable: readConfig(project).unstable,
    // An executable writes no cache to the user's disk.
    runtimeOptions: ["--no-code-cache", ...runtimeOptions(project)],
  };
}

/**
 * Reads the memory-saving Deno options from `deno task start`, so that they are defined only once:
 * a small young generation, and garbage collection within seconds of startup or a load spike,
 * instead of minutes.
 * @throws {Error} if the task has no such options.
 */
export function runtimeOptions(project: string): readonly string[] {
  const options = readConfig(project).tasks.start.command.match(/--v8-flags=\S+/g);
  if (options === null) {
    throw new Error("Cannot build: task start in deno.json sets no runtime options");
  }
  return options;
}

function readConfig(project: string): {
  readonly unstable: readonly string[];
  readonly tasks: { readonly start: { readonly command: string } };
} {
  return JSON.parse(Deno.readTextFileSync(`${project}/deno.json`));
}

function* listFiles(project: string, folder: string): Generator<string> {
  for (const entry of Deno.readDirSync(`${project}/${folder}`)) {
    const path = `${folder}/${entry.name}`;
    if (entry.isDirectory) yield* listFiles(project, path);
    else yield path;
  }
}
