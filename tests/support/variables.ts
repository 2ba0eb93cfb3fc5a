/** Environment variables for all processes that a test starts. */

/** Disposing of the result restores the earlier values. */
export function setVariables(variables: Readonly<Record<string, string>>): Disposable {
  const stack = new DisposableStack();
  for (const [name, value] of Object.entries(variables)) {
    const earlier = Deno.env.get(name);
    stack.defer(() => earlier === undefined ? Deno.env.delete(name) : Deno.env.set(name, earlier));
    Deno.env.set(name, value);
  }
  return stack;
}
