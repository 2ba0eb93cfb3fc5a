/**
 * Backups as objects of S3, and of what speaks its protocol. One that is larger than a part goes up in parts, since the
 * protocol wants to know sizes beforehand; an object is there once all of them are.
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
  UnansweredError,
} from "./storage.ts";

/** S3 takes 5 MiB or more, and 10,000 parts: a backup may have 160 GB. */
const PART_BYTES = 16 * 1024 * 1024;
/** For one request, and for a piece of a backup that is read. A part may take so long at 60 kB/s. */
const REQUEST_MS_MAX = 300_000;
/** Answers with text have a few hundred. */
const ANSWER_CHARACTERS_MAX = 65_536;
/** What an error's text may take in a message. */
const REASON_CHARACTERS_MAX = 300;
const NO_ANSWER = "the answer is none of S3's";

interface Call {
  readonly method: "GET" | "PUT" | "POST" | "DELETE";
  readonly query?: string;
  readonly body?: Uint8Array<ArrayBuffer> | string;
  /** By which the storage checks the body; without it none goes into a bucket that locks its objects. */
  readonly md5?: string;
  /** Sends `If-None-Match: *`, which PutObject and CompleteMultipartUpload accept. */
  readonly ifAbsent?: boolean;
  readonly signal?: AbortSignal;
}

/** A piece of a backup, as it is sent. */
interface Part {
  readonly body: Uint8Array<ArrayBuffer>;
  readonly md5: string;
}

/** See the file's header. */
export class S3Storage implements BackupStorage {
  readonly place: string;
  readonly #client: AwsClient;
  readonly #folder: string;
  readonly #clock: Clock;

  constructor(settings: S3Settings, clock: Clock) {
    this.#clock = clock;
    const { endpoint, region, bucket, path, forcePathStyle } = settings;
    const url = new URL(endpoint ?? `https://s3.${region}.amazonaws.com`);
    if (forcePathStyle || !hasHosts(url, bucket)) {
      url.pathname += `${url.pathname.endsWith("/") ? "" : "/"}${bucket}`;
    } else url.host = `${bucket}.${url.host}`;
    const folders = path.split("/").slice(0, -1).map((name) => `${encodeName(name)}/`);
    this.place = endpoint === undefined
      ? `s3://${bucket}/${path}`
      : `${endpoint}/${bucket}/${path}`;
    this.#folder = `${url.href.replace(/\/$/, "")}/${folders.join("")}`;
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
        upload ??= await this.#begin(url, signal);
        await this.#addPart(upload, { ...part, signal });
      }
      if (upload !== undefined) await this.#complete(upload, { signal, ifAbsent });
      return sizeBytes;
    } catch (error) {
      if (upload !== undefined) await this.#abandon(upload);
      throw error;
    }
  }

  async read(
    { name, signal }: { readonly name: string; readonly signal: AbortSignal },
  ): Promise<ReadableStream<Uint8Array>> {
    const url = this.#folder + encodeName(name);
    const patience = new Patience(this.#clock);
    const either = AbortSignal.any([signal, patience.signal]);
    patience.start();
    try {
      const response = await this.#fetch(url, { method: "GET", signal: either });
      if (!isObject(response)) {
        await response.body?.cancel();
        throw new Error(`status ${response.status}: ${NO_ANSWER}`);
      }
      return ReadableStream.from(bodyOf(response, patience));
    } finally {
      patience.stop();
    }
  }

  async #begin(url: string, signal: AbortSignal): Promise<Upload> {
    const { text } = await this.#call(url, { method: "POST", query: "uploads", signal });
    const id = /<UploadId>([^<]+)<\/UploadId>/.exec(text)?.[1];
    if (id === undefined) throw new Error(reasonOf(text));
    return { url, id, tags: [] };
  }

  async #addPart(
    { url, id, tags }: Upload,
    part: Part & { readonly signal: AbortSignal },
  ): Promise<void> {
    const query = `partNumber=${tags.length + 1}&uploadId=${encodeURIComponent(id)}`;
    tags.push(await this.#put(url, { ...part, query }));
  }

  /** @returns what the storage calls the content. Whoever does not say that may be no storage, and have kept nothing. */
  async #put(url: string, call: Omit<Call, "method">): Promise<string> {
    const { tag } = await this.#call(url, { ...call, method: "PUT" });
    if (tag === "") throw new Error(NO_ANSWER);
    return tag;
  }

  /** The answer begins before the work is done: it may be an error with status 200. */
  async #complete(
    { url, id, tags }: Upload,
    options: Pick<Call, "signal" | "ifAbsent">,
  ): Promise<void> {
    const parts = tags.map((tag, at) =>
      `<Part><PartNumber>${at + 1}</PartNumber><ETag>${tag}</ETag></Part>`
    );
    const { text } = await this.#call(url, {
      method: "POST",
      query: `uploadId=${encodeURIComponent(id)}`,
      body: `<CompleteMultipartUpload>${parts.join("")}</CompleteMultipartUpload>`,
      ...options,
    });
    if (!text.includes("<CompleteMultipartUploadResult")) throw new Error(reasonOf(text));
  }

  /** Parts that belong to nothing would be paid for. Where this fails too, the bucket's own rules clean up. */
  async #abandon({ url, id }: Upload): Promise<void> {
    try {
      await this.#call(url, { method: "DELETE", query: `uploadId=${encodeURIComponent(id)}` });
    } catch (error) {
      if (!(error instanceof Error)) throw error;
    }
  }

  async #call(
    url: string,
    call: Call,
  ): Promise<{ readonly text: string; readonly tag: string }> {
    const { signal } = call;
    const limits = [AbortSignal.timeout(REQUEST_MS_MAX), ...(signal === undefined ? [] : [signal])];
    const response = await this.#fetch(url, { ...call, signal: AbortSignal.any(limits) });
    return { text: await textOf(response), tag: response.headers.get("etag") ?? "" };
  }

  /** @throws {Error} with what the storage says is wrong. */
  async #fetch(
    url: string,
    { method, query, body, md5, ifAbsent, signal }: Call & { readonly signal: AbortSignal },
  ): Promise<Response> {
    const target = query === undefined ? url : `${url}?${query}`;
    // The signature is for this address alone, and what another one says is no answer to it.
    const headers: Record<string, string> = md5 === undefined ? {} : { "content-md5": md5 };
    if (ifAbsent === true) headers["if-none-match"] = "*";
    const init = { method, headers, body: body ?? null, signal, redirect: "manual" } as const;
    const response = await this.#client.fetch(target, init).catch((error: Error) => {
      throw unreached(error);
    });
    if (response.ok) return response;
    const text = await textOf(response).catch((error: Error) => {
      throw brokenOff(error);
    });
    throw errorOf(response.status, text);
  }
}

/** With a storage that says nothing while its connection stays: a whole backup may take any time, a piece of it may not. */
class Patience {
  readonly #end = new AbortController();
  readonly #clock: Clock;
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Aborts once it is at an end. */
  get signal(): AbortSignal {
    return this.#end.signal;
  }

  start(): void {
    this.#timer = this.#clock.startTimer(REQUEST_MS_MAX, () => {
      this.#end.abort(new UnansweredError("the storage says nothing more"));
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }
}

interface Upload {
  readonly url: string;
  readonly id: string;
  /** What the storage has called the parts, in their order. */
  readonly tags: string[];
}

/**
 * Whether a bucket can be a name in front of the storage's. An IP address has none: the URL would silently stay as it is,
 * and lead to another bucket. And no certificate for all buckets covers a name with a dot.
 */
function hasHosts({ hostname }: URL, bucket: string): boolean {
  return !/^\[|^[\d.]+$/.test(hostname) && /^[a-z\d-]+$/.test(bucket);
}

/** With all escaped that the signature has escaped: Garage checks that against the path as it came. */
function encodeName(name: string): string {
  return encodeURIComponent(name).replaceAll(
    /[!'()*]/g,
    (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}

/** `content` in parts of PART_BYTES; the last one may be smaller, and is there even if it is empty. */
async function* partsOf(
  content: ReadableStream<Uint8Array>,
): AsyncGenerator<Part & { readonly isLast: boolean }> {
  let body = new Uint8Array(PART_BYTES);
  // Piece by piece: for a whole part at once the node would stand still.
  let hash = createHash("md5");
  let size = 0;
  for await (const piece of content) {
    for (let at = 0; at < piece.length;) {
      if (size === PART_BYTES) {
        yield { body, md5: hash.digest("base64"), isLast: false };
        body = new Uint8Array(PART_BYTES);
        hash = createHash("md5");
        size = 0;
      }
      const taken = piece.subarray(at, at + PART_BYTES - size);
      body.set(taken, size);
      hash.update(taken);
      size += taken.length;
      at += taken.length;
    }
  }
  yield { body: body.subarray(0, size), md5: hash.digest("base64"), isLast: true };
}

/** Of an answer without end, as only another service gives it, the beginning. */
async function textOf({ body }: Response): Promise<string> {
  let text = "";
  for await (const piece of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    text += piece;
    if (text.length > ANSWER_CHARACTERS_MAX) break;
  }
  return text;
}

async function* bodyOf({ body }: Response, patience: Patience): AsyncGenerator<Uint8Array> {
  try {
    patience.start();
    for await (const piece of body ?? []) {
      // Whoever takes the pieces has all the time.
      patience.stop();
      yield piece;
      patience.start();
    }
  } catch (error) {
    throw brokenOff(error);
  } finally {
    patience.stop();
  }
}

/** The runtime reports a connection that closes in the middle of a body as a TypeError. */
function brokenOff(error: unknown): unknown {
  if (!(error instanceof TypeError)) return error;
  return new UnansweredError(`the storage broke off: ${error.message}`, { cause: error });
}

/** Whether a 2xx response to a GET is the whole object, and not a proxy's own page or empty response. */
function isObject({ status, headers }: Response): boolean {
  const isPage = headers.get("content-type")?.startsWith("text/html") === true;
  const isEmpty = headers.get("content-length") === "0";
  return status === 200 && (headers.has("etag") || !(isPage || isEmpty));
}

/** Classifies an error response. The status alone is not enough: a missing bucket and a proxy also give 404. */
function errorOf(status: number, text: string): Error {
  const code = elementOf(text, "Code");
  const reason = `status ${status}: ${reasonOf(text)}`;
  if (status === 404 && code === "NoSuchKey") return new NotFoundError(reason);
  if (status === 403 && code === "AccessDenied") return new AccessDeniedError(reason);
  if (status === 412) return new AlreadyExistsError(reason);
  // S3 sends RequestTimeout with status 400.
  const isTransient = status >= 500 || status === 429 || status === 408 ||
    code === "RequestTimeout";
  return isTransient ? new UnansweredError(reason) : new Error(reason);
}

function elementOf(xml: string, name: string): string | undefined {
  return new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml)?.[1];
}

/** Of a storage that cannot be reached the runtime says so, and in the cause, behind the URL, why. */
function unreached(error: Error): Error {
  const { cause } = error;
  if (!(error instanceof TypeError && cause instanceof Error)) return error;
  const reason = cause.message.replace(/^error sending request for url \(\S*\): /, "");
  return new UnansweredError(reason, { cause });
}

/** What the storage says is wrong. Its answer has more, such as whose key was used. */
function reasonOf(text: string): string {
  const [code, message] = [elementOf(text, "Code"), elementOf(text, "Message")];
  return code === undefined
    ? NO_ANSWER
    : `${code}: ${message ?? ""}`.slice(0, REASON_CHARACTERS_MAX);
}
