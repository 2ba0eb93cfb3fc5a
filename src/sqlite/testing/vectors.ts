/** Seeded vectors, and libSQL's own library to compare results with. */
import Database from "libsql";
import type { ReadValue } from "../values.ts";

/** Numbers from 0 to 1, by a linear congruential generator. */
export function randomNumbers(seed: number): () => number {
  let state = seed;
  return () => (state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0) / 2 ** 32;
}

/** A float32 vector with elements from -1 to 1, as a blob. */
export function randomVector(random: () => number, dimensions: number): Uint8Array {
  return new Uint8Array(Float32Array.from({ length: dimensions }, () => 2 * random() - 1).buffer);
}

export class LibsqlDatabase implements Disposable {
  readonly #database: InstanceType<typeof Database>;

  constructor(path = ":memory:") {
    this.#database = new Database(path);
  }

  exec(sql: string): void {
    this.#database.exec(sql);
  }

  query(sql: string, ...values: readonly unknown[]): ReadValue[][] {
    const statement = this.#database.prepare(sql);
    if (statement.columns().length > 0) return statement.raw().all([...values]) as ReadValue[][];
    statement.run([...values]);
    return [];
  }

  [Symbol.dispose](): void {
    this.#database.close();
  }
}
