/** Clients of rqlite's API, one for each route and form of response. */
import { valueOfJson } from "./hrana_encodings.ts";
import { decodeUtf8, postBytes, type Protocol, type Result, type Statement } from "./session.ts";
import { rawJson, realAsJson, type Value } from "./values.ts";

const FORMS = ["", "pretty", "associative", "pretty&associative", "blob_array"];

export const RQLITE_PROTOCOLS: readonly Protocol[] = [
  ...FORMS.map((form) => protocolOf({ write: `/db/execute?${form}`, read: `/db/query?${form}` })),
  ...FORMS.map((form) => protocolOf({ write: `/db/request?${form}`, read: `/db/request?${form}` })),
  protocolOf({ write: "/db/execute?transaction", read: "/db/query?typed" }),
];

function protocolOf({ write, read }: { readonly write: string; readonly read: string }): Protocol {
  return {
    name: write === read ? read : `${write} and ${read}`,
    family: "rqlite",
    hasTransactions: false,
    open: (url) =>
      Promise.resolve({
        run: async (statement) => {
          const path = statement.sql.startsWith("SELECT") ? read : write;
          return resultOf(decodeUtf8(await postBytes(url + path, bodyOf(statement))), path);
        },
        [Symbol.asyncDispose]: () => Promise.resolve(),
      }),
  };
}

function bodyOf({ sql, args = [], isNamed }: Statement): string {
  const values = args.map(parameterOf);
  const named = (): object => Object.fromEntries(values.map((value, at) => [`p${at}`, value]));
  return JSON.stringify([isNamed ? [sql, named()] : [sql, ...values]]);
}

function parameterOf(value: Value): unknown {
  if (typeof value === "number") return realAsJson(value);
  if (typeof value === "bigint") return rawJson(String(value));
  if (!(value instanceof Uint8Array)) return value;
  // Both forms of a blob. Each byte of an array takes up to four characters.
  return value.length % 2 === 1 && value.length < 1_000_000 ? [...value] : `x'${value.toHex()}'`;
}

function resultOf(text: string, path: string): Result {
  if (path.includes("typed")) {
    const [result] = JSON.parse(text).results;
    if (result?.rows === undefined) throw new Error(text.slice(0, 500));
    return {
      columns: result.cols.map(({ name }: { name: string }) => name),
      rows: result.rows.map((row: []) => row.map(valueOfJson)),
    };
  }
  const { results: [result], error } = JSON.parse(text, keepDigits);
  if (error !== undefined || result.error !== undefined) throw new Error(text.slice(0, 500));
  // The keys of an object have no order, and the first column is named "type".
  const columns: string[] = result.columns ??
    Object.keys(result.types ?? {}).sort((left) => left === "type" ? -1 : 1);
  const rows: unknown[][] = result.values ??
    result.rows?.map((row: Record<string, unknown>) => columns.map((name) => row[name])) ?? [];
  return { columns, rows: rows.map(([type, cell]) => [String(type), valueOf(type, cell)]) };
}

/** Keeps the digits of a number that a double may not hold. */
function keepDigits(_key: string, value: unknown, context?: { source?: string }): unknown {
  const isExact = typeof value !== "number" || Math.abs(value) < 2 ** 53;
  return isExact ? value : { digits: context?.source };
}

/** @throws {Error} if the cell's form does not fit its SQL type. */
function valueOf(type: unknown, cell: unknown): Value {
  const number: number | string | undefined = typeof cell === "number" ? cell : Object(cell).digits;
  if (type === "null" && cell === null) return null;
  if (type === "integer" && number !== undefined) return BigInt(number);
  if (type === "real" && number !== undefined) return Number(number);
  if (type === "real" && (cell === "Infinity" || cell === "-Infinity")) return Number(cell);
  if (type === "text" && typeof cell === "string") return cell;
  if (type === "blob" && typeof cell === "string") return Uint8Array.fromBase64(cell);
  if (type === "blob" && Array.isArray(cell)) return Uint8Array.from(cell);
  throw new Error(`A value of type ${type} came back as ${JSON.stringify(cell)?.slice(0, 100)}`);
}
