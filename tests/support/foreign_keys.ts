/** Finds out, by inserting orphans, for which clients a node enforces foreign keys. */
import { doesNotMatch, match, strictEqual } from "node:assert/strict";
import { execute, get, type Member } from "./cluster.ts";
import { HranaStream } from "./hrana_stream.ts";

const SCHEMA = [
  "CREATE TABLE IF NOT EXISTS parent(id INTEGER PRIMARY KEY)",
  "CREATE TABLE IF NOT EXISTS child(parent REFERENCES parent(id))",
];
const ORPHAN = "INSERT INTO child VALUES(-1)";

/** Also checks that /status agrees, unless the member runs another build. */
export async function enforcement(
  member: Member,
): Promise<{ readonly shared: boolean; readonly streams: boolean }> {
  const streams = isRejected(await new HranaStream(member.node).attempt(...SCHEMA, ORPHAN));
  const shared = isRejected(await execute(member, [ORPHAN]));
  if (member.program === undefined) {
    await get(member, "/db/query?level=linearizable&q=SELECT+1");
    strictEqual(await get(member, "/status?key=store.stream_foreign_keys"), `${streams}`);
  }
  return { shared, streams };
}

function isRejected(results: string): boolean {
  if (results.includes("FOREIGN KEY constraint failed")) return true;
  doesNotMatch(results, /"error"/);
  match(results, /"(rows_affected|affected_row_count)":1/);
  return false;
}
