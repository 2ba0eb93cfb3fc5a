/**
 * `parser_fuzzer.ts SEED CASES`: gives mutated regular expressions and vectors to Dust's C, and prints
 * as JSON how many of each were accepted and refused. It checks no result: the sanitizers are the
 * oracle, and any error that is not a statement's own ends the run.
 */
import { unlessSqlFails } from "../../../src/sqlite/errors.ts";
import { openMemory } from "../../../src/sqlite/testing/fixtures.ts";
import type { BindValue } from "../../../src/sqlite/values.ts";
import { Draw } from "../diverge/draw.ts";

/** For each parser, the cases that it accepted and refused. */
export type ParserCounts = Record<"pattern" | "vectorText" | "vectorBlob", [number, number]>;

const PATTERN_PIECES = String.raw`a b ab é 😀 . ^ $ | ( ) (a) (a|b) (b*) (?: (?i) (?i:é) (?s) (?m)
  (?P<n>a) (?<n> (?= * + ? *? +? {2} {0,3} {2,} {1000} {3,1} {99999999999} { } [ ] [^ - [a-c] [^é-😀]
  []a] [z-a] [[:alpha:]] [[:^digit:]] [[: \ \d \W \s \b \B \A \z \pL \p{Lu} \P{ \p \x41 \x{10FFFF}
  \x{ \x \1 \0 \Q \E \n \.`.split(/\s+/);
const SUBJECT_PIECES = ["a", "b", "ab", "A", "é", "É", "😀", "1", " ", "\n", "\0", "a".repeat(40)];
const REPLACEMENT_PIECES = "x é $0 $1 $2 $9 $99 $ $$ ${1} ${n} ${ \\1 \\".split(" ");
const NUMBERS = [
  ..."0 1 -1 0.5 -0.0 .5 5. +2 1e-46 6e-8 65504 65520 3.4e38 -3.4e38 1e39 1e308 1e999".split(" "),
  ...["nan", "inf", "0x10", "1e", "", " 7 ", "1".repeat(1024), `0.${"1".repeat(1023)}`],
];
const CONVERSIONS = ["vector32", "vector64", "vector1bit", "vector8", "vector16", "vectorb16"];

/** Bytes that end or begin a token, begin a long UTF-8 character, or name a vector's type. */
const EDGE_BYTES = [0, 1, 2, 3, 4, 5, 6, 7, 0x2c, 0x5b, 0x5c, 0x5d, 0x7f, 0x80, 0xc3, 0xf0, 0xff];

const [seed, caseCount] = Deno.args.map(Number);
const draw = new Draw(seed ?? 1);
const encoder = new TextEncoder();
using db = openMemory();

function joined(pieces: readonly string[], countMax: number): Uint8Array {
  return encoder.encode(
    Array.from({ length: draw.below(countMax + 1) }, () => draw.pick(pieces)).join(""),
  );
}

/** Leaves half of the inputs as they are. The end of an input is changed most often. */
function mutated(input: Uint8Array): Uint8Array {
  const bytes = [...input];
  while (draw.happens(0.5)) {
    const distance = draw.below(draw.happens(0.5) ? 4 : bytes.length + 1);
    const at = Math.max(0, bytes.length - distance);
    const byte = draw.happens(0.7) ? draw.pick(EDGE_BYTES) : draw.below(256);
    draw.choose<unknown>([
      [3, () => bytes.splice(at, 1, byte)],
      [1, () => bytes.splice(at, 0, byte)],
      [1, () => bytes.splice(at, 1)],
      [1, () => bytes.splice(at)],
    ]);
  }
  return Uint8Array.from(bytes);
}

/** The value of an expression, or undefined if it is refused. */
function evaluate(expression: string, ...values: readonly BindValue[]): unknown {
  return unlessSqlFails(() => db.query(`SELECT ${expression}`, ...values)[0]?.[0]);
}

function tryPattern(): boolean {
  const pattern = mutated(joined(PATTERN_PIECES, draw.happens(0.9) ? 5 : 40));
  const subject = mutated(joined(SUBJECT_PIECES, 12));
  const operands = "CAST(? AS TEXT), CAST(? AS TEXT)";
  if (evaluate(`regexp_substr(${operands})`, subject, pattern) === undefined) return false;
  evaluate(`regexp_like(${operands})`, subject, pattern);
  const replacement = mutated(joined(REPLACEMENT_PIECES, 4));
  evaluate(`regexp_replace(${operands}, CAST(? AS TEXT))`, subject, pattern, replacement);
  return true;
}

function vectorText(): Uint8Array {
  const count = draw.below(draw.happens(0.8) ? 10 : 150);
  const number = (): string =>
    draw.happens(1 / (count + 1)) ? draw.pick(NUMBERS) : String(draw.below(2000) / 100 - 10);
  return encoder.encode(`[${draw.list(count, number)}]`);
}

/** Runs every function on a vector, which `operand` makes of `?1`. */
function tryVector(operand: string, vector: Uint8Array): boolean {
  const converted = `${draw.pick(CONVERSIONS)}(${operand})`;
  for (const each of [operand, converted]) {
    evaluate(`vector_extract(${each})`, vector);
    evaluate(`vector_distance_cos(${each}, ${each})`, vector);
    evaluate(`vector_distance_l2(${each}, ${converted})`, vector);
  }
  return evaluate(converted, vector) !== undefined;
}

function tryVectorBlob(): boolean {
  const blob = evaluate(`${draw.pick(CONVERSIONS)}(CAST(? AS TEXT))`, vectorText());
  return tryVector("?1", mutated(blob instanceof Uint8Array ? blob : new Uint8Array()));
}

const counts: ParserCounts = { pattern: [0, 0], vectorText: [0, 0], vectorBlob: [0, 0] };
for (let done = 0; done < (caseCount ?? 0); done++) {
  counts.pattern[tryPattern() ? 0 : 1]++;
  counts.vectorText[tryVector("CAST(?1 AS TEXT)", mutated(vectorText())) ? 0 : 1]++;
  counts.vectorBlob[tryVectorBlob() ? 0 : 1]++;
}
Deno.stdout.writeSync(encoder.encode(JSON.stringify(counts)));
