/**
 * Random transactions, and their check against a serial run in log order on a plain SQLite connection.
 *
 * Each transaction appends its id to a journal. That statement's result does not depend on the
 * journal, so it causes no conflict, and the journal ends in the order of the log. The serial run chooses
 * its own rowids, so results show a rowid as `#N`, and are compared by its rank.
 *
 * Some transactions only insert notes. They depend on no other, so they commit even if overtaken.
 */
import { Connection } from "../../src/sqlite/connection.ts";
import { testLibrary } from "../../src/sqlite/testing/fixtures.ts";

export const SERIAL_SCHEMA = [
  "CREATE TABLE IF NOT EXISTS journal(id INTEGER PRIMARY KEY, place INTEGER UNIQUE)",
  "CREATE TABLE IF NOT EXISTS account(k INTEGER PRIMARY KEY, v INTEGER)",
  "CREATE TABLE IF NOT EXISTS item(id INTEGER PRIMARY KEY AUTOINCREMENT, k INTEGER, tag TEXT)",
  "CREATE INDEX IF NOT EXISTS item_k ON item(k)",
  "CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, writer INTEGER, at DEFAULT (unixepoch('subsec')))",
];

/** The queries whose rows `checkSerialRun` needs. */
export const SERIAL_TABLES = [
  "SELECT id, place FROM journal ORDER BY place",
  "SELECT '#' || id, tag, k FROM item ORDER BY id",
  "SELECT k, v FROM account ORDER BY k",
  "SELECT id, writer FROM note ORDER BY id",
];

const NOTE = "INSERT INTO note(writer)";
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
    const insert = `INSERT INTO item VALUES(NULL, ${k}, '${id}.${at}') RETURNING '#' || id`;
    const choices = [
      `SELECT v FROM account WHERE k = ${k}`,
      `SELECT sum(v) FROM account WHERE k IN (${k}, ${other})`,
      `SELECT count(*) || ' #' || max(id) FROM item WHERE k = ${k}`,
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
    statements: random.below(3) > 0
      ? statements
      : statements.slice(random.below(2), 2).fill(`${NOTE} VALUES(${id}) RETURNING id`),
    seen: [],
    outcome: "unknown",
  };
}

/** `tables` are the final rows of `SERIAL_TABLES`. @returns one sentence per anomaly. */
export function checkSerialRun(
  transactions: readonly RandomTransaction[],
  tables: readonly Rows[],
): readonly string[] {
  const [journal = [], items = [], , notes = []] = tables;
  const ranks = new Map(items.map(([id], at) => [id, `#${at + 1}`]));
  const byRank = (text?: string) => text?.replace(/#\d+/g, (id) => ranks.get(id) ?? "no row");
  const isNote = ({ statements }: RandomTransaction) => statements[0]?.startsWith(NOTE);
  const left = new Map(transactions.filter((each) => !isNote(each)).map((each) => [each.id, each]));
  const anomalies = checkNotes(transactions.filter(isNote), notes);
  using connection = Connection.open(testLibrary(), { path: ":memory:", mode: "create" });
  for (const sql of SERIAL_SCHEMA) connection.exec(sql);
  for (const [id] of journal) {
    const { statements = [], seen = [], outcome = "refused", kind } = left.get(Number(id)) ?? {};
    left.delete(Number(id));
    if (outcome === "refused") anomalies.push(`Transaction ${id} failed and has taken effect`);
    statements.forEach((sql, at) => {
      const serial = connection.query(sql).join();
      if (serial === (byRank(seen[at]) ?? serial)) return;
      anomalies.push(
        `The ${kind} transaction ${id} got [${byRank(seen[at])}], not [${serial}], for ${sql}`,
      );
    });
  }
  for (const { id, outcome } of left.values()) {
    if (outcome === "done") anomalies.push(`Transaction ${id} was acknowledged and is lost`);
  }
  const wrong = SERIAL_TABLES.slice(0, -1).filter((sql, at) =>
    connection.query(sql).join(";") !== byRank(tables[at]?.join(";"))
  );
  return [...anomalies, ...wrong.map((sql) => `The serial run ends with other rows for ${sql}`)];
}

/** A transaction has no notes, or all: next to each other, and with the rowids that it was told. */
function checkNotes(transactions: readonly RandomTransaction[], notes: Rows): string[] {
  const rows = notes.map(([rowid, writer], rank) => ({ rowid: `${rowid}`, writer, rank }));
  const byWriter = Map.groupBy(rows, ({ writer }) => Number(writer));
  return transactions.flatMap(({ id, statements, seen, outcome }) => {
    const own = byWriter.get(id) ?? [];
    const isWhole = own.length === statements.length &&
      own.every(({ rowid, rank }, at) =>
        rowid === (seen[at] ?? rowid) && rank - at === own[0]?.rank
      );
    if (own.length === 0 ? outcome !== "done" : isWhole && outcome !== "refused") return [];
    return [`Transaction ${id} (${outcome}) was told [${seen}], and has ${JSON.stringify(own)}`];
  });
}
