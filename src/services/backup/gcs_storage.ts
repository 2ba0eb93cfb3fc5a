/**
 * Stores backups in Google Cloud Storage, through its JSON API. Every request is safe to repeat:
 * starting an upload creates no object, a session completes only once, and a deleted backup's name
 * is not used again.
 */
import { crc32c } from "../../base/checksums/crc32c.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { AccessTokens, type ServiceAccount } from "./gcs_credentials.ts";
import {
  checksumText,
  errorOf,
  fieldsOf,
  type GcsRequest,
  type GcsResponse,
  INVALID_RESPONSE,
  jsonOf,
  send,
} from "./gcs_http.ts";
import { type UploadOptions, uploadTo } from "./gcs_upload.ts";
import { RequestTimeouts } from "./request_timeouts.ts";
import { withRetries } from "./retry.ts";
import type { GcsSettings } from "./settings.ts";
import {
  type BackupStorage,
  NotFoundError,
  type SaveOptions,
  TransientStorageError,
} from "./storage.ts";

const ENDPOINT_DEFAULT = "https://storage.googleapis.com";

type Named = Pick<SaveOptions, "name" | "signal">;

/** Dependencies of `GcsStorage`. */
export interface GcsStorageOptions {
  /** Undefined for an emulator that needs no credentials. */
  readonly account: ServiceAccount | undefined;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly logger: Logger;
}

export class GcsStorage implements BackupStorage {
  readonly place: string;
  readonly #objectsUrl: string;
  readonly #uploadsUrl: string;
  /** The start of every object name: empty, or ending with a slash. */
  readonly #folder: string;
  readonly #tokens: AccessTokens | undefined;
  readonly #tools: Omit<UploadOptions, "signal">;

  constructor(
    { endpoint = ENDPOINT_DEFAULT, bucket, path, kmsKeyName }: GcsSettings,
    { account, clock, entropy, logger }: GcsStorageOptions,
  ) {
    this.place = `gs://${bucket}/${path}`;
    const objects = `storage/v1/b/${encodeURIComponent(bucket)}/o`;
    this.#objectsUrl = `${endpoint}/${objects}`;
    const key = kmsKeyName === undefined ? "" : `&kmsKeyName=${encodeURIComponent(kmsKeyName)}`;
    this.#uploadsUrl = `${endpoint}/upload/${objects}?uploadType=resumable${key}`;
    this.#folder = path.slice(0, path.lastIndexOf("/") + 1);
    this.#tokens = account && new AccessTokens(account, clock);
    const onRetry = ({ message }: Error): void =>
      logger.warn("GCS request failed; retrying", { reason: message });
    this.#tools = { clock, entropy, onRetry, timeouts: new RequestTimeouts(clock) };
  }

  async save(content: ReadableStream<Uint8Array>, options: SaveOptions): Promise<number> {
    const { signal } = options;
    const sessionUrl = await this.#retry(signal, () => this.#startUpload(options))
      .catch(async (error) => {
        await content.cancel();
        throw error;
      });
    return await uploadTo(sessionUrl, content, { ...this.#tools, signal });
  }

  async read({ name, signal }: Named): Promise<ReadableStream<Uint8Array>> {
    const url = `${this.#objectsUrl}/${this.#encode(name)}?alt=media`;
    const result = await this.#retry(signal, async () => {
      const response = await this.#send(url, { method: "GET", signal });
      if (response.status === 404) return await errorOf(response);
      if (response.status !== 200) throw await errorOf(response);
      if (response.headers.has("x-goog-generation")) return verified(response);
      // A proxy's page, not the object.
      await response.body.cancel();
      throw new Error(`status 200: ${INVALID_RESPONSE}`);
    });
    if (!(result instanceof Error)) return result;
    const isAbsent = await this.#isAbsent(result, { name, signal });
    throw isAbsent ? new NotFoundError(result.message) : result;
  }

  list({ signal }: Pick<Named, "signal">): Promise<readonly string[]> {
    return this.#list("", signal);
  }

  async remove({ name, signal }: Named): Promise<void> {
    const url = `${this.#objectsUrl}/${this.#encode(name)}`;
    const notFound = await this.#retry(signal, async () => {
      const response = await this.#send(url, { method: "DELETE", signal });
      if (response.status === 404) return await errorOf(response);
      if (response.status !== 200 && response.status !== 204) throw await errorOf(response);
      await response.body.cancel();
      return undefined;
    });
    if (notFound && !(await this.#isAbsent(notFound, { name, signal }))) throw notFound;
  }

  /** @returns the URL of the session. */
  async #startUpload({ name, signal, ifAbsent }: SaveOptions): Promise<string> {
    const condition = ifAbsent === true ? "&ifGenerationMatch=0" : "";
    const url = `${this.#uploadsUrl}&name=${this.#encode(name)}${condition}`;
    const response = await this.#send(url, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ contentType: "application/octet-stream" }),
      signal,
    });
    if (response.status !== 200) throw await errorOf(response);
    await response.body.cancel();
    const location = response.headers.get("location");
    if (location === null || !URL.canParse(location)) throw new Error(INVALID_RESPONSE);
    return location;
  }

  /**
   * Whether a 404 means that the object does not exist; a missing bucket and a proxy give 404 too.
   * Only the message tells them apart, and it is not part of the API, so a listing decides when the
   * message is any other.
   */
  async #isAbsent(notFound: Error, { name, signal }: Named): Promise<boolean> {
    if (notFound.message.startsWith("status 404: No such object: ")) return true;
    return !(await this.#list(name, signal)).includes(name);
  }

  async #list(prefix: string, signal: AbortSignal): Promise<string[]> {
    const query = new URLSearchParams({ delimiter: "/", fields: "kind,nextPageToken,items(name)" });
    const names: string[] = [];
    for (;;) {
      const url = `${this.#objectsUrl}?prefix=${this.#encode(prefix)}&${query}`;
      const { kind, items = [], nextPageToken } = await this.#retry(signal, async () => {
        const response = await this.#send(url, { method: "GET", signal });
        if (response.status !== 200) throw await errorOf(response);
        return await jsonOf(response);
      });
      if (kind !== "storage#objects" || !Array.isArray(items)) throw new Error(INVALID_RESPONSE);
      names.push(...items.map((item) => String(fieldsOf(item).name).slice(this.#folder.length)));
      // The console creates an object with the name of the folder itself.
      if (!nextPageToken) return names.filter((name) => name !== "");
      query.set("pageToken", String(nextPageToken));
    }
  }

  /** Sends an authorized request, and once more with a new token if the token is rejected. */
  async #send(url: string, request: GcsRequest): Promise<GcsResponse> {
    if (this.#tokens === undefined) return await send(url, request, this.#tools.timeouts);
    for (let isFirst = true;; isFirst = false) {
      const authorization = `Bearer ${await this.#tokens.get(request.signal)}`;
      const headers = { ...request.headers, authorization };
      const response = await send(url, { ...request, headers }, this.#tools.timeouts);
      if (response.status !== 401 || !isFirst) return response;
      await response.body.cancel();
      this.#tokens.discard();
    }
  }

  #retry<Result>(signal: AbortSignal, request: () => Promise<Result>): Promise<Result> {
    return withRetries(request, { ...this.#tools, signal });
  }

  #encode(name: string): string {
    return encodeURIComponent(this.#folder + name);
  }
}

/** The body of a download, which fails at its end if it does not match the object's checksum. */
function verified({ headers, body }: GcsResponse): ReadableStream<Uint8Array> {
  const expected = /crc32c=([^,\s]+)/.exec(headers.get("x-goog-hash") ?? "")?.[1];
  // An object with a Content-Encoding arrives decoded, but its checksum covers the stored bytes.
  const encoding = headers.get("x-goog-stored-content-encoding") ?? "identity";
  if (expected === undefined || encoding !== "identity") return body;
  let crc = 0;
  return body.pipeThrough(
    new TransformStream({
      transform: (chunk, controller) => {
        crc = crc32c(chunk, crc);
        controller.enqueue(chunk);
      },
      flush: () => {
        if (checksumText(crc) === expected) return;
        throw new TransientStorageError("the download does not match the object's checksum");
      },
    }),
  );
}
