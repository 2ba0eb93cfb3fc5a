/**
 * Tells Workers which libsqlite3 the main thread found. It is separate from loader.ts so that
 * Workers do not load the code that searches for the library and builds it.
 */
import { Library } from "./library.ts";

/** Where the library was found. */
export type LibraryOrigin = "given" | "beside" | "embedded" | "project" | "system";

/** What a Worker needs to open the same copy. Can be sent with `postMessage`. */
export interface LibraryLocation {
  /** A path that names the same file for as long as the process runs. */
  readonly path: string;
  readonly origin: LibraryOrigin;
  /** The main thread's `Library.vfsAddress`. */
  readonly vfsAddress: bigint;
  /** The build id that this version of Dust is tested with. */
  readonly pinnedBuildId: string;
}

/** A thread may run many jobs, and binding the symbols costs more than a small one. */
const opened = new Map<string, Library>();

/** Opens the main thread's library in a Worker. @throws {FatalError} if it loads a second copy. */
export function openLibrary({ path, ...options }: LibraryLocation): Library {
  const library = opened.get(path) ?? Library.open(path, options);
  opened.set(path, library);
  return library;
}
