/**
 * The changes that `dust recover` makes to the data directory of a stopped node. They take effect
 * at the node's next start.
 */
import { HealthFile } from "../../node/upkeep/integrity/health_file.ts";
import { DenoFileSystem } from "../../base/os/files/deno_file_system.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import { replaceSmallFile } from "../../base/os/files/small_file.ts";
import { removeCopyChecksum } from "../../state_machine/jobs/files/copy_checksum.ts";
import { withDirectoryLock } from "../data_directory.ts";
import { otherOwnerOf } from "../deno_owner.ts";
import { InspectionError } from "./inspection.ts";

/** Lifts the node's quarantine and drops its snapshot checksum, for `--trust`. */
export async function trustState(
  { dataDirectory, generation, lastIndex }: {
    readonly dataDirectory: string;
    readonly generation: number;
    readonly lastIndex: number;
  },
): Promise<void> {
  const fileSystem = new DenoFileSystem();
  await withDirectoryLock({ fileSystem, path: dataDirectory }, async () => {
    removeCopyChecksum({ dataDirectory, generation });
    const directory = joinPath(dataDirectory, "state");
    const health = await HealthFile.open({ fileSystem, directory });
    // The next start replays the log's consistency check results, which predate this decision.
    await health.save({ cleanIndex: lastIndex, quarantine: undefined });
  });
}

/** Durably writes raft/peers.json. @returns its path. */
export async function writePeersFile(directory: string, text: string): Promise<string> {
  const fileSystem = new DenoFileSystem();
  return await withDirectoryLock({ fileSystem, path: directory }, async () => {
    const folder = joinPath(directory, "raft");
    await fileSystem.makeDirectory(folder);
    const path = joinPath(folder, "peers.json");
    await replaceSmallFile(fileSystem, { path, text });
    return path;
  });
}

/**
 * Checks that this process runs as the node's user: the node could not open files written by root.
 * @throws {InspectionError} (77) otherwise.
 */
export async function assertSameUser(directory: string | undefined): Promise<void> {
  if (directory === undefined) return;
  const uid = await otherOwnerOf(directory);
  if (uid === undefined) return;
  throw new InspectionError(
    77,
    `Cannot recover ${directory}: the node could not read files written by this user; run as the node's user: sudo -u '#${uid}' dust recover ...`,
  );
}

/** @returns undefined if the path does not exist. */
export async function statIfExists(path: string): Promise<Deno.FileInfo | undefined> {
  try {
    return await Deno.stat(path);
  } catch (error) {
    const { NotADirectory, NotFound } = Deno.errors;
    if (error instanceof NotFound || error instanceof NotADirectory) return undefined;
    throw error;
  }
}
