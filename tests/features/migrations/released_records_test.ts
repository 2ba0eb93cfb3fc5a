/** Folders that release 0.4.0 has applied: no flag is needed, and no file runs again. */
import { match, strictEqual } from "node:assert";
import { shellWord } from "../../../src/base/messages/shell_word.ts";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { NodeProject } from "../orms/node_project.ts";
import { hasCommit, OtherBuild } from "../../support/builds.ts";
import { dustCommand, startNode, type TestNode } from "../../support/process.ts";
import { dropTables } from "../../support/shared_cluster.ts";
import { findMissingToolchain, runScript } from "../../support/toolchains.ts";
import { FAMILY, type Files, journal, logged, REBUILD, TestFolder } from "./test_folder.ts";

const RELEASE = "7558e998";
const NO_RELEASE = hasCommit(RELEASE) ? undefined : `the Git history lacks ${RELEASE}`;

/** `#` stands for a number. */
const FOLDERS: readonly { name: string; head?: string; others?: (count: number) => Files }[] = [
  { name: "#.sql" },
  { name: "#_a.sql", others: () => ({ "archive/V1__a.sql": "DROP TABLE log" }) },
  { name: "000#_a.sql", head: "\ufeff-- Migration number: 1\r\n" },
  { name: "#_a.up.sql" },
  { name: "#_a.sql", head: "-- +goose Up\n" },
  { name: "#_a.sql", head: "-- migrate:up\n" },
  { name: "V#__a.sql" },
  { name: "#_a/migration.sql" },
  { name: "#_a/migration.sql", others: () => ({ "migration_lock.toml": "" }) },
  { name: "#_a.sql", others: (count) => journal(...["1_a", "2_a", "3_a"].slice(0, count)) },
];

async function migrateWithRelease(folder: TestFolder, node: TestNode): Promise<string> {
  using release = await OtherBuild.ofRelease(RELEASE);
  const command = [...dustCommand(release.program), "migrate", "-H", node.url, folder.path];
  return await runScript(command.map(shellWord).join(" "), folder.path);
}

Deno.test(testUnless(NO_RELEASE, "This build reads the records of 0.4.0"), async () => {
  await using node = await startNode();
  for (const { name, head = "", others } of FOLDERS) {
    await dropTables(node);
    const file = (number: number, sql: string) => ({
      [name.replace("#", String(number))]: head + sql,
      ...others?.(number),
    });
    using folder = new TestFolder(node, { ...file(1, FAMILY), ...file(2, REBUILD) });
    await migrateWithRelease(folder, node);
    folder.write(file(3, logged("c")));
    match((await folder.succeeds()).stdout, /^applied V?0*3\S+ at log index \d+\n$/);
  }
});

Deno.test(testUnless(NO_RELEASE, "Versions that 0.4.0 ran out of order stay applied"), async () => {
  await using node = await startNode();
  using folder = new TestFolder(node, { "1.1.sql": logged("a"), "1.1.1.sql": FAMILY });
  match(await migrateWithRelease(folder, node), /1\.1\.1\.sql[^]* 1\.1\.sql/);
  folder.write({ "1.2.sql": logged("b"), "1.2.1.sql": logged("c") });
  match((await folder.succeeds()).stdout, /^applied 1.2.sql .*\napplied 1.2.1.sql .*\n$/);
});

Deno.test(
  testUnless(NO_RELEASE ?? findMissingToolchain("js"), "No file runs again after drizzle-kit up"),
  async () => {
    await using node = await startNode();
    await using ofDrizzle = await startNode();
    using folder = new TestFolder(node);
    using project = new NodeProject();
    await project.install(["drizzle-orm@0.45.4", "drizzle-kit@0.31.11", "@libsql/client@0.18.0"]);
    const config = {
      dialect: "turso",
      schema: "schema.js",
      out: "out",
      dbCredentials: { url: ofDrizzle.url },
    };
    project.write("drizzle.config.js", `export default ${JSON.stringify(config)}`);
    await project.run(`ln -s ${folder.path} out`);
    for (const columns of ["a: text()", "a: text(), b: text()"]) {
      project.write(
        "schema.js",
        `import { sqliteTable, text } from "drizzle-orm/sqlite-core";
      export const pet = sqliteTable("pet", { ${columns} });`,
      );
      await project.run("drizzle-kit generate");
    }
    await project.run("drizzle-kit migrate");
    await migrateWithRelease(folder, node);
    await project.install([
      "--legacy-peer-deps",
      "drizzle-orm@1.0.0-rc.4",
      "drizzle-kit@1.0.0-rc.4",
    ]);
    await project.run("drizzle-kit up");
    const { stdout, stderr } = await folder.succeeds();
    strictEqual(stdout, "nothing to apply\n");
    match(stderr, /was applied as 0000_[^]*was applied as 0001_/);
    strictEqual((await folder.succeeds()).stderr, "layout: drizzle-v1\n");
    match(
      (await folder.succeeds("-H", ofDrizzle.url, "--dry-run")).stdout,
      /^(?:would record \d{14}_\w+\n){2}$/,
    );
    match((await folder.succeeds("-H", ofDrizzle.url)).stdout, /^(?:recorded \d{14}_\w+\n){2}$/);
  },
);
