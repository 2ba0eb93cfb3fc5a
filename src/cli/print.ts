/**
 * What a command prints for its user. A node uses server/output.ts instead: it must go on serving where nobody reads.
 */

/** As of a process that SIGPIPE has ended. */
const EXIT_BROKEN_PIPE = 141;

/**
 * Prints all of a text; ends the process without a word when nobody reads it any more, as before `head`.
 * @returns `status`, so that a command can end with it.
 */
export function print(stream: typeof Deno.stdout, text: string, status = 0): number {
  const bytes = new TextEncoder().encode(text);
  try {
    for (let at = 0; at < bytes.length;) at += stream.writeSync(bytes.subarray(at));
  } catch (error) {
    if (!(error instanceof Deno.errors.BrokenPipe)) throw error;
    Deno.exit(EXIT_BROKEN_PIPE);
  }
  return status;
}
