/** The vector stores of Mastra, LangChain and Drizzle, as published on npm, with fixed vectors. */
import { strictEqual } from "node:assert/strict";
import { needingNode, NodeProject, withDatabase } from "./node_project.ts";

const PACKAGES = [
  "--legacy-peer-deps",
  "@libsql/client@0.18.0 drizzle-orm@0.45.4",
  "@mastra/libsql@1.31.1 @mastra/core@1.90.0 zod@4.7.4",
  "@langchain/community@1.1.29 @langchain/core@1.5.7",
];

const MASTRA = `
  import { LibSQLVector } from "@mastra/libsql";
  const store = new LibSQLVector({ id: "test", url });
  const indexName = "mastra";
  await store.createIndex({ indexName, dimension: 3 });
  await store.upsert({
    indexName,
    ids: ["x", "y", "xy"],
    vectors: [[1, 0, 0], [0, 1, 0], [1, 1, 0]],
    metadata: [{ kind: "a" }, { kind: "b" }, { kind: "b" }],
  });
  const ids = async (options) =>
    (await store.query({ indexName, queryVector: [1, 0.1, 0], topK: 2, ...options })).map(({ id }) => id);
  assert.deepEqual(await ids({}), ["x", "xy"]);
  assert.deepEqual(await ids({ filter: { kind: "b" } }), ["xy", "y"]);
  await store.deleteVector({ indexName, id: "x" });
  assert.deepEqual(await ids({}), ["xy", "y"]);
  assert.equal((await store.describeIndex({ indexName })).dimension, 3);`;

const LANGCHAIN = `
  import { LibSQLVectorStore } from "@langchain/community/vectorstores/libsql";
  import { createClient } from "@libsql/client";
  const db = createClient({ url });
  await db.batch([
    "CREATE TABLE langchain(id INTEGER PRIMARY KEY AUTOINCREMENT, content TEXT, metadata TEXT, e F32_BLOB(2))",
    "CREATE INDEX idx_langchain_e ON langchain(libsql_vector_idx(e))",
  ]);
  const vectors = { east: [1, 0], north: [0, 1], northeast: [1, 1] };
  const embeddings = {
    embedQuery: async (text) => vectors[text],
    embedDocuments: async (texts) => texts.map((text) => vectors[text]),
  };
  const store = new LibSQLVectorStore(embeddings, { db, table: "langchain", column: "e" });
  const ids = await store.addDocuments(
    Object.keys(vectors).map((pageContent) => ({ pageContent, metadata: {} })),
  );
  const near = async () => (await store.similaritySearch("north", 2)).map((each) => each.pageContent);
  assert.deepEqual(await near(), ["north", "northeast"]);
  await store.delete({ ids: [ids[1]] });
  assert.deepEqual(await near(), ["northeast", "east"]);`;

const DRIZZLE = `
  import { sql } from "drizzle-orm";
  import { drizzle } from "drizzle-orm/libsql";
  import { customType, integer, sqliteTable } from "drizzle-orm/sqlite-core";
  const float32Array = customType({
    dataType: () => "F32_BLOB(3)",
    fromDriver: (value) => Array.from(new Float32Array(new Uint8Array(value).buffer)),
    toDriver: (value) => sql\`vector32(\${JSON.stringify(value)})\`,
  });
  const table = sqliteTable("drizzle", { id: integer().primaryKey(), vector: float32Array() });
  const db = drizzle(url);
  await db.run(sql\`CREATE TABLE drizzle(id INTEGER PRIMARY KEY, vector F32_BLOB(3))\`);
  await db.run(sql\`CREATE INDEX vector_index ON drizzle(libsql_vector_idx(vector))\`);
  await db.insert(table).values([{ vector: [1, 2, 3] }, { vector: [3, 2, 0.5] }]);
  const found = await db.select({ id: sql\`top.id\`, vector: table.vector })
    .from(sql\`vector_top_k('vector_index', vector32('[3,2,1]'), 1) AS top\`)
    .leftJoin(table, sql\`\${table}.id = top.id\`);
  assert.deepEqual(found, [{ id: 2, vector: [3, 2, 0.5] }]);`;

Deno.test({
  ...needingNode("Vector stores write and search through three nodes"),
  fn: async (test) => {
    using project = new NodeProject();
    await project.install(PACKAGES);
    await withDatabase(async ({ url, rows }) => {
      for (const [name, source] of Object.entries({ MASTRA, LANGCHAIN, DRIZZLE })) {
        await test.step(name.toLowerCase(), async () => {
          await project.runModule(`const url = "${url}";${source}`);
          strictEqual(await rows(`SELECT count(*) FROM ${name}`), "[[2]]");
        });
      }
    });
  },
});
