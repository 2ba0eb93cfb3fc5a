/**
 * Tells how many ids Deno has given to this thread's resources. A connection takes about three, and a
 * streamed response or a request body of some kilobytes takes one.
 *
 * Defect (Deno 2.9.11): ids are never reused, and the process panics when their 32 bits wrap around. Only a
 * restart resets them, so a metric lets the operator plan one.
 *
 * Remove the metric's alert when Deno reuses ids.
 */

export const RESOURCE_IDS_MAX = 2 ** 32;

interface Core {
  createCancelHandle(): number;
  tryClose(resource: number): void;
}

/** Uses up the next id. From 2^31 on, Deno gives them as negative numbers. */
export function takeResourceId(): number {
  const { core }: { readonly core: Core } = Reflect.get(Deno, Reflect.get(Deno, "internal"));
  const id = core.createCancelHandle();
  core.tryClose(id);
  return id;
}

export function countResourceIds(): number {
  return takeResourceId() >>> 0;
}
