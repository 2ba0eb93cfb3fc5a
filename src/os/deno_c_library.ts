/**
 * FFI access to the system's C library, for calls that Deno does not offer.
 */

/** Before glibc 2.34, the second and third have functions that the first lacks, and also find its own. */
const NAMES = ["libc.so.6", "libpthread.so.0", "libdl.so.2", "libc.so"] as const;

/**
 * Opens the C library; the caller must close it. It is already loaded, so this needs no file
 * descriptor.
 * @returns undefined if no C library provides all of `symbols`.
 */
export function openCLibrary<Symbols extends Deno.ForeignLibraryInterface>(
  symbols: Symbols,
): Deno.DynamicLibrary<Symbols> | undefined {
  for (const name of NAMES) {
    try {
      return Deno.dlopen(name, symbols);
    } catch (error) {
      // Try the next name: it differs between C libraries.
      if (!(error instanceof Error)) throw error;
    }
  }
  return undefined;
}
