/**
 * An endpoint of change data capture, for tests: keeps what it is sent, and may be away for a while.
 */

/** What one entry of the log has changed. */
export interface ReceivedEntry {
  readonly index: number;
  readonly commit_timestamp: number;
  readonly events: readonly {
    readonly op?: string;
    readonly table?: string;
    readonly after?: { readonly [column: string]: unknown };
    readonly error?: string;
  }[];
}

/** See the file's header. Serves until it is disposed of. */
export class ChangeReceiver implements AsyncDisposable {
  /** In the order in which they came, those that came again included. */
  readonly entries: ReceivedEntry[] = [];
  /** The last request as it came, and what it came with. */
  text = "";
  headers = new Headers();
  /** What it answers; what it refuses it does not keep. */
  status = 200;
  /** Requests that it has refused. */
  refusedCount = 0;
  readonly #server: Deno.HttpServer<Deno.NetAddr>;

  constructor() {
    this.#server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen: () => {} },
      (request) => this.#take(request),
    );
  }

  /** `host:port`. */
  get address(): string {
    return `127.0.0.1:${this.#server.addr.port}`;
  }

  /** Those that came for the first time, in their order. */
  get firstEntries(): ReceivedEntry[] {
    const seen = new Set<number>();
    return this.entries.filter(({ index }) => !seen.has(index) && seen.add(index));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server.shutdown();
  }

  async #take(request: Request): Promise<Response> {
    const text = await request.text();
    if (this.status >= 300) {
      this.refusedCount += 1;
      return new Response(null, { status: this.status });
    }
    this.text = text;
    this.headers = request.headers;
    this.entries.push(...JSON.parse(text).payload);
    return new Response(null, { status: this.status });
  }
}
