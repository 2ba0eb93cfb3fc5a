/** Runs the production code of the threads that copy, prepare and install files, a message per event. */
import { type MessageEnd, ThreadChannel } from "../../../../src/base/os/thread_channel.ts";
import { cutService } from "../../../../src/state_machine/jobs/cut/cut_reader.ts";
import { EXPORT } from "../../../../src/state_machine/jobs/copy/exported_cut.ts";
import { install } from "../../../../src/state_machine/jobs/load/install_worker.ts";
import { PREPARE_SERVICE } from "../../../../src/state_machine/jobs/load/prepare_worker.ts";
import { copy } from "../../../../src/state_machine/jobs/copy/copy_worker.ts";
import { type Replacement, withReplaced } from "../traps.ts";
import type { FolderOwner } from "./folder_calls.ts";

/** A script reads both, and no result of the simulated ones depends on them. */
const FIXED: readonly Replacement[] = [
  [performance, "now", () => 0],
  [crypto, "getRandomValues", (values: unknown) => values],
];

/** Replaces `Worker`. A thread belongs to the process whose files its first job names. */
export function taskThreads(ownerOf: (path: string) => FolderOwner): Replacement {
  class TaskThread implements MessageEnd {
    onmessage: MessageEnd["onmessage"] = null;
    #owner: FolderOwner | undefined;
    #last: Promise<unknown> = Promise.resolve();
    /** A cut makes one step per message. */
    #clockMs = 0;
    readonly #cut = cutService(EXPORT, () => ++this.#clockMs);
    readonly #inside: MessageEnd = {
      onmessage: null,
      postMessage: (message) => this.onmessage?.(eventOf(message)),
    };

    constructor(
      _source: URL,
      { name }: { readonly name: `dust-${"copy" | "prepare" | "install"}` },
    ) {
      const service = {
        "dust-copy": { run: copy, ...this.#cut },
        "dust-prepare": PREPARE_SERVICE,
        "dust-install": { run: install },
      }[name];
      new ThreadChannel<object, object>(this.#inside, { service });
    }

    postMessage(message: unknown): void {
      // From `endWorker`.
      if (message === null) return this.terminate();
      const event = eventOf(message);
      const { from, path = from } = Object(event.data[2]);
      if (this.#owner === undefined && path !== undefined) {
        this.#owner = ownerOf(path);
        this.#owner.held.defer(() => this.terminate());
      }
      const receive = () => withReplaced(FIXED, () => this.#inside.onmessage?.(event));
      this.#last = this.#last.then(() => this.#owner?.later(receive) ?? receive());
    }

    terminate(): void {
      this.#inside.onmessage = null;
      this.#cut.endCut(undefined);
    }
  }
  return [globalThis, "Worker", TaskThread];
}

function eventOf(message: unknown): MessageEvent {
  return { data: structuredClone(message) } as MessageEvent;
}
