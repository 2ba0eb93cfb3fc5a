/**
 * Installs the SQLite extensions of `-extensions-path`, given as files, directories, or `.zip` and
 * `.tar.gz` archives. They are copied into the data directory, and the state machine loads them
 * from there (state_machine/main/writes/extensions.ts), because the flag may change while the
 * database still needs the old ones.
 */
import { createHash } from "node:crypto";
import { FatalError, OperatingError } from "../base/errors/errors.ts";
import {
  type Extension,
  EXTENSIONS_MAX,
  formatExtensions,
  isExtensionName,
} from "../command/extension_list.ts";
import { type FileSystem, joinPath, parentPath } from "../base/os/files/file_system.ts";
import { replaceFile } from "../base/os/files/small_file.ts";
import type { Library } from "../sqlite/library.ts";
import {
  extensionPath,
  hasExtensionCopies,
  isIntactFile,
  loadExtensionList,
  loadExtensions,
} from "../state_machine/main/writes/extensions.ts";

/** The limit on the total unpacked size of an archive; far above any real set of extensions. */
const FILE_BYTES_MAX = 512 * 1024 * 1024;

/** Magic numbers of shared objects: ELF, and the four forms of Mach-O. */
const SHARED_OBJECT_MAGICS = ["7f454c46", "cffaedfe", "cefaedfe", "cafebabe", "feedfacf"];
const ZIP_MAGIC = "504b0304";
const GZIP_MAGIC = "1f8b";
const HEAD_BYTES = 4;

const NOT_PINNED = "Flag -extensions-path requires Dust's own build of SQLite";

const NOW_EMPTY = "the directory is empty, but this node has had extensions; " +
  "restore its files, or remove it from the flag";

interface FoundFile {
  readonly name: string;
  readonly bytes: Uint8Array;
}

/**
 * Durably copies the extensions to the data directory, and test-loads each one.
 * @returns their list, in the format used in the log (command/extension_list.ts).
 * @throws {FatalError} (1) if a path has no extension, two files share a name, or one fails to
 * load. An empty directory is accepted on a node that has no extensions.
 */
export async function installExtensions(
  paths: readonly string[],
  { dataDirectory, fileSystem, library }: {
    readonly dataDirectory: string;
    readonly fileSystem: FileSystem;
    readonly library: Library;
  },
): Promise<string> {
  if (!library.isPinned) throw new FatalError(1, NOT_PINNED);
  // Once a node has extensions, an empty directory more likely means a volume that is not mounted.
  const mayBeEmpty = !hasExtensionCopies(dataDirectory);
  const files = (await Promise.all(paths.map((path) => findObjects(path, { mayBeEmpty })))).flat();
  const extensions = new Map<string, Extension>();
  for (const { name, bytes } of files) {
    const sha256 = createHash("sha256").update(bytes).digest("hex");
    const other = extensions.get(name);
    if (other !== undefined && other.sha256 !== sha256) {
      throw refusal(name, "another extension has the same name");
    }
    if (!isExtensionName(name)) {
      throw refusal(name, "its name may contain only letters, digits and . _ + -");
    }
    extensions.set(name, { name, sha256 });
    if (extensions.size > EXTENSIONS_MAX) {
      throw refusal(name, `at most ${EXTENSIONS_MAX} extensions are allowed`);
    }
    const path = extensionPath(dataDirectory, { name, sha256 });
    if (!isIntactFile(path, sha256)) {
      await fileSystem.makeDirectory(parentPath(path));
      await replaceFile(fileSystem, { path, bytes });
    }
    // Refresh the timestamp: extensions that have not been configured for long are deleted.
    await Deno.utime(parentPath(path), new Date(), new Date());
  }
  const list = formatExtensions([...extensions.values()]);
  loadExtensionList(library, { dataDirectory, list });
  // Unload them again: the replicated database determines which extensions are in use.
  loadExtensions(library, []);
  return list;
}

/** The shared objects in a file, directory or archive. */
async function findObjects(
  path: string,
  { mayBeEmpty }: { readonly mayBeEmpty: boolean },
): Promise<readonly FoundFile[]> {
  try {
    const { isDirectory } = await Deno.stat(path);
    const files = isDirectory ? await readFolder(path) : await unpack(path);
    if (isDirectory && files.length === 0) {
      if (mayBeEmpty) return [];
      throw new OperatingError("bad_request", NOW_EMPTY);
    }
    const objects = files.filter(({ bytes }) => SHARED_OBJECT_MAGICS.includes(headOf(bytes)));
    if (objects.length === 0) throw new OperatingError("bad_request", "no shared library found");
    return objects.map(({ name, bytes }) => ({ name: fileName(name), bytes }));
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    throw refusal(path, error.message);
  }
}

/** Skips subdirectories and links to them, which Kubernetes creates when it mounts files. */
async function readFolder(path: string): Promise<readonly FoundFile[]> {
  const files: FoundFile[] = [];
  for await (const { name } of Deno.readDir(path)) {
    const file = joinPath(path, name);
    if ((await Deno.stat(file)).isFile) files.push({ name, bytes: await Deno.readFile(file) });
  }
  return files;
}

async function unpack(path: string): Promise<readonly FoundFile[]> {
  const bytes = await Deno.readFile(path);
  const head = headOf(bytes);
  if (head === ZIP_MAGIC) return await unzip(bytes);
  return head.startsWith(GZIP_MAGIC) ? await untar(bytes) : [{ name: path, bytes }];
}

/** The archive libraries are imported lazily. */
async function unzip(archive: Uint8Array): Promise<readonly FoundFile[]> {
  const { unzipSync } = await import("fflate");
  let size = 0;
  const filter = ({ originalSize }: { readonly originalSize: number }): boolean => {
    size += originalSize;
    assertSize(size);
    return true;
  };
  return Object.entries(unzipSync(archive, { filter })).map(([name, bytes]) => ({ name, bytes }));
}

async function untar(archive: Uint8Array<ArrayBuffer>): Promise<readonly FoundFile[]> {
  const pieces = new Blob([archive]).stream().pipeThrough(new DecompressionStream("gzip"));
  const unpacked: Uint8Array<ArrayBuffer>[] = [];
  let size = 0;
  for await (const piece of pieces) {
    size += piece.length;
    assertSize(size);
    unpacked.push(piece);
  }
  const { parseTar } = await import("nanotar");
  const items = parseTar(await new Blob(unpacked).bytes());
  return items.flatMap(({ name, data }) => data === undefined ? [] : [{ name, bytes: data }]);
}

function assertSize(sizeBytes: number): void {
  if (sizeBytes > FILE_BYTES_MAX) {
    throw new OperatingError("too_large", "the unpacked archive is too large");
  }
}

function headOf(bytes: Uint8Array): string {
  return bytes.subarray(0, HEAD_BYTES).toHex();
}

function fileName(path: string): string {
  return path.slice(path.lastIndexOf("/") + 1);
}

function refusal(path: string, reason: string): FatalError {
  return new FatalError(1, `Cannot use ${path} from -extensions-path: ${reason}`);
}
