/**
 * Computes the digest of a bounded range of rows (command/check_plan.ts), by the rules of
 * state_digest.ts. Where a range ends depends only on the values, never on how they are stored.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import type { CheckRange, RowCursor } from "../../../command/check_plan.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { stubMissingCollations } from "../../../sqlite/hooks/collations.ts";
import { RowDigest } from "../../../sqlite/row_digest.ts";
import { literalOf } from "../../shared/schema/sql_literal.ts";
import { DIGEST_SLICE_BYTES } from "../../shared/limits.ts";
import { addRows, addTableName, SCHEMA, selectsOf, storedColumns, TABLES } from "./state_digest.ts";

/** Opening a table costs about as much as hashing this. */
const TABLE_BYTES = 32 * 1024;

/** Another collation may be missing here, so that no key can be found by it. */
const BUILT_IN_COLLATION = /^(BINARY|NOCASE|RTRIM)$/i;

interface KeyColumn {
  /** Its place among the selected columns. */
  readonly column: number;
  /** Its name, with the collation of the key. */
  readonly term: string;
  readonly isDescending: boolean;
}

export interface RangeDigest {
  readonly content: string;
  /** Where the next range begins; undefined at the end of the database. */
  readonly next?: RowCursor | undefined;
  /** At that end, how much more the range may cover. */
  readonly leftBytes?: number;
}

/** Like `digestState`. */
export function* digestRange(
  connection: Connection,
  range: CheckRange,
): Generator<void, RangeDigest, void> {
  stubMissingCollations(connection);
  const digest = new RowDigest(connection.library);
  const reader = new RangeReader(connection, digest);
  const from = range.kind === "next" ? range.from : undefined;
  if (from === undefined) yield* reader.addAll(SCHEMA);
  const tables = connection.query(TABLES).map(([name]) => String(name)).sort();
  if (range.kind === "recent") {
    const wanted = range.tables && new Set(range.tables);
    const written = tables.filter((name) => wanted?.has(name.toLowerCase()) ?? true);
    for (const table of written) {
      reader.leftBytes = TABLE_BYTES + range.sizeBytes / written.length;
      yield* reader.addTable({ table, after: [] }, { isBackward: true });
    }
    return { content: digest.end() };
  }
  reader.leftBytes = range.sizeBytes;
  for (const table of tables.filter((name) => name >= (from?.table ?? ""))) {
    const start = table === from?.table ? from : { table, after: [] };
    const next = reader.leftBytes > 0
      ? yield* reader.addTable(start, { isBackward: false })
      : start;
    if (next !== undefined) return { content: digest.end(), next };
  }
  return { content: digest.end(), leftBytes: reader.leftBytes };
}

class RangeReader {
  leftBytes = 0;
  readonly #connection: Connection;
  readonly #digest: RowDigest;

  constructor(connection: Connection, digest: RowDigest) {
    this.#connection = connection;
    this.#digest = digest;
  }

  *addAll(sql: string): Generator<void, void, void> {
    yield* addRows(this.#digest, this.#connection, { sql, sliceBytes: DIGEST_SLICE_BYTES });
  }

  /** A table without a usable key is read whole. @returns where it stopped, unless at the end. */
  *addTable(
    { table, after }: RowCursor,
    { isBackward }: { readonly isBackward: boolean },
  ): Generator<void, RowCursor | undefined, void> {
    addTableName(this.#digest, this.#connection, table);
    this.leftBytes -= TABLE_BYTES;
    const selects = selectsOf(this.#connection, table);
    const key = selects.length === 1 ? keyOf(this.#connection, table) : [];
    if (key.length === 0) {
      for (const sql of isBackward ? [] : selects) yield* this.addAll(sql);
      return undefined;
    }
    const order = key.map(({ term, isDescending }) =>
      isDescending === isBackward ? term : `${term} DESC`
    );
    for (const condition of conditionsAfter(key, after)) {
      using rows = this.#connection.prepare(`${selects[0]} WHERE ${condition} ORDER BY ${order}`);
      while (this.#addSlice(rows)) {
        if (this.leftBytes > 0) yield;
        else return { table, after: key.map(({ column }) => literalOf(rows, column)) };
      }
    }
    return undefined;
  }

  #addSlice(rows: Statement): boolean {
    const sizeBytes = Math.max(1, Math.min(Math.ceil(this.leftBytes), DIGEST_SLICE_BYTES));
    const hasMore = this.#digest.add(rows, sizeBytes);
    this.leftBytes -= this.#digest.addedBytes;
    return hasMore;
  }
}

/** The columns by which a table is stored; none if SQL cannot search by them. */
function keyOf(connection: Connection, table: string): readonly KeyColumn[] {
  const { names, hasRowid } = storedColumns(connection, table);
  if (hasRowid) return [{ column: 0, term: String(names[0]), isDescending: false }];
  const key = connection.query(`PRAGMA main.index_xinfo(${quoteName(table)})`)
    .filter(([, , , , , isKey]) => isKey === 1);
  if (!key.every(([, , , , collation]) => BUILT_IN_COLLATION.test(String(collation)))) return [];
  return key.map(([, , name, isDescending, collation]) => ({
    column: names.indexOf(quoteName(String(name))),
    term: `${quoteName(String(name))} COLLATE ${collation}`,
    isDescending: isDescending === 1,
  }));
}

/** Together, in order, they select the rows after a key. A row value cannot mix directions. */
function conditionsAfter(key: readonly KeyColumn[], after: readonly string[]): readonly string[] {
  // The table may have been replaced since.
  if (after.length !== key.length) return ["1"];
  const equal = key.map(({ term }, at) => `${term} = ${after[at]}`);
  return key.map(({ term, isDescending }, at) =>
    [...equal.slice(0, at), `${term} ${isDescending ? "<" : ">"} ${after[at]}`].join(" AND ")
  ).reverse();
}
