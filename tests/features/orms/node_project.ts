/** A Node.js project in a temporary folder, and the cluster that its programs use. */
import { match, rejects, strictEqual } from "node:assert";
import { shellWord } from "../../../src/base/messages/shell_word.ts";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import {
  eventually,
  get,
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { dustCommand } from "../../support/process.ts";
import { RoundRobinProxy } from "../../support/round_robin_proxy.ts";
import { findMissingToolchain, runScript } from "../../support/toolchains.ts";

export class NodeProject implements Disposable {
  readonly #folder = new TemporaryFolder();

  /** Install scripts do not run, so nothing is downloaded except from the registry. */
  async install(packages: readonly string[]): Promise<void> {
    this.write("package.json", '{ "type": "module" }');
    await this.run(`npm install --ignore-scripts --prefer-offline ${packages.join(" ")}`);
  }

  file(name: string): string {
    return this.#folder.file(name);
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

/**
 * Applies two generated migrations with `dust migrate`, of which the second rebuilds a parent table.
 * `fill` adds rows between the two.
 */
export async function migrateGenerated(
  project: NodeProject,
  { folder, second, fill, count }: Record<"folder" | "second" | "fill" | "count", string>,
): Promise<void> {
  await using cluster = await TestCluster.start(3, { flags: STEADY_LEADER });
  const [leader, follower] = cluster.members as [Member, Member];
  const migrate = `DUST_HOST=${follower.node.url} ${
    dustCommand().map(shellWord).join(" ")
  } migrate ${folder}`;
  const path = (await project.run(`ls ${folder}/${second}`)).trim();
  await project.run(`cp ${path} saved.sql; printf '\\nDROP TABLE missing;' >> ${path}`);
  await rejects(
    project.run(migrate),
    /applied .* at log index[^]*\.sql:\d+: no such table: missing/,
  );
  await mustExecute(follower, [fill]);
  const slow = "SELECT count(*) FROM generate_series(1, 3e7);";
  await project.run(
    `(printf '\\357\\273\\277'; cat saved.sql; echo "${slow}") | sed 's/$/\\r/' > ${path}`,
  );
  const migrated = project.run(migrate);
  await eventually(
    async () => /^dust_write_lock_held 1/m.test(await get(leader, "/metrics")),
    "the lock",
  );
  await leader.node.stop("SIGKILL");
  match(await migrated, /applied/);
  strictEqual(await values(follower, count), "[[1]]");
  strictEqual(await project.run(migrate), "nothing to apply\n");
}
