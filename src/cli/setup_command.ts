/**
 * What `dust cert`, `dust user` and `dust token` have in common: files that hold secrets are replaced
 * atomically, by one command at a time.
 */
import { FatalError } from "../base/errors/errors.ts";
import { tryLockFolder } from "../base/os/files/deno_folder_lock.ts";
import { unlessMissing } from "../base/os/files/deno_plain_file.ts";
import { syncPath } from "../base/os/files/deno_published_file.ts";
import { parentPath } from "../base/os/files/file_system.ts";
import { print } from "./print.ts";

export const PRIVATE_MODE = 0o600;

const LOCK_POLL_MS = 50;
const LOCK_POLLS_MAX = 200;

/** Runs a command and prints an expected failure as one line. @returns the exit status. */
export async function runSetup(command: () => Promise<void>): Promise<number> {
  try {
    await command();
    return 0;
  } catch (error) {
    if (!(error instanceof FatalError)) throw error;
    return print(Deno.stderr, `fatal: ${error.message}\n`, error.exitStatus);
  }
}

/** Runs file operations. @throws {FatalError} (1) "Cannot ACTION: REASON" if the OS refuses. */
export function attempt<Result>(action: string, work: () => Result): Result {
  try {
    return work();
  } catch (cause) {
    if (!(cause instanceof Error && cause.message.includes("(os error "))) throw cause;
    throw new FatalError(1, `Cannot ${action}: ${cause.message.split(" (os error")[0]}`, { cause });
  }
}

/** Waits until no other command works in `folder`, and locks it. @throws {FatalError} (1) */
export async function lockFolder(folder: string): Promise<Disposable> {
  for (let polls = 0; polls < LOCK_POLLS_MAX; polls++) {
    const lock = attempt(`open ${folder}`, () => tryLockFolder(Deno.realPathSync(folder)));
    if (lock.kind === "held") return { [Symbol.dispose]: () => lock.hold.release() };
    await new Promise((resolve) => setTimeout(resolve, LOCK_POLL_MS));
  }
  throw new FatalError(1, `Cannot lock ${folder}: another process is using it; try again`);
}

/** Whether the name exists, even as a broken symbolic link. @throws {FatalError} (1) */
export function exists(path: string): boolean {
  return attempt(`read ${path}`, () => unlessMissing(() => Deno.lstatSync(path)) !== undefined);
}

/**
 * Creates or replaces a file, which after a crash or power loss has the old or the new content. An
 * existing file keeps its owner and mode, and a symbolic link is followed. The caller holds the
 * folder's lock.
 * @param mode that of a new file.
 * @throws {FatalError} (1)
 */
export function writeAtomically(path: string, text: string, mode: number): void {
  attempt(`write ${path}`, () => {
    const old = exists(path) ? Deno.statSync(path) : undefined;
    const target = old === undefined ? path : Deno.realPathSync(path);
    const unfinished = `${target}.unfinished`;
    if (exists(unfinished)) Deno.removeSync(unfinished);
    using file = Deno.openSync(unfinished, { write: true, createNew: true, mode: PRIVATE_MODE });
    try {
      const bytes = new TextEncoder().encode(text);
      for (let at = 0; at < bytes.length;) at += file.writeSync(bytes.subarray(at));
      const { uid, gid } = file.statSync();
      if (old !== undefined && (old.uid !== uid || old.gid !== gid)) {
        attempt(`keep the owner of ${path}`, () => Deno.chownSync(unfinished, old.uid, old.gid));
      }
      Deno.chmodSync(unfinished, (old?.mode ?? mode) & 0o777);
      file.syncSync();
      Deno.renameSync(unfinished, target);
    } catch (error) {
      Deno.removeSync(unfinished);
      throw error;
    }
    syncPath(parentPath(target));
  });
}
