/**
 * Binds values to statement parameters, as in rqlite's API. A named value matches `:name`, `@name`
 * and `$name`. Positional values fill the remaining parameters in order. Extra values are ignored;
 * a parameter without a value fails the statement. In a multi-statement string, each statement consumes as many
 * positional values as it needs.
 *
 * For a single statement, the usual case, values pass from the log entry's bytes to SQLite without
 * being converted to JavaScript values.
 */
import { decodeHexText, decodeValues } from "../../command/command_decoder.ts";
import { TAG } from "../../command/command_format.ts";
import type { CommandReader } from "../../command/command_reader.ts";
import { isHexText, type NamedValue, type Value } from "../../command/value.ts";
import type { Statement } from "../../sqlite/statement.ts";
import { HexParameters } from "./hex_parameters.ts";
import type { SqlSession, StatementInfo } from "./sql_session.ts";
import { StatementError } from "./statement_error.ts";

const LETTER = /^\p{L}/u;
// Keep a byte order mark as an ordinary character.
const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

/** The values for one SQL string, and how many positional ones have been consumed. */
export interface ValueList {
  readonly positional: readonly Value[];
  readonly named: readonly NamedValue[];
  taken: number;
  /** Built from `named` on first use. */
  names?: Names;
}

/**
 * An index of named values. A string can have a million statements and as many names, so each
 * statement looks up only its own.
 */
interface Names {
  /** If a name is repeated, the last value wins. */
  readonly values: ReadonlyMap<string, Value>;
  /** Names that do not begin with a letter. They fail any statement that does not use them. */
  readonly nonAlphabetic: ReadonlySet<string>;
}

/** Binds the next values of a list. @throws {StatementError} when one is missing or ambiguous. */
export function bindValues(session: SqlSession, statement: Statement, values: ValueList): void {
  const { positional, named } = values;
  const wanted = statement.parameterCount;
  assertEnough(wanted, positional.length - values.taken + named.length);
  const byName = named.length === 0 ? undefined : valuesByNumber(session, statement, values);
  let hex: HexParameters | undefined;
  for (let index = 1; index <= wanted; index++) {
    const value = byName?.has(index)
      ? byName.get(index)
      : values.taken < positional.length
      ? positional[values.taken++]
      : undefined;
    if (value === undefined) onMissing(session, statement, index);
    else if (isHexText(value)) (hex ??= new HexParameters(session, statement)).bind(index, value);
    else statement.bindValue(index, value);
  }
}

/** The named values that the statement uses. */
function valuesByNumber(
  session: SqlSession,
  statement: Statement,
  values: ValueList,
): ReadonlyMap<number, Value> {
  const info = session.info(statement);
  const names = (values.names ??= namesOf(values.named));
  for (const name of names.nonAlphabetic) numbersOf(statement, info, name);
  info.parameters ??= parametersByName(statement);
  const byNumber = new Map<number, Value>();
  for (const [name, numbers] of info.parameters) {
    const value = names.values.get(name);
    if (value === undefined) continue;
    for (const index of numbers) byNumber.set(index, value);
  }
  return byNumber;
}

function onMissing({ rules }: SqlSession, statement: Statement, index: number): void {
  if (rules.checksParameters !== true) return;
  const name = statement.parameterName(index) ?? index;
  throw new StatementError(`no value for parameter ${name}: check the names of the values`);
}

function namesOf(named: readonly NamedValue[]): Names {
  return {
    values: new Map(named.map(({ name, value }) => [name, value])),
    nonAlphabetic: new Set(named.map(({ name }) => name).filter((name) => !LETTER.test(name))),
  };
}

/** Binds the values at the reader's position to the only statement of their string. */
export function bindFromCommand(
  session: SqlSession,
  statement: Statement,
  reader: CommandReader,
): void {
  const wanted = statement.parameterCount;
  const given = reader.positionalCount + reader.namedCount;
  if (wanted === 0 && given === 0) return;
  // Named values determine where the positional ones go, but are encoded after them.
  if (reader.positionalCount > 0 && reader.namedCount > 0) {
    return bindValues(session, statement, readValues(reader));
  }
  assertEnough(wanted, given);
  let hex: HexParameters | undefined;
  const bind = (index: number): void => {
    if (reader.tag !== TAG.hexText) return bindCurrent(statement, index, reader);
    hex ??= new HexParameters(session, statement);
    hex.bind(index, decodeHexText(reader));
  };
  for (let index = 1; reader.nextPositional(); index++) if (index <= wanted) bind(index);
  if (reader.namedCount === 0) return;
  const info = session.info(statement);
  const isBound: boolean[] = [];
  while (reader.nextNamed()) {
    const name = UTF8.decode(reader.bytes.subarray(reader.nameFrom, reader.nameTo));
    for (const index of numbersOf(statement, info, name)) {
      bind(index);
      isBound[index] = true;
    }
  }
  for (let index = 1; index <= wanted; index++) {
    if (isBound[index] !== true) onMissing(session, statement, index);
  }
}

/** Decodes the values at the reader's position, for a multi-statement string. */
export function readValues(reader: CommandReader): ValueList {
  const values = decodeValues(
    reader,
    ({ bytes, from, to }) => UTF8.decode(bytes.subarray(from, to)),
  );
  return { ...values, taken: 0 };
}

function assertEnough(wanted: number, given: number): void {
  if (given >= wanted) return;
  throw new StatementError(`not enough args to execute query: want ${wanted} got ${given}`);
}

function numbersOf(statement: Statement, info: StatementInfo, name: string): readonly number[] {
  info.parameters ??= parametersByName(statement);
  const known = info.parameters.get(name);
  if (known !== undefined) return known;
  if (!LETTER.test(name)) {
    throw new StatementError(`name ${JSON.stringify(name)} does not begin with a letter`);
  }
  return [];
}

/** Builds the whole map at once, because SQLite's lookup by name is a linear search. */
function parametersByName(statement: Statement): ReadonlyMap<string, readonly number[]> {
  const parameters = new Map<string, number[]>();
  for (let number = 1; number <= statement.parameterCount; number++) {
    const name = statement.parameterName(number);
    if (name === undefined || name.startsWith("?")) continue;
    const numbers = parameters.get(name.slice(1));
    if (numbers === undefined) parameters.set(name.slice(1), [number]);
    else numbers.push(number);
  }
  return parameters;
}

function bindCurrent(
  statement: Statement,
  index: number,
  reader: CommandReader,
): void {
  const { bytes } = reader;
  switch (reader.tag) {
    case TAG.text:
      return statement.bindTextBytes(index, bytes.subarray(reader.from, reader.to));
    case TAG.int32:
      return statement.bindInteger(index, reader.number);
    case TAG.int64:
      return statement.bindInteger(index, reader.isSafe ? reader.number : reader.int64());
    case TAG.real:
      return statement.bindReal(index, reader.number);
    case TAG.blob:
      return statement.bindBlob(index, bytes.subarray(reader.from, reader.to));
    default:
      return statement.bindNull(index);
  }
}
