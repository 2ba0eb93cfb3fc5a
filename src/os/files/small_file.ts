/**
 * Small files that are replaced as a whole: whatever ends the process or the machine, and whenever, the file holds the
 * old content or the new one.
 */
import { type FileSystem, parentPath } from "./file_system.ts";

/** Ends the name under which the new content is written. A crash may leave such a file; the next replacement removes it. */
export const UNFINISHED_SUFFIX = ".new";

/**
 * Durable when it resolves. One at a time for each path; the directory exists.
 * @throws {OperatingError} `disk_full`: the file is as it was. @throws {FatalError}
 */
export function replaceSmallFile(
  fileSystem: FileSystem,
  { path, text }: { readonly path: string; readonly text: string },
): Promise<void> {
  return replaceFile(fileSystem, { path, bytes: new TextEncoder().encode(text) });
}

/** As `replaceSmallFile`, for any content. */
export async function replaceFile(
  fileSystem: FileSystem,
  { path, bytes }: { readonly path: string; readonly bytes: Uint8Array },
): Promise<void> {
  const unfinished = path + UNFINISHED_SUFFIX;
  if (await fileSystem.exists(unfinished)) fileSystem.removeSync(unfinished);
  const file = fileSystem.createSync(unfinished);
  try {
    file.writeSync(bytes, 0);
    // Before the rename: else the name could survive a power cut, and the content not.
    await file.sync();
  } finally {
    file.close();
  }
  await fileSystem.rename(unfinished, path);
  await fileSystem.syncDirectory(parentPath(path));
}

/** @returns undefined when there is no such file. @throws {FatalError} */
export async function readSmallFile(
  fileSystem: FileSystem,
  path: string,
): Promise<string | undefined> {
  if (!(await fileSystem.exists(path))) return undefined;
  const file = fileSystem.openSync(path, "read");
  try {
    const bytes = new Uint8Array(file.sizeSync());
    const size = file.readSync(bytes, 0);
    return new TextDecoder().decode(bytes.subarray(0, size));
  } finally {
    file.close();
  }
}
