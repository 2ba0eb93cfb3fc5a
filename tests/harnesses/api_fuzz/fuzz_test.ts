/** A short run of `deno task fuzz` with a fixed seed, and JSON with each member wrong in turn. */
import { ok, strictEqual } from "node:assert/strict";
import { testSeed } from "../../../src/base/testing/seed.ts";
import { SeededRandom } from "../raft_chaos/random.ts";
import { FuzzCluster } from "./fuzz_cluster.ts";
import { JSON_ENCODING } from "./hrana_encodings.ts";
import { withEachMemberWrong } from "./mutations.ts";
import { checkRoundTrip, PROTOCOLS, type Size } from "./round_trips.ts";

/** A large case takes a second or more, so each of these stands for its relatives. */
const LARGE: readonly (readonly [Size, string])[] = [
  ["many", "/db/request?pretty&associative"],
  ["longest", "cursor at /v3-protobuf"],
  ["longest", "batch on a WebSocket with hrana3"],
  ["longest", "/db/execute?pretty and /db/query?pretty"],
];

const STEP = {
  condition: { type: "and", conds: [{ type: "not", cond: { type: "ok", step: 0 } }] },
  stmt: { sql: "SELECT :p0", args: ["a"], isNamed: true },
};

/** A follower runs a query itself, and forwards the rest of a pipeline from BEGIN on. */
const DOCUMENTS: readonly (readonly [path: string, text: string | Uint8Array])[] = [
  ["/db/request", JSON.stringify([["SELECT :a, ?", { a: [1] }, "b"]])],
  ["/v1/execute", JSON_ENCODING.encode("pipeline", { stmt: { sql: "SELECT ?", args: [1.5] } })],
  ["/v3/cursor", JSON_ENCODING.encode("cursor", { baton: null, batch: { steps: [STEP] } })],
  [
    "/v3/pipeline",
    JSON.stringify({
      requests: [
        { type: "sequence", sql: "BEGIN" },
        { type: "execute", stmt: { sql: "SELECT 1", args: [] } },
        { type: "close" },
      ],
    }),
  ],
];

Deno.test("the API at a leader and a follower", async (test) => {
  await using cluster = await FuzzCluster.start();
  const { urls } = cluster;
  const random = new SeededRandom(testSeed());

  for (const protocol of PROTOCOLS) {
    await test.step(`values come back equal through ${protocol.name}`, async () => {
      for (const url of urls) {
        const own = { protocol, url };
        const other = { protocol: random.pick(PROTOCOLS), url: random.pick(urls) };
        await checkRoundTrip(
          { size: "small", writer: own, reader: other, isInteractive: false },
          random,
        );
        await checkRoundTrip({
          size: "small",
          writer: own,
          reader: own,
          isInteractive: protocol.hasTransactions,
        }, random);
      }
    });
  }

  for (const [at, [size, name]] of LARGE.entries()) {
    await test.step(`${size} values come back equal through ${name}`, async () => {
      const protocol = PROTOCOLS.find((each) => each.name === name);
      ok(protocol !== undefined);
      const own = { protocol, url: urls[at % 2] ?? "" };
      const isInteractive = protocol.hasTransactions && at % 2 === 1;
      const check = () => checkRoundTrip({ size, writer: own, reader: own, isInteractive }, random);
      // On a busy machine, such values can occupy a node for longer than a relay lease (F5).
      const again = (error: unknown) => {
        if (!/SQLITE_BUSY.*served its client was lost/.test(String(error))) throw error;
        return check();
      };
      await check().catch(again).catch(again);
    });
  }

  for (const [path, text] of DOCUMENTS) {
    await test.step(`no wrong member of its JSON makes ${path} fail with a 5xx`, async () => {
      for (const body of withEachMemberWrong(String(text))) {
        const response = await fetch(`${urls[1]}${path}`, { method: "POST", body });
        const answer = await response.text();
        ok(response.status < 500, `${body.slice(0, 500)}: ${answer}`);
      }
    });
  }

  strictEqual(await cluster.findBug(), undefined);
});
