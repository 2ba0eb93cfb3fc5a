/**
 * The named databases of a fixture (D9): every change of the catalog, both before the snapshot and
 * in the log's tail, an undo, a vector index and a healed database.
 */
import {
  deepStrictEqual,
  doesNotMatch,
  match,
  ok,
  partialDeepStrictEqual,
  strictEqual,
} from "node:assert/strict";
import { readdirSync } from "node:fs";
import { NAMES_CHECK_MS } from "../../src/state_machine/writer/databases/open_file.ts";
import { DAMAGES, fileOf } from "../features/databases/damaged_files.ts";
import { Tenants } from "../features/databases/tenants.ts";
import { eventually, get } from "../support/cluster.ts";
import { HranaStream } from "../support/hrana_stream.ts";
import { dustCommand, sleep, type TestNode } from "../support/process.ts";
import { hasLevel } from "./releases.ts";
import { CODED_QUERY, CODED_SCHEMA, INSERT_CODED } from "./vector_workload.ts";

export const NAMED_QUERY = "SELECT rowid, quote(a) FROM t ORDER BY rowid";

/** The settings and rows of each named database, and the result of its vector search, if any. */
export type NamedContents = Record<
  string,
  { readonly config: Record<string, unknown>; readonly rows: unknown; readonly nearest?: unknown }
>;

/** Reads the node's own replica, which the caller has let catch up. */
export async function readNamed(node: TestNode): Promise<NamedContents> {
  const api = new Tenants(node, {});
  const contents: NamedContents = {};
  for (const { name } of (await api.json("GET /v1/namespaces")).namespaces) {
    const { results: [result, search] } = await api.json(`POST /d/${name}/db/query?level=none`, [
      NAMED_QUERY,
      CODED_QUERY,
    ]);
    ok(result.values !== undefined, JSON.stringify(result));
    const config = await api.json(`GET /v1/namespaces/${name}/config`);
    contents[name] = {
      config,
      rows: result.values,
      ...search.values && { nearest: search.values },
    };
  }
  return contents;
}

export async function checkNamed(node: TestNode, expected: NamedContents): Promise<void> {
  const found = await readNamed(node);
  const rowsOf = (all: NamedContents) =>
    Object.entries(all).map(([name, { rows }]) => [name, rows]);
  deepStrictEqual(rowsOf(found), rowsOf(expected));
  // Later builds may add settings.
  partialDeepStrictEqual(found, expected);
}

export class NamedWorkload {
  /** Rows of the past, with the flags of `dust restore` that select them. */
  readonly states: { flags: string[]; rows: string }[] = [];
  readonly #api: Tenants;
  readonly #history: string;
  readonly #program: string | undefined;
  /** The id of the database `healed`; undefined if the release cannot heal. */
  #healedId: number | undefined;

  /** `program` is the main.ts of the node's build; this build's by default. */
  constructor(node: TestNode, options: { history: string; program?: string }) {
    this.#api = new Tenants(node, {});
    this.#history = options.history;
    this.#program = options.program;
  }

  async writeBeforeSnapshot(): Promise<void> {
    await this.#api.create("acme", { max_db_size: "10MB" });
    for (const name of ["idle", "gone", "reused", "loaded"]) await this.#api.create(name);
    await this.#insert("acme");
    const { node } = this.#api;
    if (await hasLevel(node, 6)) {
      await this.#api.write("acme", [...CODED_SCHEMA, INSERT_CODED].join(";"));
    }
    await this.#fork("acme", "early-fork");
    await this.#drop("gone");
    if (!await hasLevel(node, 6)) return;
    await this.#api.create("healed");
    await this.#api.rows("healed");
    const files = readdirSync(`${node.dataDirectory}/state/databases`);
    this.#healedId = Math.max(...files.map((name) => parseInt(name) || 0));
  }

  async writeTail(): Promise<void> {
    const api = this.#api;
    const stream = new HranaStream({ url: `${api.node.url}/d/acme` });
    await stream.run("BEGIN IMMEDIATE", "INSERT INTO t VALUES(randomblob(8))");
    await stream.run("COMMIT");
    await this.#fork("acme", "late-fork");
    await this.#undo("acme");
    await this.#drop("reused");
    await api.create("reused", { max_write_time: "2s" });
    await this.#load("loaded", await this.#backup("acme"));
    if (this.#healedId !== undefined) await this.#heal("healed", this.#healedId);
    if (await hasLevel(api.node, 6)) {
      await api.as({ "idempotency-key": "create-key" }).create("kept", { delete_protection: true });
    }
    const settings = { block_writes: true, block_reason: "unpaid", revoke_tokens: true };
    await api.manage("early-fork/config", settings);
  }

  #insert(name: string): Promise<number> {
    return this.#api.write(name, "INSERT INTO t VALUES(random()), (datetime('now', 'subsec'))");
  }

  async #backup(name: string): Promise<BodyInit> {
    return await (await this.#api.fetch(`GET /d/${name}/db/backup`)).bytes();
  }

  async #load(name: string, body: BodyInit): Promise<void> {
    const api = this.#api;
    const response = await fetch(`${api.node.url}/d/${name}/db/load`, { method: "POST", body });
    doesNotMatch(await response.text(), /error/);
    strictEqual(response.status, 200);
    await api.json("POST /history/flush");
    await this.#insert(name);
  }

  /** The node loses its file. A member gets a copy from another, and a lone node a restore (V3). */
  async #heal(name: string, id: number): Promise<void> {
    const api = this.#api;
    await this.#insert(name);
    const backup = await this.#backup(name);
    DAMAGES.missing(fileOf(api.node, id));
    await sleep(2 * NAMES_CHECK_MS);
    if (Object.keys(await api.json("GET /nodes")).length === 1) {
      match(await api.send(`POST /d/${name}/db/execute`, ["DELETE FROM t"]), /is damaged/);
      return await this.#load(name, backup);
    }
    await this.#insert(name);
    await eventually(
      async () => /^dust_databases_healed_total 1$/m.test(await get(api, "/metrics")),
      "healing",
    );
    await this.#insert(name);
  }

  async #fork(source: string, name: string): Promise<void> {
    await this.#api.manage(`${source}/fork/${name}`);
    await this.#api.json("POST /history/flush");
    await this.#insert(name);
  }

  async #drop(name: string): Promise<void> {
    await this.#keepState(name, await this.#insert(name));
    await this.#api.json(`DELETE /v1/namespaces/${name}`);
  }

  async #undo(name: string): Promise<void> {
    const mistake = await this.#api.write(name, "UPDATE t SET a = 'mistake'");
    await this.#keepState(name, await this.#insert(name));
    const [command, ...start] = dustCommand(this.#program);
    const target = ["-H", this.#api.node.url, "--db", name];
    const args = [...start, "undo", `${mistake}`, "--from", this.#history, ...target, "--yes"];
    const { success, stderr } = await new Deno.Command(command, { args }).output();
    ok(success, new TextDecoder().decode(stderr));
    doesNotMatch(await this.#api.rows(name), /mistake/);
  }

  async #keepState(name: string, index: number): Promise<void> {
    const { results } = await this.#api.json(`POST /d/${name}/db/query`, [NAMED_QUERY]);
    const flags = ["--db", name, "--before", `${index + 1}`];
    this.states.push({ flags, rows: JSON.stringify(results[0].values) });
  }
}
