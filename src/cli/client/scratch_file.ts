/** Temporary files that are removed on disposal, or when the process exits after a signal. */
import { existsSync } from "node:fs";
import { tmpdir } from "node:os";

/** As in shells: 128 plus the number of the signal. */
const SIGNAL_STATUSES = [["SIGINT", 130], ["SIGTERM", 143]] as const;

/** Turns signals into an exit, which unlike death by a signal removes the temporary files. */
export function exitOnSignals(beforeExit: () => void = () => {}): Disposable {
  const stack = new DisposableStack();
  for (const [signal, status] of SIGNAL_STATUSES) {
    const exit = (): void => {
      beforeExit();
      Deno.exit(status);
    };
    Deno.addSignalListener(signal, exit);
    stack.defer(() => Deno.removeSignalListener(signal, exit));
  }
  return stack;
}

class Scratch implements Disposable {
  /** Unique, so that overlapping runs never share one. */
  readonly path: string;
  readonly #remove = (): void => {
    if (existsSync(this.path)) Deno.removeSync(this.path, { recursive: true });
  };

  /** @param beside the start of its path. */
  constructor(beside: string, create: (path: string) => void) {
    this.path = `${beside}.${crypto.randomUUID().slice(0, 8)}.unfinished`;
    create(this.path);
    addEventListener("unload", this.#remove);
  }

  [Symbol.dispose](): void {
    removeEventListener("unload", this.#remove);
    this.#remove();
  }
}

/** An empty file, by default in TMPDIR. */
export class ScratchFile extends Scratch {
  constructor(beside = `${tmpdir()}/dust`, mode = 0o600) {
    super(beside, (path) => Deno.openSync(path, { write: true, createNew: true, mode }).close());
  }
}

/** An empty, private directory, by default in TMPDIR. */
export class ScratchFolder extends Scratch {
  constructor(beside = `${tmpdir()}/dust`) {
    super(beside, (path) => Deno.mkdirSync(path, { mode: 0o700 }));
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
