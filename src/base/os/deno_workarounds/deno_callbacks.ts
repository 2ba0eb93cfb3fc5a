/**
 * Keeps a list of this thread's open FFI callbacks, so that they can be closed before it ends
 * (deno_thread_life.ts). Every callback must be made here.
 *
 * Defect (Deno 2.9.11): a Worker that ends with an open `Deno.UnsafeCallback` keeps the epoll
 * descriptor and the eventfd of its event loop until the process exits. Deno panics once it has no
 * descriptors for a new Worker.
 *
 * Remove this file when Deno frees the callbacks of a Worker that has ended.
 */
import { assert } from "../../errors/assert.ts";

export interface Callback {
  /** @throws {AssertionError} once closed. */
  readonly pointer: Deno.PointerObject;
  /** Native code must not call it afterward. Idempotent. */
  close(): void;
}

const open = new Set<Callback>();

/** Like `new Deno.UnsafeCallback`. It is valid until it is closed, or else until its thread ends. */
export function newCallback<const Definition extends Deno.UnsafeCallbackDefinition>(
  definition: Definition,
  implementation: Deno.UnsafeCallbackFunction<Definition["parameters"], Definition["result"]>,
): Callback {
  const native = new Deno.UnsafeCallback(definition, implementation);
  const callback: Callback = {
    get pointer() {
      assert(open.has(callback), "Callback: used after close");
      return native.pointer;
    },
    close: () => {
      if (open.delete(callback)) native.close();
    },
  };
  open.add(callback);
  return callback;
}

/** No native code may still hold one of this thread's callbacks. */
export function closeCallbacks(): void {
  for (const callback of open) callback.close();
}
