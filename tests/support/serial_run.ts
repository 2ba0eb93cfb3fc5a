/**
 * Random transactions, and their check against a serial run in log order on a plain SQLite connection.
 *
 * Each transaction appends its id to a journal. That statement's result does not depend on the
 * journal, so it causes no conflict, and the journal ends in the order of the log.
 */
import { Connection } from "../../src/sqlite/connection.ts";
import { testLibrary } from "../../src/sqlite/testing/fixtures.ts";

export const SERIAL_SCHEMA = [
  "CREATE TABLE IF NOT EXISTS journal(id INTEGER PRIMARY KEY, place INTEGER UNIQUE)",
  "CREATE TABLE IF NOT EXISTS account(k INTEGER PRIMARY KEY, v INTEGER)",
  "CREATE TABLE IF NOT EXISTS item(id INTEGER PRIMARY KEY AUTOINCREMENT, k INTEGER, tag TEXT)",
  "CREATE INDEX IF NOT EXISTS item_k ON item(k)",
];

/** The queries whose rows `checkSerialRun` needs. */
export const SERIAL_TABLES = [
  "SELECT id, place FROM journal ORDER BY place",
  "SELECT tag, id, k FROM item ORDER BY id",
  "SELECT k, v FROM account ORDER BY k",
];

const KEYS = 6;
const KINDS = ["concurrent", "concurrent", "locked", "plain"] as const;

type Rows = readonly (readonly unknown[])[];

export interface RandomTransaction {
  readonly id: number;
  readonly kind: typeof KINDS[number];
  /** Without BEGIN and COMMIT. Each returns at most one column. */
  readonly statements: readonly string[];
  /** For each statement that was answered, its values with commas between them. */
  readonly seen: string[];
  outcome: "done" | "refused" | "unknown";
}

export function randomTransaction(
  id: number,
  random: { below(count: number): number },
): RandomTransaction {
  const statements = Array.from({ length: 1 + random.below(4) }, (_, at) => {
    const [k, other] = [random.below(KEYS), random.below(KEYS)];
    const insert = `INSERT INTO item VALUES(NULL, ${k}, '${id}.${at}') RETURNING id`;
    const choices = [
      `SELECT v FROM account WHERE k = ${k}`,
      `SELECT sum(v) FROM account WHERE k IN (${k}, ${other})`,
      `SELECT count(*) || ' ' || max(id) FROM item WHERE k = ${k}`,
      `REPLACE INTO account VALUES(${k}, ${id})`,
      `UPDATE account SET v = (3 * v + ${id}) % 1000003 WHERE k = ${k}`,
      `UPDATE account SET v = v + 1 WHERE k = ${k} RETURNING v`,
      `DELETE FROM account WHERE k = ${k} AND v % 4 = 0 RETURNING v`,
      `UPDATE item SET k = ${other} WHERE id = (SELECT max(id) FROM item WHERE k = ${k})`,
      insert,
      insert,
    ];
    return choices[random.below(choices.length)] as string;
  });
  const entry = `INSERT INTO journal SELECT ${id}, coalesce(max(place), 0) + 1 FROM journal`;
  statements.splice(random.below(statements.length + 1), 0, entry);
  return {
    id,
    kind: KINDS[random.below(KINDS.length)] ?? "plain",
    statements,
    seen: [],
    outcome: "unknown",
  };
}

/** `tables` are the final rows of `SERIAL_TABLES`. @returns one sentence per anomaly. */
export function checkSerialRun(
  transactions: readonly RandomTransaction[],
  tables: readonly Rows[],
): readonly string[] {
  const [journal = [], items = []] = tables;
  const rowids = new Map(items.map(([tag, id]) => [tag, id]));
  const left = new Map(transactions.map((each) => [each.id, each]));
  const anomalies: string[] = [];
  using connection = Connection.open(testLibrary(), { path: ":memory:", mode: "create" });
  for (const sql of SERIAL_SCHEMA) connection.exec(sql);
  for (const [id] of journal) {
    const { statements = [], seen = [], outcome = "refused", kind } = left.get(Number(id)) ?? {};
    left.delete(Number(id));
    if (outcome === "refused") anomalies.push(`Transaction ${id} failed and has taken effect`);
    statements.forEach((sql, at) => {
      // Rowids may have gaps, so the serial run takes those that the rows have in the end.
      const rowid = rowids.get(/'([\d.]+)'/.exec(sql)?.[1]) ?? "NULL";
      const serial = connection.query(sql.replace("NULL", `${rowid}`)).join();
      if (serial === (seen[at] ?? serial)) return;
      anomalies.push(
        `The ${kind} transaction ${id} got [${seen[at]}], not [${serial}], for ${sql}`,
      );
    });
  }
  for (const { id, outcome } of left.values()) {
    if (outcome === "done") anomalies.push(`Transaction ${id} was acknowledged and is lost`);
  }
  const wrong = SERIAL_TABLES.filter((sql, at) =>
    connection.query(sql).join(";") !== tables[at]?.join(";")
  );
  return [...anomalies, ...wrong.map((sql) => `The serial run ends with other rows for ${sql}`)];
}
