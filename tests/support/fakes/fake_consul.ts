/**
 * An in-memory fake of Consul's HTTP API for single keys. Requests must carry the token.
 */

/** Serves until disposed. */
export class FakeConsul implements AsyncDisposable {
  readonly #keys = new Map<string, { readonly text: string; readonly index: number }>();
  readonly #token: string;
  readonly #server: Deno.HttpServer<Deno.NetAddr>;
  #index = 10;

  constructor(token: string) {
    this.#token = token;
    this.#server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen: () => {} },
      (request) => this.#answer(request),
    );
  }

  /** `host:port`. */
  get address(): string {
    return `127.0.0.1:${this.#server.addr.port}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server.shutdown();
  }

  async #answer(request: Request): Promise<Response> {
    const { pathname, searchParams } = new URL(request.url);
    const text = await request.text();
    if (request.headers.get("x-consul-token") !== this.#token) {
      return new Response("Permission denied", { status: 403 });
    }
    if ((searchParams.get("dc") ?? "dc1") !== "dc1") {
      return new Response("No path to datacenter", { status: 500 });
    }
    const key = decodeURIComponent(pathname.replace("/v1/kv/", ""));
    const found = this.#keys.get(key);
    if (request.method === "PUT") {
      const isUnchanged = searchParams.get("cas") === String(found?.index ?? 0);
      this.#index += 1;
      if (isUnchanged) this.#keys.set(key, { text, index: this.#index });
      return Response.json(isUnchanged);
    }
    if (found === undefined) return new Response(null, { status: 404 });
    const value = new TextEncoder().encode(found.text).toBase64();
    return Response.json([{ Key: key, Flags: 0, Value: value, ModifyIndex: found.index }]);
  }
}
