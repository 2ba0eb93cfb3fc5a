import { deepStrictEqual, strictEqual, throws } from "node:assert/strict";
import type { ExecuteCommand } from "./command.ts";
import { decodeCommand } from "./command_decoder.ts";
import { encodeCommand } from "./command_encoder.ts";
import { checkCommand } from "./command_reader.ts";
import {
  CHOSEN_LOCK_WAIT_MS_MAX,
  CONNECTION_BYTES,
  type ConnectionState,
  connectionText,
  NEW_CONNECTION,
  parseConnection,
  writeConnection,
} from "./connection_state.ts";

const STATES: readonly ConnectionState[] = [
  NEW_CONNECTION,
  { switches: 65, analysisLimit: 400, lastInsertRowid: -(2n ** 63n), changes: 1, totalChanges: 2 },
  {
    ...{ switches: 127, analysisLimit: 999_999_999, lastInsertRowid: 2n ** 63n - 1n },
    ...{ changes: 2 ** 40, totalChanges: 2 ** 41 },
  },
];

function command(connection: ConnectionState): ExecuteCommand {
  const replay = { nowMs: 5, seed: [1, 2], digest: { high: 3, low: 4 } } as const;
  return {
    kind: "execute",
    options: {
      transaction: false,
      rows: true,
      timeoutMs: 0,
      lastWriteIndexMax: 9,
      replay,
      connection,
    },
    ...{ nowMs: 0, elapsedMs: 0, seed: 0n },
    statements: [{ sql: "SELECT ?", positional: [1], named: [] }],
  };
}

Deno.test("A connection's state is unchanged by its text and its command (F4)", () => {
  for (const state of STATES) {
    deepStrictEqual(parseConnection(connectionText(state)), state);
    deepStrictEqual(decodeCommand(encodeCommand(command(state))), command(state));
  }
});

Deno.test("A command keeps a connection's wait for the lock apart from its switches (F4)", () => {
  for (const lockWaitMs of [0, 1, CHOSEN_LOCK_WAIT_MS_MAX]) {
    const original = command({ ...NEW_CONNECTION, switches: 1024 + 65, lockWaitMs });
    deepStrictEqual(decodeCommand(encodeCommand(original)), original);
  }
});

Deno.test("writeConnection() keeps the layout that logs on disk have (F4)", () => {
  const bytes = new Uint8Array(CONNECTION_BYTES);
  const state = {
    switches: 65,
    analysisLimit: 400,
    lastInsertRowid: -2n,
    changes: 1,
    totalChanges: 2,
  };
  writeConnection(new DataView(bytes.buffer), 0, state);
  const fields = [
    "41000000",
    "90010000",
    "feffffffffffffff",
    "000000000000f03f",
    "0000000000000040",
  ];
  strictEqual(bytes.toHex(), fields.join(""));
});

Deno.test("parseConnection() rejects a malformed state", () => {
  const wrong = [null, 1, "", "0_0_0_0", "256_0_0_0_0", `0_0_${2n ** 63n}_0_0`, "0_0_0_-1_0"];
  for (const text of wrong) {
    throws(() => parseConnection(text), { code: "bad_request", message: /connection state/ });
  }
});

Deno.test("checkCommand() refuses a connection with a newer build's switch or a malformed counter (F1, F4)", () => {
  for (const change of [{ switches: 256 }, { changes: NaN }, { totalChanges: 0.5 }]) {
    const payload = encodeCommand(command({ ...NEW_CONNECTION, ...change }));
    throws(() => checkCommand(payload), /connection state is not known/);
  }
});
