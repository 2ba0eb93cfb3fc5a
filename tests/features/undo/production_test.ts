/** Finding and undoing accidents with the commands, in the production set-up. */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { missingProxy } from "../../support/proxies.ts";
import { type SiteDatabase, withSite } from "./production_site.ts";

const ROWS = 5_000;

const SCHEMA = `CREATE TABLE orders(id INTEGER PRIMARY KEY, status TEXT, updated_at INT);
  CREATE TABLE item(id INTEGER PRIMARY KEY, parent INT REFERENCES orders ON DELETE CASCADE); CREATE INDEX of_order ON item(parent);
  CREATE TABLE once(a UNIQUE ON CONFLICT ROLLBACK); INSERT INTO once VALUES(1);
  INSERT INTO orders SELECT value, 'open', 0 FROM generate_series(1, ${ROWS}); INSERT INTO item SELECT id, id FROM orders`;

const STATUSES = "SELECT status, count(*) FROM orders GROUP BY 1";

async function countsRows(database: SiteDatabase): Promise<void> {
  const index = await database.write('delete  from "main"."orders"\nwhere id<=7');
  // None of these leaves a change, so none may count, or take an id.
  const insert = "INSERT INTO orders(id) VALUES(1)";
  await database.post("/db/execute?transaction", [insert, "DROP TABLE item", "SELECT missing"]);
  await database.post("/db/execute?transaction", [insert, "INSERT INTO once VALUES(1)"]);
  await database.post("/db/execute", [`${insert}, (8)`]);
  await database.write(
    `SAVEPOINT s; ALTER TABLE orders DROP status; ${insert}; ROLLBACK TO s; RELEASE s`,
  );
  const found = await database.history("--grep 'DELETE FROM orders WHERE id <= 7'");
  deepStrictEqual(found.map((each) => each.index), [index]);
  const deleted = { inserted: 0, changed: 0, deleted: 7 };
  const counted = (await database.history("--rows")).filter((each) => each.index >= index);
  deepStrictEqual(counted.map(({ rows }) => rows), [
    { orders: deleted, item: deleted },
    {},
    {},
    {},
    {},
  ]);
  match(
    await database.dust("history history --grep delete --min-rows 14"),
    /id<=7\n.* -- orders: 7 deleted; item: 7 deleted\n$/,
  );
  doesNotMatch(await database.dust("history history --grep delete --min-rows 15"), /id<=7/);
  await database.undo(index);
  deepStrictEqual(
    await database.rows("SELECT count(*) FROM item JOIN orders ON orders.id = parent"),
    [[ROWS]],
  );
}

async function undoesAJob(database: SiteDatabase): Promise<void> {
  for (let id = 1; id <= 30; id++) {
    await database.write(
      `update "orders" set "status" = 'gone', "updated_at" = 1 where "id" = ${id}`,
    );
    if (id % 3 === 0) await database.write(`UPDATE orders SET updated_at = 2 WHERE id = ${id}`);
  }
  const job = `--grep "SET status='gone'" --since 1h`;
  match(
    await database.undo(job, 1),
    /^30 writes[^]*column updated_at: assigned later in 10 rows[^]*--keep-later/,
  );
  await database.undo(`${job} --keep-later`);
  deepStrictEqual(await database.rows("SELECT status, sum(updated_at) FROM orders GROUP BY 1"), [[
    "open",
    20,
  ]]);
  match(await database.undo(`${job} --keep-later`), /Nothing to undo/);
}

async function keepsARealPayment(database: SiteDatabase): Promise<void> {
  await database.write(
    "CREATE TABLE bill(id INTEGER PRIMARY KEY, paid); CREATE TABLE payment(bill)",
  );
  await database.write("INSERT INTO bill VALUES(1, 0), (2, 0), (3, 0)");
  const index = await database.write("UPDATE bill SET paid = 1");
  await database.write("UPDATE bill SET paid = 1 WHERE id = 2");
  // The statement is in the cache before it has a trigger.
  const pay = "INSERT INTO payment VALUES(3)";
  await database.write(pay);
  await database.write(
    "CREATE TRIGGER pay AFTER INSERT ON payment BEGIN UPDATE bill SET paid = 1 WHERE id = new.bill; END",
  );
  await database.write(pay);
  match(await database.undo(index, 1), /2 conflicts: a later write assigned the same column/);
  await database.undo(`${index} --keep-later`);
  deepStrictEqual(await database.rows("SELECT paid FROM bill"), [[0], [1], [1]]);
}

async function keepsAMigrationRecorded(database: SiteDatabase): Promise<void> {
  Deno.mkdirSync(`${database.folder}/migrations`, { recursive: true });
  Deno.writeTextFileSync(`${database.folder}/migrations/1_clean.sql`, "DELETE FROM item;");
  const [, index = ""] = /log index (\d+)/.exec(await database.dust("migrate migrations")) ?? [];
  match(await database.undo(index), /does not run the file again/);
  match(await database.dust("migrate migrations"), /nothing to apply/);
  deepStrictEqual(await database.rows("SELECT count(*) FROM item"), [[ROWS]]);
}

async function passesALargeUndo(database: SiteDatabase): Promise<void> {
  await database.write(
    "CREATE TABLE big AS SELECT value AS n, zeroblob(1000) AS data FROM generate_series(1, 600); DELETE FROM big WHERE n = 1",
  );
  const update = await database.write("UPDATE big SET n = -n WHERE n < 5");
  await database.write("VACUUM");
  const drop = await database.write("DROP TABLE big");
  await database.undo(drop);
  match(await database.undo(drop), /Nothing to undo/);
  await database.undo(update);
  deepStrictEqual(await database.rows("SELECT count(*), min(n) FROM big"), [[599, 2]]);
}

async function getsThroughTraffic(database: SiteDatabase): Promise<void> {
  const skippedBy = (index: number): string =>
    Deno.readTextFileSync(`${database.folder}/undo-${index}-skipped.sql`);
  const stamp = await database.write("UPDATE orders SET status = 'wrong', updated_at = 3");
  const [, stamped] = await database.underTraffic(
    (id) => `UPDATE orders SET updated_at = 4 WHERE id = ${id}`,
    () => database.undo(`${stamp} --keep-later`),
  );
  deepStrictEqual(
    await database.rows("SELECT status, sum(updated_at = 4) FROM orders GROUP BY 1"),
    [["open", stamped]],
  );

  // Each order notes whether it was paid before the undo.
  const update = await database.write("UPDATE orders SET status = 'wrong'");
  const [, paid] = await database.underTraffic(
    (id) => `UPDATE orders SET status = 'paid', updated_at = -(status = 'wrong') WHERE id = ${id}`,
    () => database.undo(`${update} --skip-conflicts`),
  );
  deepStrictEqual(await database.rows(STATUSES), [["open", ROWS - paid], ["paid", paid]]);
  const early = (await database.rows("SELECT id FROM orders WHERE updated_at < 0")).flat();
  deepStrictEqual(skippedBy(update).match(/\d+(?=;)/g)?.map(Number), early);

  const remove = await database.write("DELETE FROM orders");
  await database.underTraffic(
    () => "INSERT INTO orders(status) VALUES('new')",
    () => database.undo(`${remove} --skip-conflicts`),
  );
  const taken =
    (await database.rows(`SELECT id FROM orders WHERE status = 'new' AND id <= ${ROWS}`)).length;
  ok(taken > 0);
  strictEqual(skippedBy(remove).match(/^INSERT/gm)?.length, 2 * taken);
  deepStrictEqual(await database.rows("SELECT count(*), min(parent) FROM item"), [[
    ROWS - taken,
    taken + 1,
  ]]);
}

const STEPS = {
  "finds a write in any spelling, and by its rows": countsRows,
  "undoes a job, and keeps later timestamps": undoesAJob,
  "keeps a wrong value that a later write has really set": keepsARealPayment,
  "keeps the record of dust migrate": keepsAMigrationRecorded,
  "follows rows through VACUUM and an undo that is a load": passesALargeUndo,
  "gets through traffic, and reports what it skipped": getsThroughTraffic,
};

Deno.test(testUnless(missingProxy("haproxy"), "dust undo in production"), async (t) => {
  await withSite(["--fk", "--http-max-body=1MiB"], async (first) => {
    for (
      const [title, database] of Object.entries({
        default: first,
        named: await first.create("acme"),
      })
    ) {
      await database.write(SCHEMA);
      for (const [name, stepOn] of Object.entries(STEPS)) {
        await t.step(`${title}: ${name}`, () => stepOn(database));
      }
    }
    await t.step("refuses a selection that may be wider than meant", async () => {
      match(await first.undo("--grep ''", 2), /-grep must be/);
      match(await first.undo("--until 1s", 2), /No index given/);
      match(await first.undo("5 --grep x", 2), /cannot be combined/);
      match(await first.undo("5 --set 't.a=1); DROP TABLE t; SELECT (1'", 2), /one SQL expression/);
      match(await first.undo("--grep 'no such text'", 1), /no write of this database matches/);
    });
  });
});
