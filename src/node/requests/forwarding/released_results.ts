/**
 * Only for Dust 0.7, which stores the Hrana results of a forwarded write as a JSON array. Converts
 * them, so that the rest of the process sees only records.
 */
import { recordsOf } from "../../../command/hrana/peer_json.ts";
import { type DatabaseResponse, FORMAT, type ResultFormat } from "../../../command/request.ts";
import { parseInSlices, PIECE_CHARACTERS } from "../../../base/os/deno_large_json.ts";
import { mapInSlices } from "../../../base/os/deno_time_slices.ts";

/** Has `send` ask for the array, and returns its response in `format`. */
export function viaReleasedForm(
  format: ResultFormat,
  send: (format: ResultFormat) => Promise<DatabaseResponse>,
): Promise<DatabaseResponse> {
  if ((format & FORMAT.records) === 0) return send(format);
  return send(format & ~(FORMAT.records | FORMAT.protobuf)).then(withRecords);
}

async function withRecords(response: DatabaseResponse): Promise<DatabaseResponse> {
  const text = await textOf(response);
  const records = text.length <= PIECE_CHARACTERS
    ? JSON.parse(text).map(recordsOf)
    : await mapInSlices(await parseInSlices(text), recordsOf);
  return { ...response, results: records.join("") };
}

function textOf({ results }: DatabaseResponse): string | Promise<string> {
  return typeof results === "string" ? results : new Response(results).text();
}
