/**
 * Stores backups in S3 or an S3-compatible service. The protocol needs the size of each request in
 * advance, so a backup larger than one part is sent as a multipart upload. The object appears only
 * when all parts have been uploaded.
 */
import { createHash } from "node:crypto";
import { AssertionError } from "../../base/errors/assert.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { S3Client, type S3ClientOptions, type S3Request } from "./s3_client.ts";
import { download } from "./s3_download.ts";
import { type Part, partsOf } from "./s3_parts.ts";
import { elementOf, elementsOf, INVALID_RESPONSE } from "./s3_responses.ts";
import type { S3Settings } from "./settings.ts";
import {
  type BackupStorage,
  ConflictError,
  NotFoundError,
  type SaveOptions,
  TransientStorageError,
} from "./storage.ts";

/** Time for deleting the parts of a failed upload. A shutdown waits for it. */
const ABORT_MS_MAX = 10_000;

/** S3 may take several minutes to join the parts of an upload. */
const COMPLETE_MS = 300_000;

const ENCRYPTION_HEADER = "x-amz-server-side-encryption";

type Target = Pick<S3Request, "url" | "headers" | "signal">;

interface Upload {
  /** The object's URL with the upload's id. */
  readonly url: string;
  /** The ETags of the uploaded parts, in order. */
  readonly etags: string[];
}

export class S3Storage implements BackupStorage {
  readonly place: string;
  readonly #client: S3Client;
  readonly #logger: Logger;
  readonly #bucketUrl: string;
  /** The key up to and including its last slash. */
  readonly #prefix: string;
  /** For the request that begins an object. S3 refuses them on the parts of an upload. */
  readonly #encryptionHeaders: Readonly<Record<string, string>>;
  #hasWarnedOfEncryption = false;

  constructor(
    settings: Pick<S3Settings, "endpoint" | "bucket" | "path" | "forcePathStyle" | "encryption">,
    options: S3ClientOptions,
  ) {
    const { endpoint, bucket, path, forcePathStyle, encryption } = settings;
    const domain = options.region.startsWith("cn-") ? "amazonaws.com.cn" : "amazonaws.com";
    const url = new URL(endpoint ?? `https://s3.${options.region}.${domain}`);
    if (forcePathStyle || !supportsVirtualHost(url, bucket)) {
      url.pathname += `${url.pathname.endsWith("/") ? "" : "/"}${bucket}`;
    } else url.host = `${bucket}.${url.host}`;
    this.place = endpoint === undefined
      ? `s3://${bucket}/${path}`
      : `${endpoint}/${bucket}/${path}`;
    this.#bucketUrl = url.href;
    this.#prefix = path.slice(0, path.lastIndexOf("/") + 1);
    this.#encryptionHeaders = {
      ...encryption && { [ENCRYPTION_HEADER]: encryption.algorithm },
      ...encryption?.keyId && { [`${ENCRYPTION_HEADER}-aws-kms-key-id`]: encryption.keyId },
    };
    this.#client = new S3Client(options);
    this.#logger = options.logger;
  }

  async save(
    content: ReadableStream<Uint8Array>,
    { name, signal, ifAbsent = false }: SaveOptions,
  ): Promise<number> {
    // PutObject and CompleteMultipartUpload accept the condition.
    const headers = ifAbsent ? { "if-none-match": "*" } : {};
    const object = { url: this.#urlOf(name), headers, signal };
    let upload: Upload | undefined;
    let sizeBytes = 0;
    try {
      for await (const part of partsOf(content)) {
        sizeBytes += part.body.length;
        if (upload === undefined && part.isLast) {
          const whole = { ...object, headers: { ...headers, ...this.#encryptionHeaders } };
          this.#checkEncryption((await this.#put(whole, part)).headers);
          return sizeBytes;
        }
        upload ??= await this.#createUpload(object);
        const url = `${upload.url}&partNumber=${upload.etags.length + 1}`;
        upload.etags.push((await this.#put({ url, signal }, part)).etag);
      }
      if (upload !== undefined) await this.#complete(object, upload);
      return sizeBytes;
    } catch (error) {
      if (upload !== undefined) await this.#abortUpload(upload);
      throw error;
    }
  }

  read(
    { name, signal }: { readonly name: string; readonly signal: AbortSignal },
  ): Promise<ReadableStream<Uint8Array>> {
    return download({ client: this.#client, url: this.#urlOf(name), signal });
  }

  async list({ signal }: { readonly signal: AbortSignal }): Promise<readonly string[]> {
    const keys: string[] = [];
    const first = `${this.#bucketUrl}?list-type=2&delimiter=%2F&prefix=${encodeName(this.#prefix)}`;
    for (let url = first;;) {
      const { text } = await this.#client.call({ method: "GET", url, signal });
      if (!text.includes("</ListBucketResult>")) throw new Error(INVALID_RESPONSE);
      keys.push(...elementsOf(text, "Key"));
      if (elementOf(text, "IsTruncated") !== "true") break;
      const token = elementOf(text, "NextContinuationToken") ?? "";
      const next = `${first}&continuation-token=${encodeName(token)}`;
      if (token === "" || next === url) throw new Error(INVALID_RESPONSE);
      url = next;
    }
    return keys.map((key) => key.slice(this.#prefix.length)).filter((name) => name !== "");
  }

  async remove(
    { name, signal }: { readonly name: string; readonly signal: AbortSignal },
  ): Promise<void> {
    try {
      await this.#client.call({ method: "DELETE", url: this.#urlOf(name), signal });
    } catch (error) {
      if (!(error instanceof NotFoundError)) throw error;
    }
  }

  #urlOf(name: string): string {
    const path = (this.#prefix + name).split("/").map(encodeName).join("/");
    return `${this.#bucketUrl.replace(/\/$/, "")}/${path}`;
  }

  async #createUpload({ url, signal }: Target): Promise<Upload> {
    const request = { url: `${url}?uploads`, headers: this.#encryptionHeaders, signal };
    const { text, headers } = await this.#client.call({ ...request, method: "POST" });
    const id = elementOf(text, "UploadId");
    if (!id) throw new Error(INVALID_RESPONSE);
    this.#checkEncryption(headers);
    return { url: `${url}?uploadId=${encodeURIComponent(id)}`, etags: [] };
  }

  /** S3 repeats the algorithm in its response. A compatible service may ignore the request's. */
  #checkEncryption(response: Headers): void {
    const algorithm = this.#encryptionHeaders[ENCRYPTION_HEADER];
    if (algorithm === undefined || response.get(ENCRYPTION_HEADER) === algorithm) return;
    if (this.#hasWarnedOfEncryption) return;
    this.#hasWarnedOfEncryption = true;
    this.#logger.warn(
      "The storage has not confirmed sub.server_side_encryption; check that it encrypts, or use recipients",
      { place: this.place, algorithm },
    );
  }

  /** A server that sends no ETag may not be S3, and may have stored nothing. */
  async #put(
    target: Target,
    { body, md5 }: Part,
  ): Promise<{ readonly etag: string; readonly headers: Headers }> {
    const headers = { ...target.headers, "content-md5": md5 };
    const response = await this.#client.call({ ...target, method: "PUT", headers, body });
    const etag = response.headers.get("etag");
    if (!etag) throw new Error(INVALID_RESPONSE);
    return { etag, headers: response.headers };
  }

  async #complete(object: Target, { url, etags }: Upload): Promise<void> {
    const parts = etags.map((etag, at) =>
      `<Part><PartNumber>${at + 1}</PartNumber><ETag>${etag}</ETag></Part>`
    );
    const body = `<CompleteMultipartUpload>${parts.join("")}</CompleteMultipartUpload>`;
    await this.#client.retry(object.signal, async (attempt) => {
      try {
        const request = { ...object, url, body, waitMsMin: COMPLETE_MS };
        const { text } = await this.#client.send({ ...request, method: "POST" });
        // S3 sends white space while it works; without the result, the outcome is unknown.
        if (!text.includes("<CompleteMultipartUploadResult")) {
          throw new TransientStorageError(INVALID_RESPONSE);
        }
      } catch (error) {
        // S3 has discarded the parts. The caller saves again, since only it can repeat the content.
        if (error instanceof ConflictError) throw new Error(error.message, { cause: error });
        // If only the response to an earlier attempt was lost, the upload no longer exists.
        const isRefusedRetry = attempt > 1 && !(error instanceof TransientStorageError);
        if (!(isRefusedRetry && await this.#consistsOf(object, etags))) throw error;
      }
    });
  }

  /**
   * Whether the object is known to consist of these parts. S3 derives the ETag of a multipart
   * object from those of its parts; a service that does not gives false.
   */
  async #consistsOf({ url, signal }: Target, etags: readonly string[]): Promise<boolean> {
    const hash = createHash("md5");
    for (const etag of etags) hash.update(etag.replaceAll('"', ""), "hex");
    try {
      const { headers } = await this.#client.send({ method: "HEAD", url, signal });
      return headers.get("etag") === `"${hash.digest("hex")}-${etags.length}"`;
    } catch (error) {
      if (error instanceof TransientStorageError || error instanceof AssertionError) throw error;
      return false;
    }
  }

  /** Orphaned parts are billed. If this fails too, the bucket's lifecycle rules must clean up. */
  async #abortUpload({ url }: Upload): Promise<void> {
    try {
      await this.#client.call({ method: "DELETE", url, signal: AbortSignal.timeout(ABORT_MS_MAX) });
    } catch (error) {
      if (!(error instanceof Error) || error instanceof AssertionError) throw error;
      if (error.message.includes("NoSuchUpload")) return;
      const fields = { place: this.place, reason: error.message };
      this.#logger.warn("Cannot delete the parts of a failed upload", fields);
    }
  }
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
