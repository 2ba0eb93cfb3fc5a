/** Shows a load's progress at a terminal: the upload, and then the stage from the node's /status. */
import { sizeText } from "../../base/messages/size_text.ts";
import { ClientError } from "../../tools/client/client_error.ts";
import { type Json, memberOf, plainText } from "../../tools/client/exact_json.ts";
import type { ProgressLine } from "./progress_line.ts";
import { fetchJson, type NodeConnection } from "../../tools/client/responses.ts";

const POLL_MS = 500;

export interface LoadWatchOptions {
  readonly client: NodeConnection;
  /** `sizeBytes` is 0 if unknown. */
  readonly file: { readonly name: string; readonly sizeBytes: number };
  readonly progress: ProgressLine | undefined;
}

/** Watches one load, until it is disposed of. */
export class LoadWatch implements Disposable {
  readonly #options: LoadWatchOptions;
  readonly #ended = new AbortController();
  #text = "uploading";
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(options: LoadWatchOptions) {
    this.#options = options;
    options.progress?.start((seconds) =>
      `${this.#text}, ${seconds.toFixed(0)} s (${options.file.name})`
    );
  }

  onSent(sentBytes: number): void {
    this.#text = `uploading${amount(sentBytes, this.#options.file.sizeBytes)}`;
  }

  onUploaded(): void {
    this.#text = "loading";
    if (this.#options.progress !== undefined && Deno.stderr.isTerminal()) this.#pollLater();
  }

  [Symbol.dispose](): void {
    this.#ended.abort(new ClientError("The load has finished"));
    clearTimeout(this.#timer);
    this.#options.progress?.stop();
  }

  #pollLater(): void {
    if (!this.#ended.signal.aborted) this.#timer = setTimeout(() => this.#poll(), POLL_MS);
  }

  async #poll(): Promise<void> {
    const request = { method: "GET", path: "status", background: this.#ended.signal } as const;
    try {
      const status = await fetchJson(this.#options.client, request);
      this.#text = stageText(memberOf(memberOf(status, "store"), "load"));
      this.#pollLater();
    } catch (error) {
      // The user may lack the "status" permission. The load's own request reports any other failure.
      if (!(error instanceof ClientError)) throw error;
      this.#text = "loading";
    }
  }
}

function stageText(load: Json | undefined): string {
  const field = (name: string): string => plainText(memberOf(load, name));
  const stage = field("stage") || "loading";
  return stage + amount(Number(field("done_bytes")), Number(field("total_bytes")));
}

function amount(doneBytes: number, totalBytes: number): string {
  if (doneBytes === 0) return "";
  return ` ${sizeText(doneBytes)}${totalBytes === 0 ? "" : ` of ${sizeText(totalBytes)}`}`;
}
