/**
 * Converts the body of a write request to a log entry payload. The node does this on the main
 * thread for small bodies and on a worker for large ones. Time and seed are left at zero; the
 * leader sets them when it proposes (`stampCommand`).
 */
import { CommandEncoder } from "../command_encoder.ts";
import type { LargeBody } from "../request.ts";
import { parseRequest } from "./statement_parser.ts";

/** One encoder per thread, so that small commands share buffers. */
const ENCODER = new CommandEncoder();

/**
 * Returns the encoded `ExecuteCommand`, or undefined if there is nothing to run. Statements that
 * are the empty string are skipped and have no result. The caller owns the bytes but must never
 * transfer them, because they may be a view of a shared buffer.
 * @throws {OperatingError} as `parseStatements` and `CommandEncoder.encode` do.
 */
export function encodeExecuteBody(options: LargeBody): Uint8Array<ArrayBuffer> | undefined {
  const { transaction, rows, timeoutMs } = options;
  let { statements, connection } = parseRequest(options.body);
  if (statements.some((statement) => statement.sql === "")) {
    statements = statements.filter((statement) => statement.sql !== "");
  }
  if (statements.length === 0) return undefined;
  return ENCODER.encode({
    kind: "execute",
    options: { transaction, rows, timeoutMs, ...(connection === undefined ? {} : { connection }) },
    nowMs: 0,
    elapsedMs: 0,
    seed: 0n,
    statements,
  });
}
