/** Wraps an object, to observe some of its calls. */

/** A view of `target` in which some members are replaced. */
export function withMembers<Target extends object>(
  target: Target,
  members: Partial<Target>,
): Target {
  return new Proxy(target, {
    get: (_, name) => {
      const value = Reflect.get(members, name) ?? Reflect.get(target, name);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}
