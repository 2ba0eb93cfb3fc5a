/**
 * `dust serve` for tests that address databases by id, and for clients inside the process. A body of /db/execute that is a JSON
 * object calls one of the functions below.
 */
import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { INITIAL_SETTINGS } from "../../../src/base/names/named_database.ts";
import { serve } from "../../../src/cli/serve.ts";
import { OWN_READ, ownRequest, ownResults } from "../../../src/command/hrana/own_statements.ts";
import { decodeBody } from "../../../src/command/request.ts";
import {
  beginPlainly,
  type PlainTransaction,
} from "../../../src/node/testing/plain_transaction.ts";
import { RequestRouter } from "../../../src/node/requests/request_router.ts";
import { DenoEntropy } from "../../../src/base/os/deno_entropy.ts";
import type { StateMachine } from "../../../src/state_machine/main/state_machine.ts";

export interface Call {
  readonly kind: keyof typeof CALLS;
  readonly name?: string;
  readonly database?: number;
  readonly source?: number;
  readonly sql?: string;
  readonly timeoutMs?: number;
}

const INSERT = "INSERT INTO t VALUES(1)";
const RATE_MS = 4_000;

const LOAD = { format: 0, timeoutMs: 0, expectedBytes: 0, signal: new AbortController().signal };

const transactions = new Map<string, PlainTransaction>();

const CALLS = {
  create: (node: RequestRouter, { name = "" }) =>
    node.require().writes.writeCommand({
      kind: "create_database",
      name,
      nonce: crypto.randomUUID(),
      foreignKeys: false,
    }),
  drop: (node: RequestRouter, { database: id = 0 }) =>
    node.require().writes.writeCommand({ kind: "drop_database", id }),
  fork: (node: RequestRouter, { database = 0, name = "" }) =>
    node.named.fork({ ...LOAD, database, name, settings: { ...INITIAL_SETTINGS, epoch: name } }),
  /** Loads a backup of `source`. */
  restore: async (node: RequestRouter, { database = 0, source = 0 }) => {
    const request = {
      database: source,
      format: "binary",
      vacuum: false,
      compress: false,
      tables: [],
    } as const;
    const { content } = await node.backup(request, { isStale: false, timeoutMs: 30_000 });
    return await node.load({ ...LOAD, database, kind: "file", content });
  },
  script: (node: RequestRouter, { database = 0, sql = "" }) =>
    node.load({ ...LOAD, database, kind: "sql", content: new Blob([sql]).stream() }),
  list: async (node: RequestRouter) => {
    await node.catchUp(30_000);
    const all = (node.require().stateMachine as StateMachine).named.list();
    return Object.fromEntries(all.map(({ name, id }) => [name, id]));
  },
  sql: async (node: RequestRouter, { database = 0, sql = "", timeoutMs = 0 }) => {
    const response = await node.request({ ...OWN_READ, ...ownRequest([sql]), database, timeoutMs });
    const [result] = ownResults(await new Response(response.results).text());
    return result?.error ?? result?.values;
  },
  /** Runs a statement in the transaction `name`. */
  step: async (node: RequestRouter, { database = 0, sql = "", name = "" }) => {
    const options = {
      database,
      isConcurrent: name.startsWith("concurrent"),
      entropy: new DenoEntropy(),
    };
    const transaction = transactions.get(name) ?? await beginPlainly(node.streams, options);
    transactions.set(name, transaction);
    const { statements: [result] } = await transaction.run(ownRequest([sql]).body);
    if (!transaction.isOpen) transactions.delete(name);
    return result?.error?.message ?? result?.rows.map((row) => JSON.parse(row)[0].value);
  },
  /** These two return their rate, over the databases from 1 to `database`. */
  writes: (node: RequestRouter, { database: count = 1 }) =>
    rateOf(64, async () => {
      const database = 1 + Math.floor(Math.random() * count);
      const { results } = await execute.call(node, {
        ...OWN_READ,
        ...ownRequest([INSERT]),
        database,
      });
      strictEqual(ownResults(`${results}`)[0]?.error, undefined);
    }),
  transactions: (node: RequestRouter, { database: count = 1 }): Promise<number> =>
    rateOf(16, async (client) => {
      for (const sql of [INSERT, INSERT, "COMMIT"]) {
        deepStrictEqual(
          await CALLS.step(node, { database: 1 + client % count, name: `${client}`, sql }),
          [],
        );
        await sleep(2);
      }
    }),
};

async function rateOf(clients: number, work: (client: number) => Promise<void>): Promise<number> {
  const startedMs = performance.now();
  let count = 0;
  await Promise.all(Array.from({ length: clients }, async (_, client) => {
    for (; performance.now() < startedMs + RATE_MS; count++) await work(client);
  }));
  return Math.round(count * 1000 / (performance.now() - startedMs));
}

const { execute } = RequestRouter.prototype;
RequestRouter.prototype.execute = async function (request) {
  const text = request.body.kind === "parsed" ? "" : decodeBody(request.body.text);
  if (!text.startsWith("{")) return await execute.call(this, request);
  const call: Call = JSON.parse(text);
  return { results: JSON.stringify([await CALLS[call.kind](this, call)]), raftIndex: 0 };
};

Deno.exit(await serve(Deno.args.slice(1), Deno.env.toObject()));
