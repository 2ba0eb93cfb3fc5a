/** Log entries for the tests of segments. */
import { logIndex, term } from "../../../base/names/ids.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";
import type { LogEntry } from "../../../node/ports/log.ts";

export function entry(index: number, payload: Uint8Array = new Uint8Array(0)): LogEntry {
  return { index: logIndex(index), term: term(1), kind: "normal", payload };
}

export function write(index: number, sql: string, nowMs: number): LogEntry {
  const options = { transaction: false, rows: false, timeoutMs: 0 };
  const statements = [{ sql, positional: [], named: [] }];
  return entry(
    index,
    encodeCommand({ kind: "execute", options, nowMs, elapsedMs: 0, seed: 1n, statements }),
  );
}
