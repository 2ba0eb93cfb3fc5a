/** Three nodes as in docs/production.md, and one of their databases as an operator and an application see it. */
import { doesNotMatch, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { shellWord } from "../../../src/base/messages/shell_word.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually, STEADY_LEADER, TestCluster } from "../../support/cluster.ts";
import { dustCommand, freePort, isReady, sleep } from "../../support/process.ts";
import { prepareProduction, USER } from "../../support/production.ts";
import { startProxy } from "../../support/proxies.ts";
import { untilRestorable } from "../../support/stored_history.ts";

export class SiteDatabase {
  readonly folder: string;
  readonly url: string;
  readonly #host: string;
  readonly #name: string;

  constructor(folder: string, host: string, name: string) {
    this.folder = folder;
    this.url = name === "default" ? host : `${host}/d/${name}`;
    this.#host = host;
    this.#name = name;
  }

  /** Creates another database in the same cluster. */
  async create(name: string): Promise<SiteDatabase> {
    const response = await fetch(`${this.#host}/v1/namespaces/${name}/create`, { method: "POST" });
    strictEqual(response.status, 200, await response.text());
    return new SiteDatabase(this.folder, this.#host, name);
  }

  async post(path: string, body: unknown = ""): Promise<string> {
    return await (await fetch(this.url + path, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(body),
    }))
      .text();
  }

  /** @returns its index. */
  async write(sql: string): Promise<number> {
    const text = await this.post("/db/execute?raft_index", [sql]);
    doesNotMatch(text, /"error"/);
    return JSON.parse(text).raft_index;
  }

  async rows(sql: string): Promise<unknown[][]> {
    const text = await this.post("/db/query", [sql]);
    doesNotMatch(text, /"error"/);
    return JSON.parse(text).results[0].values ?? [];
  }

  /** Runs a command for this database. @returns all its output. */
  async dust(words: string, expectedCode = 0): Promise<string> {
    const line = `exec ${dustCommand().map(shellWord).join(" ")} ${
      words.replace(" ", ` --db ${this.#name} `)
    }`;
    const env = { DUST_HOST: this.#host, DUST_USER: USER, TMPDIR: this.folder };
    const { code, stdout, stderr } = await new Deno.Command("sh", {
      args: ["-c", line],
      cwd: this.folder,
      env,
      stdin: "null",
    }).output();
    const text = Buffer.concat([stdout, stderr]).toString();
    strictEqual(code, expectedCode, `${words}: ${text}`);
    return text;
  }

  undo(words: string | number, expectedCode = 0): Promise<string> {
    return this.dust(`undo ${words} --from history --yes`, expectedCode);
  }

  async history(words: string): Promise<{ index: number; time: string; rows?: unknown }[]> {
    await this.post("/history/flush");
    return JSON.parse(await this.dust(`history history --json ${words}`)).writes;
  }

  /** Sends about twenty writes a second during `work`. @returns its result, and their number. */
  async underTraffic<Result>(
    sqlOf: (count: number) => string,
    work: () => Promise<Result>,
  ): Promise<[Result, number]> {
    let [count, isDone] = [0, false];
    const send = async (): Promise<void> => {
      for (; !isDone; await sleep(40)) await this.write(sqlOf(++count));
    };
    const [result] = await Promise.all([work().finally(() => isDone = true), send()]);
    return [result, count];
  }
}

/** `use` gets the default database. */
export async function withSite(
  flags: readonly string[],
  use: (database: SiteDatabase) => Promise<void>,
): Promise<void> {
  using folder = new TemporaryFolder();
  using production = await prepareProduction(folder.path);
  await using cluster = await TestCluster.start(3, {
    flags: [...STEADY_LEADER, ...production.flags, ...flags],
  });
  const nodes = cluster.members.map(({ node }) => node.httpAddress);
  await using proxy = startProxy("haproxy", {
    folder: folder.path,
    nodes,
    ca: production.ca,
    port: freePort(),
  });
  await eventually(() => isReady(proxy.url), "the proxy");
  const database = new SiteDatabase(folder.path, proxy.url, "default");
  const index = await database.write("PRAGMA user_version=0");
  await untilRestorable(await cluster.leader(), { source: folder.file("history"), index });
  await use(database);
}
