/** Comments that begin a down section, and similar ones that do not. */
import { deepStrictEqual } from "node:assert/strict";
import { findDownSection } from "./down_migrations.ts";

function beginsDown(comment: string): boolean {
  const statements = [
    { sql: "CREATE TABLE a(b)", comments: [] },
    { sql: "DROP TABLE a", comments: [comment] },
  ];
  return findDownSection(statements) !== undefined;
}

Deno.test("findDownSection() knows the markers of many tools", () => {
  const markers = [
    "-- Down",
    "--DOWN",
    "/* down */",
    "-- ==== Down Migration ====",
    "-- +migrate Down notransaction",
    "-- +goose Down",
    "-- migrate:down transaction:false",
    "-- !Downs",
    "-- //@UNDO",
    "---- create above / drop below ----",
    "-- Rollback",
    "-- Down: remove the table",
    "-- +micrate Down",
    "-- tool:down",
    "-- rambler down",
    "-- Revert changes",
    "-- down.sql",
  ];
  deepStrictEqual(markers.filter((each) => !beginsDown(each)), []);
});

Deno.test("findDownSection() accepts ordinary comments", () => {
  const comments = [
    "-- Downloads are gone",
    "-- This slows down writes",
    "-- Undo log is unused",
    "-- DropTable",
    "--rollback CREATE TABLE a(b);",
  ];
  deepStrictEqual(comments.filter(beginsDown), []);
});
