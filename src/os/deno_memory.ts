/**
 * The memory available to this process: the machine's total, or the cgroup limit of its service or
 * container if that is lower. Beyond it, the kernel kills the process.
 */
import { readText } from "./files/deno_plain_file.ts";

const GROUPS = "/sys/fs/cgroup";
/** The cgroup v2 line. Its path is relative to the container's own root. */
const OWN_GROUP = /^0::(\/.*)$/m;

/** Returns the memory limit of this process, in bytes. */
export function memoryBytesMax(): number {
  return Math.min(Deno.systemMemoryInfo().total, groupBytesMax());
}

/** Returns Infinity on other operating systems and with cgroup v1, which lack these files. */
function groupBytesMax(): number {
  const group = OWN_GROUP.exec(readText("/proc/self/cgroup"))?.[1];
  if (group === undefined) return Infinity;
  const bytes = Number.parseInt(readText(`${GROUPS}${group === "/" ? "" : group}/memory.max`));
  // The file contains "max" if there is no limit.
  return Number.isNaN(bytes) ? Infinity : bytes;
}
