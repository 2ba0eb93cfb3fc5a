/**
 * Starts and ends every thread. Deno frees a Worker's own files and memory, but neither what native code
 * holds for it nor its callbacks. A thread therefore ends itself, between two tasks, when SQLite is not
 * running on it: it closes its native resources, and then the callbacks that those could call.
 */
import { requestFailure } from "../errors/internal_errors.ts";
import { adoptBudget, sharedBudget } from "./deno_memory_budget.ts";
import { embeddedPath } from "./deno_embedded_files.ts";
import { closeCallbacks } from "./deno_workarounds/deno_callbacks.ts";
import type { MessageEnd } from "./thread_channel.ts";

/** The last message to a thread. */
const END = null;

/** What this thread must close before it ends. A resource is in the set while it is open. */
export const NATIVE_RESOURCES: Set<Disposable> = new Set();

/**
 * Starts the Worker whose source file is `source`, or its bundle. File names must be unique. The entry
 * point takes its messages from `openParentPort`.
 */
export function startWorker(source: URL): Worker {
  // In the launcher, the bootstrap module finds the bundle by the name of the Worker.
  const path = embeddedPath("bootstrap.js");
  const name = `dust-${threadName(source)}`;
  const url = path === undefined ? source : `file://${path}`;
  const worker = new Worker(url, { type: "module", name });
  worker.postMessage(sharedBudget());
  return worker;
}

export function threadName(source: URL): string | undefined {
  return /(\w+)_worker\.ts$/.exec(source.pathname)?.[1];
}

/** The thread ends once it has taken its earlier messages. What it still sends is dropped. */
export function endWorker(worker: Worker): void {
  worker.onmessage = null;
  worker.onerror = (event) => {
    event.preventDefault();
    requestFailure(new Error(`A thread failed while it was ending: ${event.message}`));
  };
  worker.postMessage(END);
}

/** Called once by a thread's entry point. */
export function openParentPort(): MessageEnd {
  const port: MessageEnd = {
    postMessage: (message, options) => self.postMessage(message, options),
    onmessage: null,
  };
  // The simulator imports entry points on its main thread.
  if (!("WorkerGlobalScope" in globalThis)) return port;
  self.onmessage = (event) => {
    if (event.data instanceof SharedArrayBuffer) return adoptBudget(event.data);
    if (event.data !== END) return void port.onmessage?.(event);
    closeResources();
    self.close();
  };
  // Deno ends the thread after either event, and then reports the error to the parent.
  self.addEventListener("error", closeResources);
  self.addEventListener("unhandledrejection", closeResources);
  return port;
}

function closeResources(): void {
  using newestFirst = new DisposableStack();
  newestFirst.defer(closeCallbacks);
  for (const resource of NATIVE_RESOURCES) newestFirst.use(resource);
}
