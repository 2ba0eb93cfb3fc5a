/**
 * A file of any size that comes from a node: it gets its name once all of it is on the disk. Until then, and if
 * anything fails, what was there under that name stays as it is, such as the backup of yesterday.
 */
import { DenoFileSystem } from "../../os/files/deno_file_system.ts";
import { type FileSystem, parentPath } from "../../os/files/file_system.ts";

const UNFINISHED = ".unfinished";

/**
 * Takes `content` to its end; durable when it resolves.
 * @throws {Error} of the system, or that of `content`; nothing is left behind then.
 */
export async function saveFile(
  path: string,
  content: ReadableStream<Uint8Array>,
  fileSystem: Pick<FileSystem, "syncDirectory"> = new DenoFileSystem(),
): Promise<void> {
  const present = statOf(path);
  // A pipe or a terminal takes what comes.
  if (present !== undefined && !present.isFile) return await write(path, content);
  const target = present === undefined ? path : Deno.realPathSync(path);
  const unfinished = target + UNFINISHED;
  try {
    // Of a file that others may not read, the new content is not theirs either while it arrives.
    const mode = (present?.mode ?? 0o666) & 0o777;
    await write(unfinished, content, mode);
    if (present !== undefined) Deno.chmodSync(unfinished, mode);
    Deno.renameSync(unfinished, target);
    // Until then a power cut may take the name back, and with it a backup that was said to be there.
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
  for await (const piece of content) {
    for (let at = 0; at < piece.length;) at += await file.write(piece.subarray(at));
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
