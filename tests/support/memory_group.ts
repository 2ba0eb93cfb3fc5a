/** Limits the memory of a process with a cgroup, as a container does. */
import { findMissingProgram } from "./toolchains.ts";

/** This process's group in cgroup v1. With cgroup v2, systemd manages the groups. */
function parentGroup(): string | undefined {
  const path = /^\d+:memory:(.*)$/m.exec(Deno.readTextFileSync("/proc/self/cgroup"))?.[1];
  return path && `/sys/fs/cgroup/memory${path}`;
}

/** Returns the reason to skip a test that needs `inMemoryGroup`, if there is one. */
export function findMissingMemoryGroups(): string | undefined {
  const parent = parentGroup();
  return findMissingProgram(parent ? `test -w ${parent}` : "systemd-run --scope -q true");
}

/** Returns the wrapper command that runs a process in a new cgroup with this limit. */
export function inMemoryGroup(bytes: number, cleanUp: DisposableStack): readonly string[] {
  const parent = parentGroup();
  if (parent === undefined) return ["systemd-run", "--scope", "-q", "-p", `MemoryMax=${bytes}`];
  const group = `${parent}/dust-${crypto.randomUUID()}`;
  Deno.mkdirSync(group);
  cleanUp.defer(() => Deno.removeSync(group));
  Deno.writeTextFileSync(`${group}/memory.limit_in_bytes`, `${bytes}`);
  return ["sh", "-c", `echo $$ > ${group}/cgroup.procs && exec "$@"`, "sh"];
}
