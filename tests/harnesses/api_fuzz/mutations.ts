/** Random changes to a valid input: to its bytes, or to the structure of its JSON. */
import { Buffer } from "node:buffer";
import type { SeededRandom } from "../raft_chaos/random.ts";
import { randomBytes, randomLength, randomText, rawJson } from "./values.ts";

/** Enough repetitions to overflow a stack, or to make quadratic time look like a hang. */
const REPEATED_BYTES_MAX = 8 * 1024 * 1024;

const TOKENS = [
  ...["0", "-1", "-0", "1.5", "1e999", "255", "256", "2147483648", "4294967296", "9".repeat(30)],
  ...["9007199254740993", "9223372036854775808", "null", "true", "[]", "{}", '""', "\\ud800"],
  ...["%", "%00", "%ff", "%c3", "&", "=", "+", "\ufeff", "__proto__", "constructor", "(", ")"],
  ...[";", "BEGIN;", "COMMIT;", "ROLLBACK;", "SAVEPOINT s;", "EXPLAIN ", "PRAGMA ", " NULL "],
];

/** Integers that are special as a byte, as a Protobuf varint, or in an SQLite file's header. */
const BYTE_RUNS = [
  [0],
  [0xff],
  [0x7f],
  [0x80],
  [0, 0, 0, 0],
  [0xff, 0xff, 0xff, 0xff, 0x0f],
  [...Array(9).fill(0xff), 1],
];

/** Converting it to a string or a number throws. */
const UNCONVERTIBLE = { toString: 1, valueOf: 1 };

const ODD_VALUES: readonly unknown[] = [
  ...[
    null,
    true,
    0,
    -1,
    1.5,
    2 ** 31,
    2 ** 53,
    1e308,
    "",
    "0",
    "\0",
    "\ud800",
    [],
    {},
    [[]],
    [null],
  ],
  ...["-0", "1e999", "9".repeat(400)].map(rawJson),
  UNCONVERTIBLE,
  [UNCONVERTIBLE],
  JSON.parse('{"__proto__": {"type": "execute"}, "constructor": 1, "length": 1e9, "toJSON": 1}'),
];

/** Stands in a JSON text for nesting that `JSON.stringify` could not write. */
const DEEP = "<deep>";

/** V8 writes plain arrays and objects without recursion, but not those with an index as a key. */
const NESTINGS = [["[", "]"], ['{"type":"not","cond":', "}"], ['{"0":', "}"]] as const;

export function mutateBytes(input: Uint8Array, random: SeededRandom): Uint8Array {
  let bytes = input;
  for (let count = 1 + randomLength(random, 4); count > 0; count--) {
    const from = random.below(bytes.length + 1);
    const to = Math.min(bytes.length, from + 1 + randomLength(random, 8));
    const splice = (part: Uint8Array, end: number): Uint8Array =>
      Buffer.concat([bytes.subarray(0, from), part, bytes.subarray(end)]);
    const overwrite = (part: Uint8Array): Uint8Array => splice(part, from + part.length);
    const slice = bytes.subarray(from, to);
    bytes = random.pick([
      () => overwrite(Uint8Array.of((bytes[from] ?? 0) ^ (1 << random.below(8)))),
      () => overwrite(randomBytes(random, to - from)),
      () => overwrite(Uint8Array.from(random.pick(BYTE_RUNS))),
      () => splice(Buffer.from(random.pick(TOKENS)), random.pick([from, to])),
      () => splice(Buffer.from(randomText(random, 1 + random.below(3))), from),
      () => splice(new Uint8Array(), random.chance(0.8) ? to : bytes.length),
      () => splice(bytes.subarray(random.below(bytes.length)).subarray(0, 40), from),
      () =>
        splice(
          Buffer.alloc(
            slice.length * repetitions(random, slice.length),
            slice.length > 0 ? slice : 0,
          ),
          from,
        ),
    ])();
  }
  return bytes;
}

export function mutateText(text: string, random: SeededRandom): string {
  if (random.chance(0.8)) return Buffer.from(mutateBytes(Buffer.from(text), random)).toString();
  const at = random.below(text.length + 1);
  const unit = random.chance(0.5) ? random.pick(TOKENS) : randomText(random, 1 + random.below(2));
  return text.slice(0, at) + unit.repeat(repetitions(random, unit.length)) + text.slice(at);
}

/** Changes one member of a JSON document, so that the result is still JSON. */
export function mutateJson(text: string, random: SeededRandom): string {
  const root = { document: JSON.parse(text) };
  const places = placesIn(root);
  const [parent, key] = random.pick(places);
  const [donor, donated] = random.pick(places);
  const old = parent[key];
  const size = JSON.stringify(old).length;
  const ways = [
    () => random.pick(ODD_VALUES),
    () => random.pick(ODD_VALUES),
    () => undefined,
    () => DEEP,
    () => structuredClone(donor[donated]),
    () => Array(repetitions(random, size)).fill(Array.isArray(old) ? old[0] : old),
  ];
  parent[key] = typeof old === "string" && random.chance(0.6)
    ? mutateText(old, random)
    : random.pick(ways)();
  return textOf(root.document, {
    nesting: random.pick(NESTINGS),
    depth: randomLength(random, 200_000),
  });
}

/** The document with each of its members in turn missing, deeply nested, or of another type. */
export function* withEachMemberWrong(text: string): Generator<string> {
  const root = { document: JSON.parse(text) };
  for (const [parent, key] of placesIn(root)) {
    const old = parent[key];
    for (const wrong of [undefined, null, -1.5, "", [], UNCONVERTIBLE, DEEP]) {
      parent[key] = wrong;
      yield textOf(root.document, { nesting: NESTINGS[2], depth: 20_000 });
    }
    parent[key] = old;
  }
}

function textOf(
  document: unknown,
  { nesting: [open, close], depth }: {
    readonly nesting: readonly [string, string];
    readonly depth: number;
  },
): string {
  return (JSON.stringify(document) ?? "")
    .replace(`"${DEEP}"`, () => `${open.repeat(depth)}0${close.repeat(depth)}`);
}

/** Changes one string of a message, which then still encodes as Protobuf. */
export function mutateString<T>(message: T, random: SeededRandom): T {
  const copy = structuredClone(message);
  const places = placesIn({ copy }).filter(([parent, key]) =>
    key !== "type" && typeof parent[key] === "string"
  );
  if (places.length === 0) return copy;
  const [parent, key] = random.pick(places);
  parent[key] = mutateText(String(parent[key]), random);
  return copy;
}

type Place = readonly [parent: Record<string, unknown>, key: string];

function placesIn(parent: Record<string, unknown>): Place[] {
  return Object.entries(parent).flatMap(([key, value]): Place[] => [
    [parent, key],
    ...(typeof value === "object" && value !== null ? placesIn(Object(value)) : []),
  ]);
}

/** Usually few, since a large request takes long. */
function repetitions(random: SeededRandom, unitBytes: number): number {
  const most = Math.floor(REPEATED_BYTES_MAX / Math.max(1, unitBytes));
  return random.chance(0.05) ? most : randomLength(random, Math.min(most, 3000));
}
