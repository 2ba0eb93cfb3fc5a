/** Temporary files that are removed on disposal, or when the process exits after a signal. */
import { existsSync } from "node:fs";
import { tmpdir } from "node:os";

export class ScratchFile implements Disposable {
  readonly path: string;
  readonly #remove = (): void => {
    if (existsSync(this.path)) Deno.removeSync(this.path);
  };

  /**
   * Creates an empty, uniquely named file, so that overlapping runs never share one.
   * @param beside the start of its path; by default the file is in TMPDIR.
   */
  constructor(beside = `${tmpdir()}/dust`, mode = 0o600) {
    this.path = `${beside}.${crypto.randomUUID().slice(0, 8)}.unfinished`;
    Deno.openSync(this.path, { write: true, createNew: true, mode }).close();
    addEventListener("unload", this.#remove);
  }

  [Symbol.dispose](): void {
    removeEventListener("unload", this.#remove);
    this.#remove();
  }
}

/** Writes all of `content` to an existing file, pipe or device. */
export async function writeStream(path: string, content: AsyncIterable<Uint8Array>): Promise<void> {
  using file = await Deno.open(path, { write: true, truncate: true });
  for await (const chunk of content) {
    for (let at = 0; at < chunk.length;) at += await file.write(chunk.subarray(at));
  }
}

/** Decompresses a gzip file. @throws {Error} if it is truncated or its checksum is wrong. */
export function gunzip(path: string): ReadableStream<Uint8Array> {
  return Deno.openSync(path).readable.pipeThrough(new DecompressionStream("gzip"));
}

/** Returns the first bytes of a file; fewer than `sizeBytes` if it is shorter. */
export function readHead(path: string, sizeBytes: number): Uint8Array {
  using file = Deno.openSync(path);
  const head = new Uint8Array(sizeBytes);
  return head.subarray(0, file.readSync(head) ?? 0);
}
