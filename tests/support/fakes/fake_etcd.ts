/**
 * An in-memory fake of etcd's JSON gateway for single keys. Like etcd, it omits empty fields from
 * responses. If a login is configured, requests must carry a token from it.
 */

/** Serves until disposed. */
export class FakeEtcd implements AsyncDisposable {
  /** Values in base64, by keys in base64. */
  readonly #keys = new Map<string, { readonly value: string; readonly mod_revision: string }>();
  readonly #login: { readonly name: string; readonly password: string } | undefined;
  readonly #server: Deno.HttpServer<Deno.NetAddr>;
  #revision = 1;
  /** The token from the last login. */
  #token = "";

  constructor(login?: { readonly name: string; readonly password: string }) {
    this.#login = login;
    this.#server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen: () => {} },
      (request) => this.#answer(request),
    );
  }

  /** `host:port`. */
  get address(): string {
    return `127.0.0.1:${this.#server.addr.port}`;
  }

  /** A key's value; undefined if it does not exist. */
  valueOf(key: string): string | undefined {
    const found = this.#keys.get(new TextEncoder().encode(key).toBase64());
    if (found === undefined) return undefined;
    return new TextDecoder().decode(Uint8Array.fromBase64(found.value));
  }

  /** Simulates an expired login. */
  forgetLogin(): void {
    this.#token = "";
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server.shutdown();
  }

  async #answer(request: Request): Promise<Response> {
    const { pathname } = new URL(request.url);
    const body = await request.json();
    if (pathname === "/v3/auth/authenticate") return this.#authenticate(body);
    const token = request.headers.get("authorization");
    if (this.#login !== undefined && token === null) {
      return refusal(400, { code: 3, message: "etcdserver: user name is empty" });
    }
    if (this.#login !== undefined && token !== this.#token) {
      return refusal(401, { code: 16, message: "etcdserver: invalid auth token" });
    }
    if (pathname === "/v3/kv/range") {
      const found = this.#keys.get(body.key);
      return Response.json(
        found === undefined ? {} : { kvs: [{ key: body.key, ...found }], count: "1" },
      );
    }
    return pathname === "/v3/kv/txn" ? this.#change(body) : refusal(404, {});
  }

  #authenticate(
    { name, password }: { readonly name: string; readonly password: string },
  ): Response {
    if (this.#login === undefined) {
      return refusal(400, { code: 9, message: "etcdserver: authentication is not enabled" });
    }
    if (name !== this.#login.name || password !== this.#login.password) {
      const message = "etcdserver: authentication failed, invalid user ID or password";
      return refusal(400, { code: 3, message });
    }
    this.#token = `token.${crypto.randomUUID()}`;
    return Response.json({ token: this.#token });
  }

  /** A transaction with one comparison and one put. */
  #change({ compare: [condition], success: [{ request_put: put }] }: {
    readonly compare: readonly [{ key: string; target: string; mod_revision: string }];
    readonly success: readonly [{ request_put: { key: string; value: string } }];
  }): Response {
    const { mod_revision: revision = "0" } = this.#keys.get(condition.key) ?? {};
    if (condition.target !== "MOD") return refusal(400, { message: "no such target here" });
    if (condition.mod_revision !== revision) return Response.json({});
    this.#revision += 1;
    this.#keys.set(put.key, { value: put.value, mod_revision: String(this.#revision) });
    return Response.json({ succeeded: true, responses: [{ response_put: {} }] });
  }
}

function refusal(status: number, content: { code?: number; message?: string }): Response {
  return Response.json({ error: content.message, ...content }, { status });
}
