/**
 * Output of the command-line tools. A node uses server/process/queued_output.ts instead, because it must keep
 * serving when its output is closed or not read.
 */

/** The status of a process killed by SIGPIPE. */
const EXIT_BROKEN_PIPE = 141;

/**
 * Writes all of `text`. Exits silently if the pipe is closed, as when piping into `head`.
 * @returns `status`, for the command to return.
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
