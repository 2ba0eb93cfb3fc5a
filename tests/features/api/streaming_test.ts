/**
 * Large results are streamed. Memory use stays flat even if the client stops reading, in which case
 * the response and the resources it pins are soon released. These tests use small sizes; for the
 * full sizes, run `deno run -A tests/features/limits/main.ts`.
 */
import { match, ok, strictEqual } from "node:assert/strict";
import { SHORT_READ_CHARACTERS_MAX } from "../../../src/state_machine/shared/limits.ts";
import { LEFTOVER_BYTES_MAX, rowsSql, stopReading, streamRows } from "../limits/big_result.ts";
import { execute, query } from "../limits/client.ts";
import { isEstablished, MIB, waitUntil } from "../limits/process_figures.ts";
import { RawClient } from "../limits/raw_client.ts";
import { sleep, startNode } from "../../support/process.ts";

/**
 * Bound on the live database's `-wal` while a reader blocks checkpoints. The read gate closes at 64
 * MiB and then waits for a while.
 */
const WAL_BYTES_MAX = 256 * MIB;

Deno.test("a result of a million rows streams with less than 64 MiB of additional memory", async () => {
  await using node = await startNode();
  await streamRows(node, 1000);
  const { sizeBytes, grownBytes } = await streamRows(node, 1_000_000);
  ok(sizeBytes > 25 * MIB, `only ${sizeBytes} bytes`);
  ok(grownBytes < 64 * MIB, `grown by ${grownBytes} bytes`);
});

for (const flags of [[], ["--on-disk"]]) {
  const mode = flags.length === 0 ? "in memory" : "on disk";
  Deno.test(`a client that stops reading is disconnected before the WAL grows large, ${mode}`, async () => {
    await using node = await startNode({ flags });
    const figures = await stopReading(node, { writeBytes: 200 * MIB, stallMs: 0 });
    ok(figures.walBytesMax < WAL_BYTES_MAX, `the WAL grew to ${figures.walBytesMax} bytes`);
    ok(figures.walBytesLeft < 64 * MIB, `the WAL stayed at ${figures.walBytesLeft} bytes`);
    ok(figures.grownBytes < 128 * MIB, `memory grew by ${figures.grownBytes} bytes`);
    const { sizeBytes, tail } = figures.leftover;
    ok(sizeBytes < LEFTOVER_BYTES_MAX, `the answer went on for ${sizeBytes} bytes`);
    ok(!tail.endsWith("\r\n0\r\n\r\n"), `a truncated response looks complete: ${tail}`);
    ok((await query(node.url, ["SELECT length(x) FROM filler"])).includes("[[1048576]]"));
  });
}

Deno.test("a client that reads slowly learns that its query has held up the WAL", async () => {
  await using node = await startNode();
  await execute(node.url, ["CREATE TABLE filler(x)", "INSERT INTO filler VALUES(0)"]);
  const sql = "SELECT zeroblob(100000) FROM filler, generate_series(1, 1e9)";
  const { body } = await fetch(`${node.url}/db/query?q=${encodeURIComponent(sql)}`);
  const update = `UPDATE filler SET x = randomblob(${10 * MIB})`;
  const written = Array.fromAsync({ length: 8 }, () => execute(node.url, [update]));
  ok(body);
  let tail = "";
  for await (const text of body.pipeThrough(new TextDecoderStream())) {
    tail = (tail + text).slice(-200);
    // About 30 MB a second, which is much less than the node could send.
    await sleep(text.length / 30_000);
  }
  await written;
  match(tail, /\]\],"error":"query interrupted: it held up the write-ahead log"/);
});

Deno.test("a query that times out in mid-stream reports the error after its last row", async () => {
  await using node = await startNode();
  // Start a reader thread now, or its startup would use up the timeout before the first row. Short
  // reads do not start one.
  await query(node.url, ["SELECT 1".padEnd(SHORT_READ_CHARACTERS_MAX + 1)]);
  const sql = encodeURIComponent(rowsSql(1e12));
  const response = await fetch(`${node.url}/db/query?db_timeout=1s&q=${sql}`);
  const text = await response.text();
  strictEqual(
    text.slice(-100).replace(/^.*?\]\]/, "]]"),
    ']],"error":"query timeout","error_v2":{"message":"query timeout"}}]}',
  );
});

Deno.test("a client that disconnects in mid-stream frees its reader", async () => {
  await using node = await startNode({ flags: ["--readers", "1"] });
  await execute(node.url, ["CREATE TABLE t(x)"]);
  for (let count = 0; count < 10; count++) {
    using client = await RawClient.open(node.httpAddress);
    const sql = encodeURIComponent(rowsSql(1e12));
    await client.send(`GET /db/query?q=${sql} HTTP/1.1\r\nHost: ${node.httpAddress}\r\n\r\n`);
    await client.read(100_000);
    client.close();
    await waitUntil(() => !isEstablished(node.pid, client.ports), "the connection is closed");
  }
  ok((await query(node.url, ["SELECT count(*) FROM t"])).includes("[[0]]"));
});
