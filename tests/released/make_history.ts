/**
 * `deno run -A tests/released/make_history.ts`: records a history in the format of this build, with
 * the rows that the node had before some of its writes. history_test.ts restores them.
 */
import { match, ok } from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { createTar } from "nanotar";
import { HISTORY_FORMAT } from "../../src/history/history_file.ts";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { eventually, execute, mustExecute, values } from "../support/cluster.ts";
import { dust, startNode } from "../support/process.ts";
import { releaseFolder } from "./releases.ts";

export interface HistoryFixture {
  /** The output of `dust history --json`. */
  readonly listing: { readonly ranges: readonly object[]; readonly writes: readonly object[] };
  readonly query: string;
  /** The result of `query` on the node, and the flags of `dust restore` that select that state. */
  readonly states: readonly { readonly flags: readonly string[]; readonly rows: string }[];
}

const QUERY = "SELECT what, quote(value) FROM t ORDER BY rowid";
const ENDLESS =
  "(WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c) SELECT max(n) FROM c)";

async function record(folder: TemporaryFolder): Promise<HistoryFixture> {
  const history = folder.file("history");
  await using node = await startNode({ flags: ["--history", history] });
  const insert = (what: string, value: string): string =>
    `INSERT INTO t VALUES ('${what}', ${value})`;
  const states: HistoryFixture["states"][number][] = [];
  const keepState = async (flagsAt: (index: number) => string[]): Promise<void> => {
    const status = async () => await (await fetch(`${node.url}/status`)).json();
    const index = (await status()).store.db_applied_index;
    await eventually(async () => (await status()).history.stored_index >= index, "the history");
    states.push({ flags: flagsAt(index), rows: await values({ node }, QUERY) });
  };
  await mustExecute({ node }, ["CREATE TABLE t(what, value)", insert("random", "random()")]);
  const backup = await (await fetch(`${node.url}/db/backup`)).bytes();
  await mustExecute({ node }, [[insert("now", "datetime('now', 'subsec') || ?"), " UTC"]]);
  await keepState(() => ["--at", new Date().toISOString()]);
  const endless = [insert("before the abort", "1"), insert("aborted", ENDLESS)];
  match(await execute({ node }, endless, "?db_timeout=100ms"), /execute timeout/);
  await mustExecute({ node }, [insert("after the abort", "randomblob(8)")]);
  await keepState((index) => ["--before", String(index + 1)]);
  const loaded = await fetch(`${node.url}/db/load`, { method: "POST", body: backup });
  ok(loaded.ok, await loaded.text());
  await mustExecute({ node }, [insert("after the load", "random()")]);
  await keepState(() => []);
  await node.stop("SIGTERM");
  const listing = JSON.parse((await dust("history", history, "--json")).stdout);
  return { listing, query: QUERY, states };
}

if (import.meta.main) {
  using folder = new TemporaryFolder();
  const fixture = await record(folder);
  const files = [...Deno.readDirSync(folder.file("history"))].map(({ name }) => (
    { name, data: Deno.readFileSync(folder.file(`history/${name}`)), attrs: { mtime: 0 } }
  ));
  const stem = releaseFolder(`history_format_${HISTORY_FORMAT}`);
  // A recorded format is never recorded again.
  Deno.writeFileSync(`${stem}.tar.gz`, gzipSync(createTar(files)), { createNew: true });
  Deno.writeTextFileSync(`${stem}.json`, `${JSON.stringify(fixture, null, 2)}\n`);
}
