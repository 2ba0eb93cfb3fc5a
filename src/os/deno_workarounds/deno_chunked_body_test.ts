import { ok, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { TcpSocket } from "../deno_sockets.ts";
import { readInBursts } from "./deno_chunked_body.ts";
import { serveConnection } from "./deno_serve_connection.ts";

const CHUNKS = Array.from({ length: 1_000 }, (_, at) => `${at}`.padEnd(0x2000));

/** @returns the most that Deno has taken from the socket beyond what a slow handler has got. */
async function readAheadBytes(prepare: typeof readInBursts): Promise<number> {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const client = connect(listener.addr.port, "127.0.0.1").resume();
  client.write(
    "POST / HTTP/1.1\r\nhost: a\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n" +
      `${CHUNKS.map((chunk) => `2000\r\n${chunk}\r\n`).join("")}0\r\n\r\n`,
  );
  const connection = await listener.accept();
  const tcp = TcpSocket.of(connection);
  let [text, aheadBytes] = ["", 0];
  await serveConnection(connection, async (request) => {
    prepare(request, tcp);
    for await (const chunk of request.body ?? []) {
      text += Buffer.from(chunk).toString();
      aheadBytes = Math.max(aheadBytes, Number(tcp.traffic?.readBytes) - text.length);
      if (aheadBytes < 4e6) await sleep(1);
    }
    return new Response();
  }, () => Response.error()).finished;
  client.destroy();
  strictEqual(text.length, CHUNKS.join("").length);
  ok(text === CHUNKS.join(""));
  return aheadBytes;
}

Deno.test("Deno buffers a chunked body without limit, unless it is read in bursts", async () => {
  ok(await readAheadBytes(() => {}) > 4e6, "Deno no longer needs the workaround");
  const aheadBytes = await readAheadBytes(readInBursts);
  ok(aheadBytes < 1e6, `${aheadBytes}`);
});

Deno.test("a burst of tiny chunks ends long before its limit in bytes", async () => {
  const body = new ReadableStream({ pull: (controller) => controller.enqueue(new Uint8Array(1)) });
  const request = new Request("http://localhost/", { method: "POST", body });
  readInBursts(request, { roundTripMs: 0, setReceiveBuffer() {} } as unknown as TcpSocket);
  const reader = request.body?.getReader();
  const sizeBytes = (await reader?.read())?.value?.length ?? 0;
  await reader?.cancel();
  ok(sizeBytes > 0 && sizeBytes < 2e6, `${sizeBytes}`);
});
