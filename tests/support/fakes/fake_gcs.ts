/**
 * An in-memory fake of Google Cloud Storage's JSON API, with one bucket, and of Google's token
 * endpoint. Like them, it checks the JWT's signature and claims, the token, the offset and size of
 * each chunk, and the upload's checksum.
 */
import { Buffer } from "node:buffer";
import { generateKeyPairSync, verify } from "node:crypto";
import { crc32c } from "../../../src/base/checksums/crc32c.ts";

const EMAIL = "backups@example.test";
const CHUNK_UNIT_BYTES = 256 * 1024;
/** Small, so that every listing has several pages. */
const PAGE_NAMES = 2;
const KEYS = generateKeyPairSync("rsa", { modulusLength: 2048 });

export type GcsCall = "token" | "start" | "chunk" | "read" | "list" | "delete";

/** Replaces the response to one request. `serve` handles the request, optionally with another body. */
export type GcsFault = (serve: (body?: Uint8Array) => Response, body: Uint8Array) => Response;

interface Session {
  readonly name: string;
  readonly ifAbsent: boolean;
  bytes: Uint8Array;
  isComplete: boolean;
}

/** Serves until disposed. */
export class FakeGcs implements AsyncDisposable {
  /** By full name. */
  readonly objects = new Map<string, Uint8Array>();
  /** The tokens that are accepted. */
  readonly tokens = new Set<string>();
  /** Faults for the next requests of each kind, in order; undefined serves the request normally. */
  faults: { [Call in GcsCall]?: (GcsFault | undefined)[] } = {};
  /** All requests, in order. */
  readonly calls: GcsCall[] = [];
  readonly urls: URL[] = [];
  readonly #sessions: Session[] = [];
  readonly #bucket: string;
  readonly #server: Deno.HttpServer<Deno.NetAddr>;

  constructor(bucket: string) {
    this.#bucket = bucket;
    this.#server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen: () => {} },
      async (request) => {
        const body = await request.bytes();
        const call = callOf(request);
        this.calls.push(call);
        this.urls.push(new URL(request.url));
        const serve = (served: Uint8Array = body): Response => this.#serve(request, served);
        return this.faults[call]?.shift()?.(serve, body) ?? serve();
      },
    );
  }

  get endpoint(): string {
    return `http://127.0.0.1:${this.#server.addr.port}`;
  }

  /** The key file of a service account whose token endpoint is this server. */
  get keyFile(): string {
    return JSON.stringify({
      type: "service_account",
      client_email: EMAIL,
      private_key: KEYS.privateKey.export({ type: "pkcs8", format: "pem" }),
      token_uri: `${this.endpoint}/token`,
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server.shutdown();
  }

  #serve(request: Request, body: Uint8Array): Response {
    const call = callOf(request);
    const { pathname, searchParams: query } = new URL(request.url);
    if (call === "token") return this.#token(new URLSearchParams(new TextDecoder().decode(body)));
    if (call === "chunk") return this.#chunk(request, body);
    const token = request.headers.get("authorization")?.replace("Bearer ", "") ?? "";
    if (!this.tokens.has(token)) return gcsError(401, "Invalid Credentials");
    const [, bucket, escaped = ""] = /\/storage\/v1\/b\/([^/]+)\/o(?:\/([^/]+))?$/.exec(pathname) ??
      [];
    if (bucket !== this.#bucket) return gcsError(404, "The specified bucket does not exist.");
    if (call === "list") return this.#list(query);
    if (call === "start") {
      const [name, ifAbsent] = [query.get("name") ?? "", query.get("ifGenerationMatch") === "0"];
      const id = this.#sessions.push({
        name,
        ifAbsent,
        bytes: new Uint8Array(),
        isComplete: false,
      });
      return new Response(null, { headers: { location: `${this.endpoint}/?upload_id=${id - 1}` } });
    }
    const name = decodeURIComponent(escaped);
    const object = this.objects.get(name);
    const missing = `No such object: ${bucket}/${name}`;
    if (object === undefined) {
      return call === "read" ? new Response(missing, { status: 404 }) : gcsError(404, missing);
    }
    if (call === "read") {
      const headers = { "x-goog-generation": "1", "x-goog-hash": `crc32c=${checksumOf(object)}` };
      return new Response(object.slice(), { headers });
    }
    this.objects.delete(name);
    return new Response(null, { status: 204 });
  }

  #token(form: URLSearchParams): Response {
    const [header = "", payload = "", signature = ""] = form.get("assertion")?.split(".") ?? [];
    const { iss, aud, scope, iat, exp } = JSON.parse(Buffer.from(payload, "base64url").toString());
    const signed = Buffer.from(`${header}.${payload}`);
    const isValid = form.get("grant_type") === "urn:ietf:params:oauth:grant-type:jwt-bearer" &&
      verify("sha256", signed, KEYS.publicKey, Buffer.from(signature, "base64url")) &&
      iss === EMAIL && aud === `${this.endpoint}/token` &&
      scope.endsWith("/devstorage.read_write") &&
      Math.abs(iat - Date.now() / 1000) < 300 && exp > iat && exp - iat <= 3600;
    if (!isValid) {
      const error = { error: "invalid_grant", error_description: "Invalid JWT" };
      return Response.json(error, { status: 400 });
    }
    const token = crypto.randomUUID();
    this.tokens.add(token);
    return Response.json({ access_token: token, expires_in: 3599, token_type: "Bearer" });
  }

  #chunk({ url, headers }: Request, body: Uint8Array): Response {
    const session = this.#sessions[Number(new URL(url).searchParams.get("upload_id"))];
    const range = /^bytes (?:(\d+)-\d+|\*)\/(\d+|\*)$/.exec(headers.get("content-range") ?? "");
    if (session === undefined || range === null) return gcsError(400, "Invalid request");
    const [offset, total] = [Number(range[1] ?? 0), Number(range[2])];
    if (!session.isComplete) {
      if (offset > session.bytes.length) return gcsError(400, "Invalid offset");
      // Bytes that are already stored are ignored.
      session.bytes = Buffer.concat([session.bytes, body.subarray(session.bytes.length - offset)]);
      const { length } = session.bytes;
      if (length !== total) {
        if (length % CHUNK_UNIT_BYTES !== 0) return gcsError(400, "Invalid chunk size");
        const stored = length === 0 ? {} : { range: `bytes=0-${length - 1}` };
        return new Response(null, { status: 308, headers: stored });
      }
      const hash = headers.get("x-goog-hash");
      if (hash !== null && hash !== `crc32c=${checksumOf(session.bytes)}`) {
        return gcsError(400, "Provided CRC32C doesn't match calculated CRC32C");
      }
      if (session.ifAbsent && this.objects.has(session.name)) return gcsError(412, "Precondition");
      this.objects.set(session.name, new Uint8Array(session.bytes));
      session.isComplete = true;
    }
    return Response.json({ size: String(total), crc32c: checksumOf(session.bytes) });
  }

  #list(query: URLSearchParams): Response {
    const [prefix, delimiter] = [query.get("prefix") ?? "", query.get("delimiter") ?? "\n"];
    const names = [...this.objects.keys()].sort()
      .filter((name) => name.startsWith(prefix) && !name.includes(delimiter, prefix.length));
    const start = Number(query.get("pageToken"));
    const items = names.slice(start, start + PAGE_NAMES).map((name) => ({ name }));
    return Response.json({
      kind: "storage#objects",
      ...(items.length === 0 ? {} : { items }),
      ...(start + PAGE_NAMES < names.length ? { nextPageToken: String(start + PAGE_NAMES) } : {}),
    });
  }
}

/** An error response of the JSON API. */
export function gcsError(code: number, message: string): Response {
  return Response.json({ error: { code, message } }, { status: code });
}

function callOf({ url, method }: Request): GcsCall {
  const { pathname, searchParams } = new URL(url);
  if (method === "POST") return pathname === "/token" ? "token" : "start";
  if (method === "GET") return searchParams.get("alt") === "media" ? "read" : "list";
  return method === "PUT" ? "chunk" : "delete";
}

function checksumOf(bytes: Uint8Array): string {
  const checksum = Buffer.alloc(4);
  checksum.writeUInt32BE(crc32c(bytes));
  return checksum.toString("base64");
}
