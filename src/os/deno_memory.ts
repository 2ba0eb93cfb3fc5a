/**
 * How much memory this process can have: the machine's, or less where its service or container is given less.
 * Past it the kernel ends the process, whatever it was about to do.
 */
import { readText } from "./files/deno_plain_file.ts";

const GROUPS = "/sys/fs/cgroup";
/** The only line of version 2, whose path is from the container's own root. */
const OWN_GROUP = /^0::(\/.*)$/m;

/** In bytes. */
export function memoryBytesMax(): number {
  return Math.min(Deno.systemMemoryInfo().total, groupBytesMax());
}

/** Other systems, and version 1, have no such files. */
function groupBytesMax(): number {
  const group = OWN_GROUP.exec(readText("/proc/self/cgroup"))?.[1];
  if (group === undefined) return Infinity;
  const bytes = Number.parseInt(readText(`${GROUPS}${group === "/" ? "" : group}/memory.max`));
  // No limit is "max".
  return Number.isNaN(bytes) ? Infinity : bytes;
}
