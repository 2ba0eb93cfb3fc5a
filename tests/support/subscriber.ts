/** A client of /db/changes and /db/live. */
import { linesOf } from "../../src/base/formats/text_lines.ts";
import { abortableFetch } from "../../src/base/os/deno_workarounds/deno_abortable_fetch.ts";

/** A line of either route. */
export interface Line {
  readonly index: number;
  readonly events?: readonly ChangeEvent[];
  readonly results?: readonly { readonly values?: unknown[][]; readonly error?: string }[];
  readonly cluster?: string;
  readonly error?: string;
}

export interface ChangeEvent {
  readonly op: string;
  readonly table?: string;
  readonly new_row_id?: number;
  readonly old_row_id?: number;
  readonly after?: Readonly<Record<string, unknown>>;
}

export class Subscriber implements Disposable {
  readonly #lines: AsyncIterator<string>;
  readonly #abort: AbortController;

  constructor(body: ReadableStream<Uint8Array>, abort: AbortController) {
    this.#lines = linesOf(body);
    this.#abort = abort;
  }

  /** @throws {Error} with the status and the body, unless the status is 200. */
  static async open(
    url: string,
    init: RequestInit & { client?: Deno.HttpClient } = {},
  ): Promise<Subscriber> {
    const abort = new AbortController();
    const signal = AbortSignal.any([abort.signal, ...init.signal ? [init.signal] : []]);
    const response = await abortableFetch(url, { ...init, signal });
    if (response.ok && response.body !== null) return new Subscriber(response.body, abort);
    throw new Error(`${response.status} ${(await response.text()).trim()}`);
  }

  static live(server: { readonly url: string }, sql: string): Promise<Subscriber> {
    return Subscriber.open(`${server.url}/db/live?q=${encodeURIComponent(sql)}`);
  }

  /** Undefined at the end of the stream. */
  async text(): Promise<string | undefined> {
    return (await this.#lines.next()).value;
  }

  /** @throws {Error} at the end of the stream. */
  async next(): Promise<Line> {
    const text = await this.text();
    if (text === undefined) throw new Error("The stream has ended");
    return JSON.parse(text);
  }

  /** Skips lines until one satisfies `isWanted`. */
  async until(isWanted: (line: Line) => unknown): Promise<Line> {
    for (;;) {
      const line = await this.next();
      if (isWanted(line)) return line;
      if (line.error !== undefined) throw new Error(`The stream has ended: ${line.error}`);
    }
  }

  /** The next line with events. */
  async write(): Promise<Line & { readonly events: readonly [ChangeEvent, ...ChangeEvent[]] }> {
    for (;;) {
      const line = await this.until(({ events }) => events);
      const [first, ...rest] = line.events ?? [];
      if (first !== undefined) return { ...line, events: [first, ...rest] };
    }
  }

  /** Skips lines up to the last, and returns why the stream has ended. */
  async reason(): Promise<string> {
    return String((await this.until(({ error }) => error)).error);
  }

  /** The rows of the next result as JSON, or its error. */
  async rows(): Promise<string> {
    const { results: [result] = [], error } = await this.next();
    return error ?? result?.error ?? JSON.stringify(result?.values ?? []);
  }

  [Symbol.dispose](): void {
    this.#abort.abort();
  }
}
