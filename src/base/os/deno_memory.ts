/**
 * The memory available to this process: the machine's total, or the cgroup limit of its service or
 * container if that is lower. Beyond it, the kernel kills the process.
 */
import { runInBackground } from "../async/background.ts";
import { type MemoryShare, PAGED_RESULT_BYTES, WRITE_RESULT_BYTES } from "../limits.ts";
import { openCLibrary } from "./deno_c_library.ts";
import { readText } from "./files/deno_plain_file.ts";

/** Only the second shows the limit of a parent that is not mounted, such as that of a task on ECS. */
const V1_FILES = ["memory.limit_in_bytes", "memory.stat"] as const;

/** A file that has only its limit, or the line of `memory.stat`. */
const LIMIT = /^(?:hierarchical_memory_limit )?(\d+)$/m;

/** For cgroup v2 and v1: the line of /proc/self/cgroup, the mount point, and the files of the limits. */
const HIERARCHIES = [
  {
    line: /^0::(\/.*)$/m,
    root: "/sys/fs/cgroup",
    files: { max: ["memory.max"], high: ["memory.max", "memory.high"] },
  },
  {
    line: /^\d+:(?:[^:\n]*,)?memory(?:,[^:\n]*)?:(\/.*)$/m,
    root: "/sys/fs/cgroup/memory",
    files: { max: V1_FILES, high: V1_FILES },
  },
] as const;

const TRIM_INTERVAL_MS = 2_000;

/** Parameters of `mallopt`. */
const M_TRIM_THRESHOLD = -1;
const M_MMAP_THRESHOLD = -3;
const M_ARENA_MAX = -8;

/**
 * How much free memory may stay at the end of each of glibc's heaps, and the size above which a block
 * gets its own mapping. `malloc_trim` leaves the end of every heap but the main thread's, and glibc would
 * raise this limit to 64 MiB.
 */
const KEPT_BYTES_MAX = 2 * 1024 * 1024;

/**
 * From now on, returns freed memory to the system, on another thread. glibc would keep what each
 * thread's start and each burst of work has left behind.
 */
export function keepTrimmingMemory(onBug: (error: unknown) => void): void {
  const library = openCLibrary({
    malloc_trim: { parameters: ["usize"], result: "i32", nonblocking: true },
    mallopt: { parameters: ["i32", "i32"], result: "i32" },
  });
  if (library === undefined) return;
  for (const parameter of [M_TRIM_THRESHOLD, M_MMAP_THRESHOLD]) {
    library.symbols.mallopt(parameter, KEPT_BYTES_MAX);
  }
  // By default there are eight heaps for each core. New threads take turns on them, and leave each fragmented.
  library.symbols.mallopt(M_ARENA_MAX, navigator.hardwareConcurrency);
  const trim = (): void => runInBackground(library.symbols.malloc_trim(0n), onBug);
  Deno.unrefTimer(setInterval(trim, TRIM_INTERVAL_MS));
}

/** Returns the memory limit of this process, in bytes. */
export function memoryBytesMax(): number {
  return Math.min(Deno.systemMemoryInfo().total, groupBytesMax(readText));
}

/** The resident size without the pages of files, which the kernel can take back. */
export function residentBytes(): number {
  const fileKib = /^RssFile:\s*(\d+)/m.exec(readText("/proc/self/status"))?.[1] ?? 0;
  return Deno.memoryUsage().rss - Number(fileKib) * 1024;
}

/** Returns a function that computes the limit when it is first needed. */
function limitOf({ reserved, share, least, most }: MemoryShare): () => number {
  let bytesMax: number | undefined;
  return () =>
    bytesMax ??= Math.min(Math.max(Math.floor((memoryBytesMax() - reserved) * share), least), most);
}

/** A paged result takes up to twice its limit while it grows. */
export const pagedResultBytesMax: () => number = limitOf(PAGED_RESULT_BYTES);
export const writeResultBytesMax: () => number = limitOf(WRITE_RESULT_BYTES);

/** Returns the memory from which caches take their shares. Above `memory.high`, the kernel throttles the process. */
export function cacheMemoryBytes(): number {
  return Math.min(Deno.systemMemoryInfo().total, groupBytesMax(readText, "high"));
}

/**
 * Returns the lowest limit of this process's cgroup and its ancestors, or Infinity. The root counts
 * too: a container's own cgroup is mounted there, even where the path is the host's.
 * @param read returns "" for a missing file.
 */
export function groupBytesMax(
  read: (path: string) => string,
  kind: "max" | "high" = "max",
): number {
  const groups = read("/proc/self/cgroup");
  let lowest = Infinity;
  for (const { line, root, files } of HIERARCHIES) {
    const names = line.exec(groups)?.[1]?.split("/").filter((name) => name !== "");
    if (names === undefined) continue;
    for (let depth = 0; depth <= names.length; depth++) {
      const folder = [root, ...names.slice(0, depth)].join("/");
      const limits = files[kind].map((file) => Number(LIMIT.exec(read(`${folder}/${file}`))?.[1]));
      // Without a limit, the file contains "max" (v2) or a number near 2^63 (v1).
      lowest = Math.min(lowest, ...limits.filter(Number.isSafeInteger));
    }
  }
  return lowest;
}
