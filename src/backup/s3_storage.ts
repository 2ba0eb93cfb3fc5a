/**
 * Stores backups in S3 or an S3-compatible service. The protocol needs the size of each request in
 * advance, so a backup larger than one part is sent as a multipart upload. The object appears only
 * when all parts have been uploaded.
 */
import { createHash } from "node:crypto";
import { AwsClient } from "aws4fetch";
import type { Clock, Timer } from "../os/clock.ts";
import type { S3Settings } from "./settings.ts";
import {
  AccessDeniedError,
  AlreadyExistsError,
  type BackupStorage,
  NotFoundError,
  type SaveOptions,
  TransientStorageError,
} from "./storage.ts";

/** S3 allows 10,000 parts of at least 5 MiB. This size limits a backup to about 160 GB. */
const PART_BYTES = 16 * 1024 * 1024;
/** Timeout of a request, and idle timeout of a download. Enough to upload a part at 60 kB/s. */
const REQUEST_MS_MAX = 300_000;
/** Limit for XML responses, which are longest for a page of 1,000 keys of up to 1 KiB. */
const RESPONSE_CHARACTERS_MAX = 4_000_000;
/** Maximum length of the storage's error text in a message. */
const REASON_CHARACTERS_MAX = 300;
const INVALID_RESPONSE = "invalid S3 response";

interface Call {
  readonly method: "GET" | "PUT" | "POST" | "DELETE";
  readonly query?: string;
  readonly body?: Uint8Array<ArrayBuffer> | string;
  /** Checksum of the body. Buckets with Object Lock reject uploads without it. */
  readonly md5?: string;
  /** Sends `If-None-Match: *`, which PutObject and CompleteMultipartUpload accept. */
  readonly ifAbsent?: boolean;
  readonly signal?: AbortSignal;
}

/** One part of an upload. */
interface Part {
  readonly body: Uint8Array<ArrayBuffer>;
  readonly md5: string;
}

export class S3Storage implements BackupStorage {
  readonly place: string;
  readonly #client: AwsClient;
  readonly #bucketUrl: string;
  readonly #prefix: string;
  readonly #folder: string;
  readonly #clock: Clock;

  constructor(settings: S3Settings, clock: Clock) {
    this.#clock = clock;
    const { endpoint, region, bucket, path, forcePathStyle } = settings;
    const url = new URL(endpoint ?? `https://s3.${region}.amazonaws.com`);
    if (forcePathStyle || !supportsVirtualHost(url, bucket)) {
      url.pathname += `${url.pathname.endsWith("/") ? "" : "/"}${bucket}`;
    } else url.host = `${bucket}.${url.host}`;
    const folders = path.split("/").slice(0, -1).map((name) => `${encodeName(name)}/`);
    this.place = endpoint === undefined
      ? `s3://${bucket}/${path}`
      : `${endpoint}/${bucket}/${path}`;
    this.#folder = `${url.href.replace(/\/$/, "")}/${folders.join("")}`;
    this.#bucketUrl = url.href;
    this.#prefix = path.slice(0, path.lastIndexOf("/") + 1);
    this.#client = new AwsClient({
      accessKeyId: settings.accessKeyId,
      secretAccessKey: settings.secretAccessKey,
      ...(settings.sessionToken === undefined ? {} : { sessionToken: settings.sessionToken }),
      service: "s3",
      region,
      retries: 3,
    });
  }

  async save(
    content: ReadableStream<Uint8Array>,
    { name, signal, ifAbsent = false }: SaveOptions,
  ): Promise<number> {
    const url = this.#folder + encodeName(name);
    let upload: Upload | undefined;
    let sizeBytes = 0;
    try {
      for await (const { isLast, ...part } of partsOf(content)) {
        sizeBytes += part.body.length;
        if (upload === undefined && isLast) {
          await this.#put(url, { ...part, signal, ifAbsent });
          return sizeBytes;
        }
        upload ??= await this.#createUpload(url, signal);
        await this.#addPart(upload, { ...part, signal });
      }
      if (upload !== undefined) await this.#complete(upload, { signal, ifAbsent });
      return sizeBytes;
    } catch (error) {
      if (upload !== undefined) await this.#abortUpload(upload);
      throw error;
    }
  }

  async read(
    { name, signal }: { readonly name: string; readonly signal: AbortSignal },
  ): Promise<ReadableStream<Uint8Array>> {
    const url = this.#folder + encodeName(name);
    const idleTimeout = new IdleTimeout(this.#clock);
    const either = AbortSignal.any([signal, idleTimeout.signal]);
    idleTimeout.start();
    try {
      const response = await this.#fetch(url, { method: "GET", signal: either });
      if (!isObject(response)) {
        await response.body?.cancel();
        throw new Error(`status ${response.status}: ${INVALID_RESPONSE}`);
      }
      return ReadableStream.from(bodyOf(response, idleTimeout));
    } finally {
      idleTimeout.stop();
    }
  }

  async list({ signal }: { readonly signal: AbortSignal }): Promise<readonly string[]> {
    const names: string[] = [];
    const first = `list-type=2&delimiter=%2F&prefix=${encodeName(this.#prefix)}`;
    for (let query = first;;) {
      const { text } = await this.#call(this.#bucketUrl, { method: "GET", query, signal });
      if (!text.includes("</ListBucketResult>")) throw new Error(reasonOf(text));
      for (const [, key = ""] of text.matchAll(/<Key>([^<]*)<\/Key>/g)) {
        const name = unescapeXml(key).slice(this.#prefix.length);
        if (name !== "") names.push(name);
      }
      if (elementOf(text, "IsTruncated") !== "true") return names;
      const token = unescapeXml(elementOf(text, "NextContinuationToken") ?? "");
      const next = `${first}&continuation-token=${encodeName(token)}`;
      if (token === "" || next === query) throw new Error(INVALID_RESPONSE);
      query = next;
    }
  }

  async remove(
    { name, signal }: { readonly name: string; readonly signal: AbortSignal },
  ): Promise<void> {
    try {
      await this.#call(this.#folder + encodeName(name), { method: "DELETE", signal });
    } catch (error) {
      if (!(error instanceof NotFoundError)) throw error;
    }
  }

  async #createUpload(url: string, signal: AbortSignal): Promise<Upload> {
    const { text } = await this.#call(url, { method: "POST", query: "uploads", signal });
    const id = /<UploadId>([^<]+)<\/UploadId>/.exec(text)?.[1];
    if (id === undefined) throw new Error(reasonOf(text));
    return { url, id, etags: [] };
  }

  async #addPart(
    { url, id, etags }: Upload,
    part: Part & { readonly signal: AbortSignal },
  ): Promise<void> {
    const query = `partNumber=${etags.length + 1}&uploadId=${encodeURIComponent(id)}`;
    etags.push(await this.#put(url, { ...part, query }));
  }

  /** @returns the ETag. A server that sends none may not be S3, and may have stored nothing. */
  async #put(url: string, call: Omit<Call, "method">): Promise<string> {
    const { etag } = await this.#call(url, { ...call, method: "PUT" });
    if (etag === "") throw new Error(INVALID_RESPONSE);
    return etag;
  }

  /** S3 sends the status before it has finished, so a response with status 200 can be an error. */
  async #complete(
    { url, id, etags }: Upload,
    options: Pick<Call, "signal" | "ifAbsent">,
  ): Promise<void> {
    const parts = etags.map((etag, at) =>
      `<Part><PartNumber>${at + 1}</PartNumber><ETag>${etag}</ETag></Part>`
    );
    const { text } = await this.#call(url, {
      method: "POST",
      query: `uploadId=${encodeURIComponent(id)}`,
      body: `<CompleteMultipartUpload>${parts.join("")}</CompleteMultipartUpload>`,
      ...options,
    });
    if (!text.includes("<CompleteMultipartUploadResult")) throw new Error(reasonOf(text));
  }

  /** Orphaned parts are billed. If this fails too, the bucket's lifecycle rules must clean up. */
  async #abortUpload({ url, id }: Upload): Promise<void> {
    try {
      await this.#call(url, { method: "DELETE", query: `uploadId=${encodeURIComponent(id)}` });
    } catch (error) {
      if (!(error instanceof Error)) throw error;
    }
  }

  async #call(
    url: string,
    call: Call,
  ): Promise<{ readonly text: string; readonly etag: string }> {
    const { signal } = call;
    const limits = [AbortSignal.timeout(REQUEST_MS_MAX), ...(signal === undefined ? [] : [signal])];
    const response = await this.#fetch(url, { ...call, signal: AbortSignal.any(limits) });
    return { text: await textOf(response), etag: response.headers.get("etag") ?? "" };
  }

  /** @throws {Error} with the storage's error code and message, unless the status is 2xx. */
  async #fetch(
    url: string,
    { method, query, body, md5, ifAbsent, signal }: Call & { readonly signal: AbortSignal },
  ): Promise<Response> {
    const target = query === undefined ? url : `${url}?${query}`;
    // Redirects are not followed: the signature is valid for this URL only, and a response from
    // another server says nothing about this object.
    const headers: Record<string, string> = md5 === undefined ? {} : { "content-md5": md5 };
    if (ifAbsent === true) headers["if-none-match"] = "*";
    const init = { method, headers, body: body ?? null, signal, redirect: "manual" } as const;
    const response = await this.#client.fetch(target, init).catch((error: Error) => {
      throw asUnreachable(error);
    });
    if (response.ok) return response;
    const text = await textOf(response).catch((error: Error) => {
      throw asConnectionLost(error);
    });
    throw errorOf(response.status, text);
  }
}

/**
 * Detects a storage that stops sending but keeps the connection open. A download has no overall
 * time limit, but the wait for each chunk does.
 */
class IdleTimeout {
  readonly #controller = new AbortController();
  readonly #clock: Clock;
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Aborts when the timeout expires. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  start(): void {
    this.#timer = this.#clock.startTimer(REQUEST_MS_MAX, () => {
      this.#controller.abort(new TransientStorageError("the storage stopped responding"));
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }
}

interface Upload {
  readonly url: string;
  readonly id: string;
  /** The ETags of the uploaded parts, in order. */
  readonly etags: string[];
}

/**
 * Whether the bucket can be addressed as a subdomain of the endpoint. An IP address has no
 * subdomains: the URL would silently stay unchanged and address another bucket. A wildcard
 * certificate does not cover bucket names that contain a dot.
 */
function supportsVirtualHost({ hostname }: URL, bucket: string): boolean {
  return !/^\[|^[\d.]+$/.test(hostname) && /^[a-z\d-]+$/.test(bucket);
}

/** Escapes the same characters as the signature does. Garage verifies it against the raw path. */
function encodeName(name: string): string {
  return encodeURIComponent(name).replaceAll(
    /[!'()*]/g,
    (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}

/** Splits `content` into parts of PART_BYTES. The last part may be smaller, or even empty. */
async function* partsOf(
  content: ReadableStream<Uint8Array>,
): AsyncGenerator<Part & { readonly isLast: boolean }> {
  let body = new Uint8Array(PART_BYTES);
  // Hash incrementally, because hashing a whole part at once would block the event loop.
  let hash = createHash("md5");
  let size = 0;
  for await (const chunk of content) {
    for (let at = 0; at < chunk.length;) {
      if (size === PART_BYTES) {
        yield { body, md5: hash.digest("base64"), isLast: false };
        body = new Uint8Array(PART_BYTES);
        hash = createHash("md5");
        size = 0;
      }
      const taken = chunk.subarray(at, at + PART_BYTES - size);
      body.set(taken, size);
      hash.update(taken);
      size += taken.length;
      at += taken.length;
    }
  }
  yield { body: body.subarray(0, size), md5: hash.digest("base64"), isLast: true };
}

/** Reads the body up to a limit, since a server that is not S3 could send an endless one. */
async function textOf({ body }: Response): Promise<string> {
  let text = "";
  for await (const chunk of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    text += chunk;
    if (text.length > RESPONSE_CHARACTERS_MAX) break;
  }
  return text;
}

async function* bodyOf({ body }: Response, idleTimeout: IdleTimeout): AsyncGenerator<Uint8Array> {
  try {
    idleTimeout.start();
    for await (const chunk of body ?? []) {
      // Time spent by the consumer does not count toward the timeout.
      idleTimeout.stop();
      yield chunk;
      idleTimeout.start();
    }
  } catch (error) {
    throw asConnectionLost(error);
  } finally {
    idleTimeout.stop();
  }
}

/** Deno reports a connection that closes in the middle of a body as a TypeError. */
function asConnectionLost(error: unknown): unknown {
  if (!(error instanceof TypeError)) return error;
  return new TransientStorageError(`connection to the storage was lost: ${error.message}`, {
    cause: error,
  });
}

/** Whether a 2xx response to a GET is the whole object, not a proxy's page or empty response. */
function isObject({ status, headers }: Response): boolean {
  const isPage = headers.get("content-type")?.startsWith("text/html") === true;
  const isEmpty = headers.get("content-length") === "0";
  return status === 200 && (headers.has("etag") || !(isPage || isEmpty));
}

/**
 * Classifies an error response. The status alone is not enough: a missing bucket and a proxy also
 * give 404.
 */
function errorOf(status: number, text: string): Error {
  const code = elementOf(text, "Code");
  const reason = `status ${status}: ${reasonOf(text)}`;
  if (status === 404 && code === "NoSuchKey") return new NotFoundError(reason);
  if (status === 403 && code === "AccessDenied") return new AccessDeniedError(reason);
  if (status === 412) return new AlreadyExistsError(reason);
  // S3 sends RequestTimeout with status 400.
  const isTransient = status >= 500 || status === 429 || status === 408 ||
    code === "RequestTimeout";
  return isTransient ? new TransientStorageError(reason) : new Error(reason);
}

function elementOf(xml: string, name: string): string | undefined {
  return new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml)?.[1];
}

function unescapeXml(text: string): string {
  const named: Record<string, string> = { amp: "&", lt: "<", gt: ">", quot: '"', apos: "'" };
  return text.replaceAll(
    /&(?:#(\d+|x[\da-fA-F]+)|(\w+));/g,
    (entity, code?: string, name = "") =>
      code === undefined ? named[name] ?? entity : String.fromCodePoint(Number(`0${code}`)),
  );
}

/** Extracts the reason for a failed fetch. Deno puts it in the error's cause, after the URL. */
function asUnreachable(error: Error): Error {
  const { cause } = error;
  if (!(error instanceof TypeError && cause instanceof Error)) return error;
  const reason = cause.message.replace(/^error sending request for url \(\S*\): /, "");
  return new TransientStorageError(reason, { cause });
}

/** Extracts only the error code and message. The rest can reveal details such as the access key. */
function reasonOf(text: string): string {
  const [code, message] = [elementOf(text, "Code"), elementOf(text, "Message")];
  return code === undefined
    ? INVALID_RESPONSE
    : `${code}: ${message ?? ""}`.slice(0, REASON_CHARACTERS_MAX);
}
