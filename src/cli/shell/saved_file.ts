/**
 * Saves a download of any size atomically: the file is renamed into place once all of it is on
 * disk. Until then, and after a failure, an existing file such as yesterday's backup is untouched.
 */
import { DenoFileSystem } from "../../os/files/deno_file_system.ts";
import { type FileSystem, parentPath } from "../../os/files/file_system.ts";

const UNFINISHED = ".unfinished";

/**
 * Writes all of `content` to `path`. The file is durable when the promise resolves.
 * @throws {Error} from the OS or from `content`. No temporary file is left behind.
 */
export async function saveFile(
  path: string,
  content: ReadableStream<Uint8Array>,
  fileSystem: Pick<FileSystem, "syncDirectory"> = new DenoFileSystem(),
): Promise<void> {
  const present = statOf(path);
  // A pipe or terminal cannot be replaced, so write to it directly.
  if (present !== undefined && !present.isFile) return await write(path, content);
  const target = present === undefined ? path : Deno.realPathSync(path);
  const unfinished = target + UNFINISHED;
  try {
    // Use the existing file's mode from the start, so that a private file is never exposed.
    const mode = (present?.mode ?? 0o666) & 0o777;
    await write(unfinished, content, mode);
    if (present !== undefined) Deno.chmodSync(unfinished, mode);
    Deno.renameSync(unfinished, target);
    // Without this, a power loss could undo the rename after the backup was reported as saved.
    await fileSystem.syncDirectory(parentPath(target));
  } catch (error) {
    if (statOf(unfinished) !== undefined) Deno.removeSync(unfinished);
    throw error;
  }
}

async function write(
  path: string,
  content: ReadableStream<Uint8Array>,
  mode = 0o666,
): Promise<void> {
  using file = await Deno.open(path, { write: true, create: true, truncate: true, mode });
  for await (const chunk of content) {
    for (let at = 0; at < chunk.length;) at += await file.write(chunk.subarray(at));
  }
  if (file.statSync().isFile) await file.syncData();
}

function statOf(path: string): Deno.FileInfo | undefined {
  try {
    return Deno.statSync(path);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw error;
  }
}
