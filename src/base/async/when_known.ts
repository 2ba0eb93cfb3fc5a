/** For results that are nearly always known at once, where a promise would cost more than the work. */

export type Eventual<Value> = Value | Promise<Value>;

/** Like `then`, but synchronous if `value` is no promise. */
export function whenKnown<Value, Result>(
  value: Eventual<Value>,
  map: (value: Value) => Result,
): Eventual<Result> {
  return value instanceof Promise ? value.then(map) : map(value);
}
