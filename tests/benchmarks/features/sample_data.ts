/** Customers whose texts mix scripts, emoji and characters that need escapes. Every run has the same ones. */
import { SeededRandom } from "../../harnesses/raft_chaos/random.ts";

export type Value = number | string | Uint8Array | null;

export const COLUMNS = ["shop", "name", "email", "balance", "created", "note"];

const NAMES = [
  "Ada",
  "O'Brien",
  "Zoë",
  "Müller",
  "Nguyễn",
  "Иванова",
  "王芳",
  "佐藤",
  "Smith",
  "Ng",
];
const WORDS = [
  "paid",
  "late",
  '"urgent"',
  "R&D",
  "<b>",
  "已发货",
  "👍",
  "café",
  "call\nback",
  "order",
];
const FIRST_MS = Date.UTC(2020, 0, 1);

/** Both SQLite and PostgreSQL know these types. */
export function customerTable(name: string): string {
  return `CREATE TABLE ${name}(shop INT, name TEXT, email TEXT, balance DOUBLE PRECISION,
    created TIMESTAMP, note TEXT)`;
}

export function customers(count: number): readonly (readonly Value[])[] {
  const random = new SeededRandom(count);
  return Array.from({ length: count }, (_, at) => [
    at % 1000,
    `${random.pick(NAMES)} ${random.pick(NAMES)}`,
    `user${random.below(1e9)}@example.com`,
    random.below(1e7) / 100,
    new Date(FIRST_MS + 1000 * random.below(2e8)).toISOString().slice(0, 19).replace("T", " "),
    Array.from({ length: random.below(16) }, () => random.pick(WORDS)).join(" ") || null,
  ]);
}
