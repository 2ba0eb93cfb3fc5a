/**
 * What a node says on its standard streams. They may lead to a full disk, or to a reader that is gone: that
 * is no reason to stop serving, and must not keep a process alive that has to end.
 */

/** Writes a text. Never throws. @returns whether the stream has taken all of it. */
export function tell(stream: Pick<typeof Deno.stderr, "writeSync">, text: string): boolean {
  const bytes = new TextEncoder().encode(text);
  try {
    for (let done = 0; done < bytes.length;) done += stream.writeSync(bytes.subarray(done));
    return true;
  } catch {
    // Whatever the reason: there is nobody left to tell.
    return false;
  }
}
