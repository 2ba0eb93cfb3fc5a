/** The statements through each form of Hrana, beside `pg`. `@libsql/client` itself speaks only JSON. */
import { strictEqual } from "node:assert/strict";
import { createClient as httpClient } from "@libsql/client/http";
import { createClient as socketClient } from "@libsql/client/ws";
import { openHttp, type Stream } from "@libsql/hrana-client";
import pg from "pg";
import type { Postgres } from "../postgres.ts";
import { type Job, repeating } from "./comparison.ts";
import { PLACES, setUpStatements, type Statement, WORKS } from "./statements.ts";

/** @returns the number of rows that the statement has returned or changed. */
type Client = (statement: Statement, isTransaction: boolean) => Promise<number>;

function libsql(client: ReturnType<typeof httpClient>): Client {
  return async ({ sql, args }, isTransaction) => {
    const transaction = isTransaction ? await client.transaction("write") : undefined;
    const { rows, rowsAffected } = await (transaction ?? client).execute({ sql, args: [...args] });
    await transaction?.commit();
    return rows.length + rowsAffected;
  };
}

function protobuf(open: () => Stream, { usesCursor }: { readonly usesCursor: boolean }): Client {
  return async ({ sql, args }, isTransaction) => {
    const stream = open();
    const batch = stream.batch(usesCursor);
    const begun = isTransaction && batch.step().run("BEGIN IMMEDIATE");
    const read = batch.step().query([sql, [...args]]);
    const sent = batch.execute();
    // Requests of one turn travel together.
    if (!isTransaction) stream.closeGracefully();
    const [result] = await Promise.all([read, begun, sent]);
    const committed = isTransaction && stream.run("COMMIT");
    stream.closeGracefully();
    await committed;
    return (result?.rows.length ?? NaN) + (result?.affectedRowCount ?? NaN);
  };
}

function postgresClient(client: pg.Client): Client {
  const texts = new Map<string, string>();
  const numbered = (sql: string, count = 0): string => sql.replaceAll("?", () => `$${++count}`);
  return async ({ sql, args }, isTransaction) => {
    if (isTransaction) await client.query("BEGIN");
    const { rowCount } = await client.query(texts.getOrInsertComputed(sql, numbered), [...args]);
    if (isTransaction) await client.query("COMMIT");
    return rowCount;
  };
}

/** Creates the tables, which python.ts uses too. */
export async function javascriptJobs(
  url: string,
  server: Postgres,
  stack: AsyncDisposableStack,
): Promise<readonly Job[]> {
  const open = <Each extends { close(): void }>(each: Each): Each =>
    stack.adopt(each, () => each.close());
  const hrana = open(openHttp(url, undefined, undefined, undefined, 3));
  strictEqual(await hrana.getVersion(), 3);
  const clients = {
    JSON: libsql(open(httpClient({ url }))),
    WebSocket: libsql(open(socketClient({ url: url.replace("http", "ws") }))),
    Protobuf: protobuf(() => hrana.openStream(), { usesCursor: false }),
    cursor: protobuf(() => hrana.openStream(), { usesCursor: true }),
  };
  const connection = stack.adopt(new pg.Client(server.url), (each) => each.end());
  await connection.connect();
  const peer = postgresClient(connection);
  for (const statement of setUpStatements("BLOB")) await clients.JSON(statement, false);
  for (const statement of setUpStatements("BYTEA")) await peer(statement, false);
  return WORKS.flatMap((work) =>
    PLACES.map(({ suffix, isTransaction }) => {
      const turn = (client: Client) =>
        repeating(async () => strictEqual(await client(work, isTransaction), work.rowCount));
      const dust = Object.entries(clients).map(([name, client]) => [name, turn(client)]);
      const title = work.title + suffix;
      return { title, dust: Object.fromEntries(dust), peerName: "pg", peer: turn(peer) };
    })
  );
}
