/**
 * Records a history of a release, with the rows that the node had before some of its writes.
 * history_test.ts restores them.
 */
import { match, ok, strictEqual } from "node:assert/strict";
import { existsSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { createTar } from "nanotar";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { Tenants } from "../features/databases/tenants.ts";
import { eventually, execute, mustExecute, values } from "../support/cluster.ts";
import { startNode, type TestNode } from "../support/process.ts";
import { listFlags, run } from "./interface_commands.ts";
import { NAMED_QUERY, type NamedContents, NamedWorkload, readNamed } from "./named_workload.ts";

export const HISTORY_KINDS = ["plain", "encrypted"] as const;

export interface HistoryFixture {
  /** The output of `dust history --json`. */
  readonly listing: { readonly ranges: readonly object[]; readonly writes: readonly object[] };
  readonly listingFlags?: readonly string[];
  /** The key of an encrypted history. It protects nothing else. */
  readonly identity?: string;
  readonly query: string;
  /** The result of `query` on the node, and the flags of `dust restore` that select that state. */
  readonly states: readonly { readonly flags: readonly string[]; readonly rows: string }[];
}

/** With the last state of every database. */
export interface NamedHistoryFixture extends HistoryFixture {
  readonly databases: NamedContents;
  readonly defaultRows: string;
}

const QUERY = "SELECT what, quote(value) FROM t ORDER BY rowid";
const ENDLESS =
  "(WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c) SELECT max(n) FROM c)";

export async function makeHistory(
  project: string,
  kind: typeof HISTORY_KINDS[number],
): Promise<{ readonly archive: Uint8Array; readonly fixture: HistoryFixture }> {
  using folder = new TemporaryFolder();
  const [dir, settings] = [folder.file("history"), folder.file("settings.json")];
  const [identity, identity_file] = [await generateX25519Identity(), folder.file("key")];
  const keys = { recipients: [await identityToRecipient(identity)], identity_file };
  Deno.writeTextFileSync(identity_file, identity);
  Deno.writeTextFileSync(
    settings,
    JSON.stringify({ version: 1, type: "file", sub: { dir }, ...keys }),
  );
  const fixture = kind === "plain"
    ? await record(project, dir)
    : { ...await record(project, settings), identity };
  return { archive: packFolder(dir), fixture };
}

/**
 * A history of named databases, and tar files with the same last state: that of `--auto-backup`,
 * and that of `dust backup --all` if the release has it.
 */
export async function makeNamedHistory(project: string) {
  using folder = new TemporaryFolder();
  const [history, program] = [folder.file("history"), `${project}/main.ts`];
  await using node = await startNode({ flags: ["--history", history], program });
  await mustExecute({ node }, ["CREATE TABLE t(a)", "INSERT INTO t VALUES(random())"]);
  const workload = new NamedWorkload(node, { history, program });
  await workload.writeBeforeSnapshot();
  await workload.writeTail();
  const [databases, defaultRows] = [await readNamed(node), await values({ node }, NAMED_QUERY)];
  const backupOfAll = await backUpAll(project, node, folder.file("all.tar.gz"));
  await new Tenants(node, {}).json("POST /history/flush");
  await node.stop("SIGTERM");

  const [settings, backup] = [folder.file("settings.json"), folder.file("backup")];
  const sub = { dir: folder.path, name: "backup" };
  Deno.writeTextFileSync(
    settings,
    JSON.stringify({ version: 1, type: "file", interval: "1s", sub }),
  );
  const { dataDirectory } = node;
  await using _ = await startNode({ flags: ["--auto-backup", settings], dataDirectory, program });
  await eventually(() => Promise.resolve(existsSync(backup)), "a backup");

  const listingFlags = ["--db", "acme"];
  const listed = await run(project, ["history", history, "--json", ...listingFlags]);
  const fixture: NamedHistoryFixture = {
    ...{ listing: JSON.parse(listed.stdout), listingFlags },
    ...{ query: NAMED_QUERY, states: workload.states, databases, defaultRows },
  };
  return { archive: packFolder(history), fixture, backup: Deno.readFileSync(backup), backupOfAll };
}

async function backUpAll(project: string, node: TestNode, path: string) {
  if (!(await listFlags(project, "backup")).includes("--all")) return undefined;
  const { code, stderr } = await run(project, ["backup", "-H", node.url, "--all", path], {
    denoFlags: [`--allow-net=${node.httpAddress}`],
  });
  strictEqual(code, 0, stderr);
  return Deno.readFileSync(path);
}

function packFolder(path: string): Uint8Array {
  const files = [...Deno.readDirSync(path)].map(({ name }) => (
    { name, data: Deno.readFileSync(`${path}/${name}`), attrs: { mtime: 0 } }
  ));
  return gzipSync(createTar(files));
}

async function record(project: string, history: string): Promise<HistoryFixture> {
  await using node = await startNode({
    flags: ["--history", history],
    program: `${project}/main.ts`,
  });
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
  const listing = JSON.parse((await run(project, ["history", history, "--json"])).stdout);
  return { listing, query: QUERY, states };
}
