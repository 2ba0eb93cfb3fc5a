/**
 * An in-memory fake of S3 objects and multipart uploads, with one bucket that has Object Lock
 * enabled. Like S3, it rejects parts that are too small, unknown or out of order, and uploads
 * without a checksum. Like Garage, it rejects paths that leave a character unescaped that the
 * signature escapes.
 */
import { createHash } from "node:crypto";

const PART_BYTES_MIN = 5 * 1024 * 1024;

/** Serves until disposed. */
export class FakeS3 implements AsyncDisposable {
  /** By full key. */
  readonly objects = new Map<string, Uint8Array>();
  /** Parts of uploads that were neither completed nor abandoned, by the upload's id. */
  readonly uploads = new Map<string, Uint8Array[]>();
  /** Makes part uploads hang without a response, and downloads stall after they start. */
  isStuck = false;
  /** Every request waits for this, and gets the response instead of its own if there is one. */
  outage: ((request: Request) => Promise<Response | undefined>) | undefined;
  /** How many of the next object requests get a "busy" error. */
  busyCount = 0;
  /** Responses to the next GET requests, in order; undefined serves the request normally. */
  readFaults: (Response | undefined)[] = [];
  /** Without `s3:ListBucket`, S3 reports a missing key as 403 AccessDenied. */
  mayList = true;
  /** Some S3-compatible services ignore `If-None-Match`. */
  enforcesConditions = true;
  /** The number of object reads. */
  readCount = 0;
  /** The region and the session token of each request. */
  readonly signers: { readonly region: string; readonly token: string }[] = [];
  /** Session tokens that are refused. */
  readonly expiredTokens = new Set<string>();
  readonly #scheme: string;
  readonly #end = Promise.withResolvers<void>();
  readonly #bucket: string;
  readonly #server: Deno.HttpServer<Deno.NetAddr>;

  constructor(bucket: string, tls?: Deno.TlsCertifiedKeyPem) {
    this.#scheme = tls === undefined ? "http" : "https";
    this.#bucket = bucket;
    this.#server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen: () => {}, ...tls },
      (request) => this.#answer(request),
    );
  }

  get endpoint(): string {
    return `${this.#scheme}://127.0.0.1:${this.#server.addr.port}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#end.resolve();
    await this.#server.shutdown();
  }

  async #answer(request: Request): Promise<Response> {
    const { pathname, searchParams } = new URL(request.url);
    const [, bucket, ...path] = decodeURIComponent(pathname).split("/");
    const name = path.join("/");
    const body = await request.bytes();
    if (!request.headers.get("authorization")?.startsWith("AWS4-HMAC-SHA256 Credential=KEY/")) {
      return refusal(403, "AccessDenied");
    }
    const token = request.headers.get("x-amz-security-token") ?? "";
    this.signers.push({ region: request.headers.get("authorization")?.split("/")[2] ?? "", token });
    const failure = await Promise.race([this.outage?.(request), this.#end.promise]);
    if (failure instanceof Response) return failure;
    if (this.expiredTokens.has(token)) return refusal(400, "ExpiredToken");
    if (/[!'()*]|%2a/.test(pathname)) return refusal(403, "SignatureDoesNotMatch");
    if (bucket !== this.#bucket) return refusal(404, "NoSuchBucket");
    if (searchParams.get("list-type") === "2") return this.#list(searchParams);
    if (request.method === "GET") return this.#read(name);
    const md5 = createHash("md5").update(body).digest("base64");
    if (request.method === "PUT" && request.headers.get("content-md5") !== md5) {
      return refusal(400, "InvalidRequest");
    }
    const id = searchParams.get("uploadId");
    if (searchParams.has("uploads")) return this.#begin();
    const isConditional = this.enforcesConditions && request.headers.get("if-none-match") === "*";
    if (isConditional && this.objects.has(name)) return refusal(412, "PreconditionFailed");
    if (id === null && request.method === "DELETE") {
      this.objects.delete(name);
      return new Response(null, { status: 204 });
    }
    if (id === null) {
      this.objects.set(name, body);
      return new Response(null, { headers: { etag: tagOf(body) } });
    }
    const parts = this.uploads.get(id);
    if (parts === undefined) return refusal(404, "NoSuchUpload");
    if (request.method === "PUT") {
      parts[Number(searchParams.get("partNumber")) - 1] = body;
      if (this.isStuck) await this.#end.promise;
      return new Response(null, { headers: { etag: tagOf(body) } });
    }
    return request.method === "DELETE"
      ? this.#forget(id)
      : this.#complete({ id, name, parts }, body);
  }

  #read(name: string): Response {
    this.readCount += 1;
    const fault = this.readFaults.shift();
    if (fault !== undefined) return fault;
    if (this.busyCount > 0) {
      this.busyCount -= 1;
      return refusal(503, "SlowDown");
    }
    const object = this.objects.get(name);
    if (object === undefined) {
      return this.mayList ? refusal(404, "NoSuchKey") : refusal(403, "AccessDenied");
    }
    if (!this.isStuck) return new Response(object.slice(), { headers: { etag: tagOf(object) } });
    const end = this.#end.promise;
    return new Response(ReadableStream.from((async function* (): AsyncGenerator<Uint8Array> {
      yield object.slice(0, 1);
      await end;
    })()));
  }

  /** Pages are short, which S3 also allows itself. */
  #list(query: URLSearchParams): Response {
    if (!this.mayList) return refusal(403, "AccessDenied");
    const prefix = query.get("prefix") ?? "";
    const after = query.get("continuation-token") ?? "";
    const keys = [...this.objects.keys()].sort().filter((key) =>
      key > after && key.startsWith(prefix) &&
      !(query.get("delimiter") === "/" && key.includes("/", prefix.length))
    ).map((key) => key.replaceAll("&", "&amp;").replaceAll("'", "&#39;"));
    const page = keys.slice(0, 2).map((key) => `<Contents><Key>${key}</Key></Contents>`).join("");
    const next = keys.length > 2 ? `<NextContinuationToken>${keys[1]}</NextContinuationToken>` : "";
    const isTruncated = `<IsTruncated>${next !== ""}</IsTruncated>`;
    return new Response(`<ListBucketResult>${isTruncated}${next}${page}</ListBucketResult>`);
  }

  #begin(): Response {
    const id = `upload+${this.uploads.size}/`;
    this.uploads.set(id, []);
    return new Response(
      `<InitiateMultipartUploadResult><UploadId>${id}</UploadId></InitiateMultipartUploadResult>`,
    );
  }

  /** Reports errors with status 200, as S3 does once it has started the response. */
  #complete(
    { id, name, parts }: {
      readonly id: string;
      readonly name: string;
      readonly parts: Uint8Array[];
    },
    body: Uint8Array,
  ): Response {
    const wanted = parts.map((part, at) =>
      `<Part><PartNumber>${at + 1}</PartNumber><ETag>${tagOf(part)}</ETag></Part>`
    ).join("");
    const given = new TextDecoder().decode(body);
    if (given !== `<CompleteMultipartUpload>${wanted}</CompleteMultipartUpload>`) {
      return refusal(200, "InvalidPart");
    }
    if (parts.slice(0, -1).some((part) => part.length < PART_BYTES_MIN)) {
      return refusal(200, "EntityTooSmall");
    }
    const whole = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
    let at = 0;
    for (const part of parts) {
      whole.set(part, at);
      at += part.length;
    }
    this.objects.set(name, whole);
    this.#forget(id);
    return new Response("<CompleteMultipartUploadResult></CompleteMultipartUploadResult>");
  }

  #forget(id: string): Response {
    this.uploads.delete(id);
    return new Response(null, { status: 204 });
  }
}

function tagOf(part: Uint8Array): string {
  return `"${part.length}-${part[0]}"`;
}

/** An error response in S3's format. */
export function refusal(status: number, code: string): Response {
  return new Response(`<Error><Code>${code}</Code><Message>No.</Message></Error>`, { status });
}
