/**
 * Fakes of the services that issue temporary AWS credentials, on one loopback port: the EC2 instance
 * metadata service (version 2), the container endpoint of ECS and EKS, and STS for web identities.
 * They issue the key that `FakeS3` accepts, with the session token SOURCE-NUMBER.
 */

/** What the container endpoint and STS expect as proof of identity. */
export const IDENTITY_TOKEN = "identity-token";

const ROLES_PATH = "/latest/meta-data/iam/security-credentials/";

/** Serves until disposed. */
export class FakeAwsIdentity implements AsyncDisposable {
  readonly url: string;
  lifetimeMs = 3_600_000;
  /** Makes every request fail. */
  isDown = false;
  issuedCount = 0;
  readonly #server: Deno.HttpServer<Deno.NetAddr>;

  constructor(tls?: Deno.TlsCertifiedKeyPem) {
    this.#server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen: () => {}, ...tls },
      (request) => this.#respond(request),
    );
    this.url = `${tls === undefined ? "http" : "https"}://127.0.0.1:${this.#server.addr.port}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server.shutdown();
  }

  async #respond(request: Request): Promise<Response> {
    const { method, headers } = request;
    const { pathname } = new URL(request.url);
    const form = new URLSearchParams(await request.text());
    if (this.isDown) return new Response(null, { status: 503 });
    if (method === "PUT" && pathname === "/latest/api/token") return new Response("session");
    if (headers.get("x-aws-ec2-metadata-token") === "session") {
      if (pathname === ROLES_PATH) return new Response("role");
      if (pathname === `${ROLES_PATH}role`) return Response.json(this.#issue("instance"));
    }
    if (pathname === "/container" && headers.get("authorization") === IDENTITY_TOKEN) {
      return Response.json(this.#issue("container"));
    }
    if (form.get("WebIdentityToken") !== IDENTITY_TOKEN) return new Response(null, { status: 401 });
    const { Token, ...rest } = this.#issue("web");
    const fields = Object.entries({ ...rest, SessionToken: Token });
    const credentials = fields.map(([name, value]) => `<${name}>${value}</${name}>`).join("");
    const action = "AssumeRoleWithWebIdentity";
    const result = `<${action}Result><Credentials>${credentials}</Credentials></${action}Result>`;
    return new Response(`<${action}Response>${result}</${action}Response>`);
  }

  #issue(source: string): Record<string, string> {
    this.issuedCount += 1;
    return {
      AccessKeyId: "KEY",
      SecretAccessKey: "SECRET",
      Token: `${source}-${this.issuedCount}`,
      Expiration: new Date(Date.now() + this.lifetimeMs).toISOString(),
    };
  }
}
