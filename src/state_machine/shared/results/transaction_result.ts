/** The limit and the form of a query's result in an interactive transaction (F2), on any thread. */
import { TRANSACTION_RESULT_BYTES_MAX } from "../../../base/limits.ts";
import { pagedResultBytesMax } from "../../../base/os/deno_memory.ts";
import { FORMAT, type ResultFormat } from "../../../command/request.ts";
import type { JsonWriter } from "./json_writer.ts";

/** @returns the error message if the result so far is too large. */
export function excessMessage({ size }: JsonWriter, format: ResultFormat): string | undefined {
  if (size <= TRANSACTION_RESULT_BYTES_MAX) return undefined;
  if ((format & FORMAT.paged) === 0) {
    return `The response exceeds ${TRANSACTION_RESULT_BYTES_MAX} bytes`;
  }
  if (size <= pagedResultBytesMax()) return undefined;
  return `The result exceeds ${pagedResultBytesMax()} bytes: ` +
    "split the query, or run it outside a transaction";
}

/**
 * Takes a result that only pages can carry, to be transferred. As a string it would take ten times
 * its size in memory, and stall the main thread for seconds.
 */
export function takePages(
  json: JsonWriter,
  format: ResultFormat,
): Uint8Array<ArrayBuffer> | undefined {
  const isLarge = (format & FORMAT.paged) !== 0 && json.size > TRANSACTION_RESULT_BYTES_MAX;
  return isLarge ? json.take() : undefined;
}
