/**
 * `DATA_DIR/state/poison` lists the entries that this node does not run because they crashed or
 * hung it, or made SQLite fail (crash-loop breaker, A4b). Each line has an index, a space, and `unapplied` or
 * `uncertain`. The file is replaced atomically and synced, because other nodes rely on this node's
 * promise not to run an entry when they abort it.
 */
import type { PoisonState } from "../../../node/ports/crash_records.ts";
import { DenoFileSystem } from "../../../base/os/files/deno_file_system.ts";
import { readText, removeFile } from "../../../base/os/files/deno_plain_file.ts";
import { joinPath } from "../../../base/os/files/file_system.ts";
import { replaceSmallFile } from "../../../base/os/files/small_file.ts";
import { isDiskFull } from "../../shared/files/disk_full.ts";

export const POISON_FILE_NAME = "poison";

/** How many processes an entry may crash, running alone, before it counts as poison. */
export const CRASHES_MAX = 2;

export type PoisonEntries = Map<number, PoisonState>;

/**
 * Also reads the files of release 25382b2: `stuck` holds an index, and `heavy` holds lines with an
 * index and a crash count. Neither records whether the entry was ever applied.
 */
export function readPoisonEntries(dataDirectory: string): PoisonEntries {
  const read = (name: string, pattern: RegExp): RegExpExecArray[] => [
    ...readText(pathOf(dataDirectory, name)).matchAll(pattern),
  ];
  const entries: PoisonEntries = new Map();
  for (const [index] of read("stuck", /^[1-9]\d*$/gm)) entries.set(Number(index), "uncertain");
  for (const [, index, count] of read("heavy", /^(\d+) (\d+)$/gm)) {
    if (Number(count) >= CRASHES_MAX) entries.set(Number(index), "uncertain");
  }
  for (const [, index, state] of read(POISON_FILE_NAME, /^(\d+) (\w+)$/gm)) {
    entries.set(Number(index), state === "unapplied" ? "unapplied" : "uncertain");
  }
  return entries;
}

/**
 * Durable once it resolves. A full disk must not stop the node (error classes, A3), so in that case
 * the file is left unchanged.
 */
export async function writePoisonEntries(
  dataDirectory: string,
  entries: PoisonEntries,
): Promise<void> {
  const path = pathOf(dataDirectory, POISON_FILE_NAME);
  const text = [...entries].map(([index, state]) => `${index} ${state}\n`).join("");
  try {
    // Needs no sync: a file that reappears after a power cut lists entries no longer in the log.
    if (entries.size === 0) removeFile(path);
    else await replaceSmallFile(new DenoFileSystem(), { path, text });
  } catch (error) {
    if (isDiskFull(error)) return;
    throw error;
  }
  for (const name of ["stuck", "heavy"]) removeFile(pathOf(dataDirectory, name));
}

function pathOf(dataDirectory: string, name: string): string {
  return joinPath(dataDirectory, `state/${name}`);
}
