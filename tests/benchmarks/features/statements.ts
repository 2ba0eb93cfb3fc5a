/** The statements that every client runs, and their tables. */
import { COLUMNS, customers, customerTable, type Value } from "./sample_data.ts";

export interface Statement {
  readonly sql: string;
  readonly args: readonly Value[];
}

export interface Work extends Statement {
  readonly title: string;
  /** The rows that it must return or change. */
  readonly rowCount: number;
  /** Set for an insert: the same as one statement for each row. */
  readonly many?: { readonly sql: string; readonly rows: readonly (readonly Value[])[] };
}

const CUSTOMER_COUNT = 20_000;
/** Their values stay below SQLite's limit on parameters. */
const INSERT_ROWS_MAX = 5_000;
const BLOBS = [{ size: "4 kB", bytes: 4_000 }, { size: "1 MB", bytes: 1_000_000 }];

function insert(table: string, rows: readonly (readonly Value[])[]): Omit<Work, "title"> {
  const head = `INSERT INTO ${table} VALUES`;
  const places = `(${COLUMNS.map(() => "?").join()})`;
  return {
    sql: head + rows.map(() => places).join(),
    args: rows.flat(),
    rowCount: rows.length,
    many: { sql: head + places, rows },
  };
}

function randomBytes(length: number): Uint8Array {
  return Uint8Array.from({ length }, () => 256 * Math.random());
}

/** @param blobType its name in this database. */
export function setUpStatements(blobType: string): readonly Statement[] {
  const rows = customers(CUSTOMER_COUNT);
  const parts = Map.groupBy(rows, (_, at) => Math.floor(at / INSERT_ROWS_MAX)).values();
  return [
    ...[
      customerTable("customer"),
      customerTable("lead"),
      "CREATE INDEX customer_shop ON customer(shop)",
      `CREATE TABLE file(id INT PRIMARY KEY, data ${blobType})`,
    ].map((sql) => ({ sql, args: [] })),
    ...parts.map((part) => insert("customer", part)),
    ...BLOBS.map(({ bytes }) => ({
      sql: "INSERT INTO file VALUES(?, ?), (?, NULL)",
      args: [bytes, randomBytes(bytes), -bytes],
    })),
  ];
}

export const WORKS: readonly Work[] = [
  { title: "Read 20 rows", sql: "SELECT * FROM customer WHERE shop = ?", args: [7], rowCount: 20 },
  { title: "Read 20,000 rows", sql: "SELECT * FROM customer", args: [], rowCount: CUSTOMER_COUNT },
  { title: "Insert 10 rows", ...insert("lead", customers(10)) },
  { title: "Insert 5,000 rows", ...insert("lead", customers(INSERT_ROWS_MAX)) },
  ...BLOBS.flatMap(({ size, bytes }) => [
    { title: `Read a blob of ${size}`, sql: "SELECT data FROM file WHERE id = ?", args: [bytes] },
    {
      title: `Write a blob of ${size}`,
      sql: "UPDATE file SET data = ? WHERE id = ?",
      args: [randomBytes(bytes), -bytes],
    },
  ]).map((work) => ({ ...work, rowCount: 1 })),
];

/** Each work runs on its own, and in a transaction that may write. */
export const PLACES = [
  { suffix: "", isTransaction: false },
  { suffix: " in a transaction", isTransaction: true },
];
