/** A Node.js project in a temporary folder, and the cluster that its programs use. */
import { testUnless } from "../../src/base/testing/skip.ts";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { STEADY_LEADER, TestCluster, values } from "../support/cluster.ts";
import { RoundRobinProxy } from "../support/round_robin_proxy.ts";
import { findMissingToolchain, runScript } from "../support/toolchains.ts";

export class NodeProject implements Disposable {
  readonly #folder = new TemporaryFolder();

  /** Install scripts do not run, so nothing is downloaded except from the registry. */
  async install(packages: readonly string[]): Promise<void> {
    this.write("package.json", '{ "type": "module" }');
    await this.run(`npm install --ignore-scripts --prefer-offline ${packages.join(" ")}`);
  }

  write(name: string, text: string): void {
    Deno.writeTextFileSync(this.#folder.file(name), text);
  }

  /** Runs a shell script, which can call the packages' commands. @returns its stdout. */
  run(script: string): Promise<string> {
    return runScript(`PATH="$PWD/node_modules/.bin:$PATH"; ${script}`, this.#folder.path);
  }

  /** Runs a module, in which `assert` is imported. @throws with its output if it fails. */
  runModule(source: string): Promise<string> {
    this.write("program.js", `import assert from "node:assert/strict";\n${source}`);
    return this.run("node program.js");
  }

  [Symbol.dispose](): void {
    this.#folder[Symbol.dispose]();
  }
}

export interface Database {
  readonly url: string;
  /** Reads through the rqlite API, independently of the ORM. @returns the rows, as JSON. */
  rows(sql: string): Promise<string>;
}

/** Runs `work` against a new cluster of three nodes behind a round-robin proxy. */
export async function withDatabase(work: (database: Database) => Promise<void>): Promise<void> {
  await using cluster = await TestCluster.start(3, { flags: STEADY_LEADER });
  await using proxy = new RoundRobinProxy(cluster.members.map(({ node }) => node.url));
  await work({ url: proxy.url, rows: async (sql) => await values(await cluster.leader(), sql) });
}

/** The name of a test that needs Node.js, and whether to skip it. */
export function needingNode(name: string): ReturnType<typeof testUnless> {
  return testUnless(findMissingToolchain("js"), name);
}
