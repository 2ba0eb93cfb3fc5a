/**
 * A node's writes to stdout and stderr. A full disk or a closed pipe there must neither stop the
 * node from serving nor keep a process alive that has to exit.
 */

/** Never throws. @returns whether all of `text` was written. */
export function tryWrite(stream: Pick<typeof Deno.stderr, "writeSync">, text: string): boolean {
  const bytes = new TextEncoder().encode(text);
  try {
    for (let done = 0; done < bytes.length;) done += stream.writeSync(bytes.subarray(done));
    return true;
  } catch {
    // Whatever the cause, there is nowhere left to report it.
    return false;
  }
}
