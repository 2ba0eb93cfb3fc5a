/** A load balancer without affinity: it sends each HTTP request to the next node in turn. */

export class RoundRobinProxy implements AsyncDisposable {
  readonly url: string;
  readonly #server: Deno.HttpServer<Deno.NetAddr>;
  readonly #targets: readonly string[];
  readonly #prefix: string;
  #requests = 0;

  /** It serves only the paths under `prefix`, which it removes. */
  constructor(targets: readonly string[], { prefix = "" } = {}) {
    this.#prefix = prefix;
    this.#targets = targets;
    const options = { hostname: "127.0.0.1", port: 0, onListen: (): void => {} };
    this.#server = Deno.serve(options, (request) => this.#forward(request));
    this.url = `http://127.0.0.1:${this.#server.addr.port}`;
  }

  get requestCount(): number {
    return this.#requests;
  }

  async #forward(request: Request): Promise<Response> {
    const target = this.#targets[this.#requests++ % this.#targets.length];
    const { pathname, search } = new URL(request.url);
    if (!pathname.startsWith(`${this.#prefix}/`)) return new Response(null, { status: 404 });
    const response = await fetch(`${target}${pathname.slice(this.#prefix.length)}${search}`, {
      method: request.method,
      headers: request.headers,
      body: request.body === null ? null : await request.bytes(),
      redirect: "manual",
    });
    return new Response(response.body === null ? null : await response.bytes(), response);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#server.shutdown();
  }
}
