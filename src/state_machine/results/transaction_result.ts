/** The limit and the form of a query's result in an interactive transaction (F2), on any thread. */
import { TRANSACTION_RESULT_BYTES_MAX } from "../../base/limits.ts";
import { pagedResultBytesMax } from "../../base/os/deno_memory.ts";
import type { Records } from "../../command/hrana/result_records.ts";
import { FORMAT, type ResultFormat } from "../../command/request.ts";
import { TRANSFERRED_BYTES_MIN } from "../shared/limits.ts";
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

/** A large result is transferred. As a string it would take ten times its size in memory. */
export function takeRecords(json: JsonWriter): Records {
  return json.size < TRANSFERRED_BYTES_MIN ? json.text() : json.take();
}
