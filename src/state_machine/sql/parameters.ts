/**
 * Binds values to statement parameters, as in rqlite's API. A named value matches `:name`, `@name`
 * and `$name`. Positional values fill the remaining parameters in order. Extra values are ignored;
 * too few fail the statement. In a multi-statement string, each statement consumes as many
 * positional values as it needs.
 *
 * For a single statement, the usual case, values pass from the log entry's bytes to SQLite without
 * being converted to JavaScript values.
 */
import { decodeValues } from "../../command/command_decoder.ts";
import { TAG } from "../../command/command_format.ts";
import type { CommandReader } from "../../command/command_reader.ts";
import { type NamedValue, type Value } from "../../command/value.ts";
import type { Statement } from "../../sqlite/statement.ts";
import type { StatementInfo } from "./sql_session.ts";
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

/** Binds the next values of a list. @throws {StatementError} when there are too few. */
export function bindValues(statement: Statement, info: StatementInfo, values: ValueList): void {
  const { positional, named } = values;
  const wanted = statement.parameterCount;
  assertEnough(wanted, positional.length - values.taken + named.length);
  const filled = named.length === 0 ? undefined : bindNamed(statement, info, values);
  for (let index = 1; index <= wanted && values.taken < positional.length; index++) {
    if (filled?.has(index)) continue;
    statement.bindValue(index, positional[values.taken++] as Value);
  }
}

/** Returns the numbers of the parameters that were bound. */
function bindNamed(
  statement: Statement,
  info: StatementInfo,
  values: ValueList,
): ReadonlySet<number> {
  const names = (values.names ??= namesOf(values.named));
  for (const name of names.nonAlphabetic) numbersOf(statement, info, name);
  info.parameters ??= parametersByName(statement);
  const filled = new Set<number>();
  for (const [name, numbers] of info.parameters) {
    const value = names.values.get(name);
    if (value === undefined) continue;
    for (const index of numbers) {
      statement.bindValue(index, value);
      filled.add(index);
    }
  }
  return filled;
}

function namesOf(named: readonly NamedValue[]): Names {
  return {
    values: new Map(named.map(({ name, value }) => [name, value])),
    nonAlphabetic: new Set(named.map(({ name }) => name).filter((name) => !LETTER.test(name))),
  };
}

/** Binds the values at the reader's position to the only statement of their string. */
export function bindFromCommand(
  statement: Statement,
  info: StatementInfo,
  reader: CommandReader,
): void {
  const wanted = statement.parameterCount;
  const given = reader.positionalCount + reader.namedCount;
  if (wanted === 0 && given === 0) return;
  // Named values determine where the positional ones go, but are encoded after them.
  if (reader.positionalCount > 0 && reader.namedCount > 0) {
    return bindValues(statement, info, readValues(reader));
  }
  assertEnough(wanted, given);
  for (let index = 1; reader.nextPositional(); index++) {
    if (index <= wanted) bindCurrent(statement, index, reader);
  }
  while (reader.nextNamed()) {
    const name = UTF8.decode(reader.bytes.subarray(reader.nameFrom, reader.nameTo));
    for (const index of numbersOf(statement, info, name)) bindCurrent(statement, index, reader);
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
