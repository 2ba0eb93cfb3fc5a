/**
 * Explains rqlite's two errors for a malformed request body. Clients match their texts, so the
 * explanation goes into a header.
 */
import { hasReason } from "../../base/error_reasons.ts";
import type { OperatingError } from "../../base/errors.ts";
import { describeJsonError } from "../../base/json_syntax.ts";
import type { BodyText } from "../../command/request.ts";

export const ERROR_DETAIL_HEADER = "Dust-Error-Detail";

const EXPECTED_FORM = 'expected an array of statements, such as ["SQL", ["SQL", parameter, ...]]';

/** Returns ASCII text that quotes none of `body`; undefined for any other error. */
export function bodyErrorDetail(error: OperatingError, body: BodyText): string | undefined {
  if (hasReason(error, "invalid_request")) return EXPECTED_FORM;
  if (!hasReason(error, "invalid_json")) return undefined;
  // The bytes of a large body have been transferred to the thread that parsed them.
  const fault = typeof body === "string" ? describeJsonError(body) : undefined;
  return fault === undefined ? EXPECTED_FORM : `${fault}; ${EXPECTED_FORM}`;
}
