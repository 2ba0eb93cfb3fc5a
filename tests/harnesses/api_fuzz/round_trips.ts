/**
 * The property: values that one protocol writes at one node come back equal through any protocol at
 * any node. A case does not depend on earlier cases.
 */
import { isDeepStrictEqual } from "node:util";
import { quoteName } from "../../../src/base/names/quote_name.ts";
import type { SeededRandom } from "../raft_chaos/random.ts";
import { HRANA_PROTOCOLS } from "./hrana_protocols.ts";
import { RQLITE_PROTOCOLS } from "./rqlite_protocols.ts";
import type { Protocol, Result, Session, Statement } from "./session.ts";
import {
  jsonSize,
  literalOf,
  randomBytes,
  randomLength,
  randomText,
  randomValue,
  typeOf,
  type Value,
} from "./values.ts";

export const PROTOCOLS: readonly Protocol[] = [...RQLITE_PROTOCOLS, ...HRANA_PROTOCOLS];

/** BLOB affinity converts no value, and makes rqlite's API return blobs without loss. */
export const ROUND_TRIP_SCHEMA = "CREATE TABLE v(x BLOB)";

/** The limits in docs/sql.md. */
const MIB = 1024 * 1024;
const BODY_BYTES_MAX = 32 * MIB;
const HRANA_RESPONSE_BYTES_MAX = 16 * MIB;
const VALUE_BYTES_MAX = 128 * MIB;
const PARAMETERS_MAX = 32_766;

/** Left below a limit for the SQL and the message around a value. */
const ENVELOPE_BYTES = 2048;

/** SQLite finds named parameters by linear search. */
const NAMED_PARAMETERS_MAX = 500;

/**
 * - `small`: a few values of any type.
 * - `many`: up to the most parameters of a statement.
 * - `long`: one text or blob of any size that the protocols allow.
 * - `longest`: one text or blob of the greatest such size.
 */
export type Size = "small" | "many" | "long" | "longest";

export interface Endpoint {
  readonly protocol: Protocol;
  readonly url: string;
}

export interface RoundTrip {
  readonly size: Size;
  readonly writer: Endpoint;
  readonly reader: Endpoint;
  /** Whether the writer uses an interactive transaction, and reads the values in it too. */
  readonly isInteractive: boolean;
}

/** @throws {Error} if a request fails or a value changes. */
export async function checkRoundTrip(trip: RoundTrip, random: SeededRandom): Promise<void> {
  const { size, isInteractive } = trip;
  const values = valuesOf(trip, random);
  // Column names are text of the client's choice too.
  const name = `c${randomText(random, random.below(20)).replaceAll("\0", "")}`;
  const columns = `typeof(x) AS type, x AS ${quoteName(name)}`;
  const expected = { columns: ["type", name], rows: values.map((value) => [typeOf(value), value]) };
  const select = { sql: `SELECT ${columns} FROM v ORDER BY rowid` };
  const check = async (session: Session, statement: Statement, what: string): Promise<void> =>
    assertEqual(await session.run(statement), expected, what);

  await using writer = await trip.writer.protocol.open(trip.writer.url);
  await writer.run({ sql: "DELETE FROM v" });
  if (isInteractive) await writer.run({ sql: random.pick(["BEGIN", "BEGIN IMMEDIATE"]) });
  const insert = insertOf(values, random);
  if (size === "small" || random.chance(0.3)) {
    await check(writer, { ...insert, sql: `${insert.sql} RETURNING ${columns}` }, "RETURNING");
  } else await writer.run(insert);
  if (isInteractive) {
    await check(writer, select, "A query in the transaction");
    await writer.run({ sql: "COMMIT" });
  }
  await using reader = await trip.reader.protocol.open(trip.reader.url);
  await check(reader, select, "A query");
}

/**
 * Checks a text of the greatest size that SQLite allows. It exceeds a request's body, so a query
 * builds it. Only rqlite's API can return it; Hrana must refuse to.
 */
export async function checkGreatestValue(
  { protocol, url }: Endpoint,
  random: SeededRandom,
): Promise<void> {
  // Mostly letters, because the response must fit into a string of this test.
  const unit = `${randomText(random, 10).replaceAll("\0", "")}${"a".repeat(200)}`;
  const count = Math.floor(
    (VALUE_BYTES_MAX - ENVELOPE_BYTES) / new TextEncoder().encode(unit).length,
  );
  const sql = `SELECT 'text' AS type, replace(printf('%.*c', ${count}, '.'), '.', ?) AS x`;
  await using session = await protocol.open(url);
  const result = await session.run({ sql, args: [unit] }).catch((error) => {
    if (protocol.family !== "hrana" || !String(error).includes("TOO_LARGE")) throw error;
  });
  if (result === undefined) return;
  assertEqual(result, { columns: ["type", "x"], rows: [["text", unit.repeat(count)]] }, "A query");
}

function valuesOf({ size, writer, reader }: RoundTrip, random: SeededRandom): readonly Value[] {
  const several = (length: number, lengthMax: number): Value[] =>
    Array.from({ length }, () => randomValue(random, lengthMax));
  if (size === "small") return several(1 + random.below(30), 3000);
  if (size === "many") {
    return several(random.chance(0.3) ? PARAMETERS_MAX : 1 + random.below(PARAMETERS_MAX), 20);
  }
  const hasHrana = [writer, reader].some(({ protocol }) => protocol.family === "hrana");
  const limitBytes = (hasHrana ? HRANA_RESPONSE_BYTES_MAX : BODY_BYTES_MAX) - ENVELOPE_BYTES;
  const bytes = size === "longest"
    ? limitBytes
    : Math.max(randomLength(random, limitBytes), 60_000);
  // As hexadecimal digits, and as an array of numbers in a response, a blob grows.
  const growth = [writer, reader].some(({ protocol }) => /blob_array/.test(protocol.name)) ? 16 : 2;
  if (random.chance(0.25)) return [randomBytes(random, Math.floor(bytes / growth))];
  const unit = `a${randomText(random, 1 + randomLength(random, 200))}`.slice(random.below(2));
  // A literal doubles each apostrophe.
  return [unit.repeat(bytes / jsonSize(unit.replaceAll("'", "''")))];
}

/** Passes each value as a parameter or as a literal. */
function insertOf(values: readonly Value[], random: SeededRandom): Statement {
  const literalOdds = random.pick([0, 0, 0.5, 1]);
  const isNamed = values.length <= NAMED_PARAMETERS_MAX && random.chance(0.5);
  const args: Value[] = [];
  const rows = values.map((value) => {
    // JSON has no infinity.
    const isInfinite = value === Infinity || value === -Infinity;
    const literal = isInfinite || random.chance(literalOdds) ? literalOf(value) : undefined;
    if (literal !== undefined) return `(${literal})`;
    args.push(value);
    return isNamed ? `(:p${args.length - 1})` : "(?)";
  });
  return { sql: `INSERT INTO v VALUES ${rows.join(",")}`, args, isNamed };
}

/** Unlike `deepStrictEqual`, it does not compute the difference of values of many megabytes. */
function assertEqual(actual: Result, expected: Result, what: string): void {
  const fail = (got: unknown, wanted: unknown): never => {
    const show = (value: unknown): string =>
      Deno.inspect(value, { strAbbreviateSize: 200, iterableLimit: 20, breakLength: Infinity });
    throw new Error(`${what} returned ${show(got)} instead of ${show(wanted)}`);
  };
  if (!isDeepStrictEqual(actual.columns, expected.columns)) fail(actual.columns, expected.columns);
  if (actual.rows.length !== expected.rows.length) fail(actual.rows, expected.rows);
  for (const [at, row] of expected.rows.entries()) {
    if (!isDeepStrictEqual(actual.rows[at], row)) fail(actual.rows[at], row);
  }
}
