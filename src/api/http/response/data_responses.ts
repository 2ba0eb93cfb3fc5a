/** The responses of the endpoints that run a client's SQL. */
import { hasReason, PATTERNS } from "../../../base/errors/error_reasons.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { describeJsonError } from "../../../base/formats/json_syntax.ts";
import { LARGE_BODY_CHARACTERS } from "../../../base/limits.ts";
import {
  bodyLength,
  type BodyText,
  type DatabaseResponse,
  FORMAT,
  type ReadLevel,
  type RequestBody,
  type ResultFormat,
} from "../../../command/request.ts";
import { parseStatements } from "../../../command/parsing/statement_parser.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { goSeconds, goString } from "./go_json.ts";
import { resultStream, UnreadResponses } from "./result_stream.ts";
import type { Counters } from "../shared/counters.ts";
import type { AdminPort } from "../shared/database_port.ts";
import { DelayedCalls } from "../shared/delayed_calls.ts";
import { dataErrorResponse } from "./error_response.ts";
import type { Exchange } from "../shared/exchange.ts";
import {
  INDENTED_BYTES_MAX,
  RESPONSE_STALL_MS_MAX,
  RESPONSE_TEXT_CHARACTERS_MAX,
} from "../limits.ts";
import { prettyJson } from "./pretty_json.ts";
import type { Responses } from "./responses.ts";

const ENVELOPE_HEAD = '{"results":';

/**
 * Builds a result envelope, a redirect to the leader, or an error response. Some errors are also
 * sent as an envelope with status 200 (error_response.ts).
 */
export class DataResponses {
  readonly #admin: Pick<AdminPort, "leaderUrlFor">;
  readonly #clock: Clock;
  readonly #responses: Responses;
  readonly #counters: Counters;
  readonly #servedBy: string;
  readonly #clusterId: () => Uint8Array | undefined;
  readonly #stalls: DelayedCalls;
  readonly unread: UnreadResponses;

  constructor(options: {
    readonly admin: Pick<AdminPort, "leaderUrlFor">;
    readonly clock: Clock;
    readonly responses: Responses;
    readonly counters: Counters;
    /** The value of `X-RQLITE-SERVED-BY`: this node's advertised HTTP address. */
    readonly servedBy: string;
    readonly clusterId: () => Uint8Array | undefined;
  }) {
    const { clock } = options;
    this.#admin = options.admin;
    this.#clock = clock;
    this.#responses = options.responses;
    this.#counters = options.counters;
    this.#clusterId = options.clusterId;
    this.#servedBy = options.servedBy;
    this.#stalls = new DelayedCalls({ clock, delayMs: RESPONSE_STALL_MS_MAX });
    this.unread = new UnreadResponses(this.#stalls);
  }

  /**
   * Implements `?redirect`. Returns a redirect if the request needs the leader and that is another
   * node, otherwise undefined.
   * @param work.body Statements to validate first, so that an invalid request is rejected here
   *   instead of redirected. Undefined for none.
   * @param work.level Undefined for a write.
   * @throws {OperatingError} to be passed to `respondWithError`.
   */
  async redirect(exchange: Exchange, { body, level }: {
    readonly body: RequestBody | undefined;
    readonly level: ReadLevel | undefined;
  }): Promise<Response | undefined> {
    if (body !== undefined && bodyLength(body) <= LARGE_BODY_CHARACTERS) parseStatements(body);
    const { timeoutMs } = exchange.options;
    const leaderUrl = await this.#admin.leaderUrlFor(level, { timeoutMs });
    return leaderUrl === undefined ? undefined : this.#responses.toLeader(leaderUrl, exchange);
  }

  /** Builds the response to a request that succeeded. */
  respond(exchange: Exchange, result: DatabaseResponse): Response {
    const index = result.stateIndex ?? result.raftIndex;
    const response = this.envelope(exchange, {
      stateIndex: exchange.options.stateIndex ? index : undefined,
      results: result.results,
      raftIndex: exchange.options.raftIndex ? result.raftIndex : undefined,
    });
    response.headers.append("X-RQLITE-SERVED-BY", this.#servedBy);
    if (index > 0) response.headers.append("Dust-Raft-Index", String(index));
    return response;
  }

  /**
   * Builds the response to a request that failed. Leaves a bug to the dispatcher.
   * @param body The request body, to explain why it is malformed.
   */
  respondWithError(exchange: Exchange, error: unknown, body?: BodyText): Response {
    if (!(error instanceof OperatingError) || error.code === "server_error") throw error;
    if (error.code === "not_leader") this.#counters.add("leader_not_found");
    const result = dataErrorResponse(error);
    if (result.kind !== "text") {
      const { message, isInResults } = result;
      const results = isInResults ? `[{${errorMembers(message, exchange.options.format)}}]` : "[]";
      return this.envelope(exchange, { results, error: message });
    }
    const response = this.#responses.error(result);
    const detail = body === undefined ? undefined : bodyErrorDetail(error, body);
    if (detail !== undefined) response.headers.append(ERROR_DETAIL_HEADER, detail);
    return response;
  }

  /** Builds `{"results":...}` with its other members. */
  envelope(exchange: Exchange, members: {
    readonly results: DatabaseResponse["results"];
    readonly error?: string;
    readonly sequenceNumber?: bigint;
    readonly raftIndex?: number | undefined;
    readonly stateIndex?: number | undefined;
  }): Response {
    const { pretty, timings } = exchange.options;
    const { results, error, sequenceNumber, raftIndex } = members;
    // rqlite's order of the members.
    let tail = error === undefined ? "" : `,"error":${goString(error)}`;
    if (timings) tail += `,"time":${goSeconds(this.#clock.monotonicMs() - exchange.startedMs)}`;
    if (sequenceNumber !== undefined) tail += `,"sequence_number":${sequenceNumber}`;
    if (members.stateIndex) {
      tail += `,"cluster":"${this.#clusterId()?.toHex()}","state_index":${members.stateIndex}`;
    }
    tail += raftIndex ? `,"raft_index":${raftIndex}}` : "}";
    const textLengthMax = pretty ? INDENTED_BYTES_MAX : RESPONSE_TEXT_CHARACTERS_MAX;
    if (typeof results === "string" && results.length <= textLengthMax) {
      const text = ENVELOPE_HEAD + results + tail;
      return this.#responses.results(pretty ? prettyJson(text) : text, exchange.request);
    }
    const stalls = this.#stalls;
    const stream = typeof results === "string" ? this.unread.stream([results]) : results;
    return this.#responses.json(
      resultStream({ head: ENVELOPE_HEAD, results: stream, tail, pretty, stalls }),
    );
  }
}

/** An error of the whole request, in the forms that `?errors=` selects for a result. */
function errorMembers(message: string, format: ResultFormat): string {
  const [v1, v2] = [`"error":${goString(message)}`, `"error_v2":{"message":${goString(message)}}`];
  if ((format & FORMAT.bothErrors) !== 0) return `${v1},${v2}`;
  return (format & FORMAT.errorCodes) !== 0 ? v2 : v1;
}

/**
 * Explains rqlite's errors for a malformed request body. Clients match their texts, so the
 * explanation goes into a header.
 */
const ERROR_DETAIL_HEADER = "Dust-Error-Detail";

const EXPECTED_FORM = 'expected an array of statements, such as ["SQL", ["SQL", parameter, ...]]';

const ARRAY_IS_BLOB = "an array is a blob, with integers from 0 to 255; " +
  'pass an embedding as text, such as "[0.5, 1]", to vector32(?)';

/** Returns ASCII text that quotes none of `body`; undefined for any other error. */
function bodyErrorDetail(error: OperatingError, body: BodyText): string | undefined {
  if (hasReason(error, "invalid_request")) return EXPECTED_FORM;
  if (PATTERNS.notAByte.test(error.message)) return ARRAY_IS_BLOB;
  if (!hasReason(error, "invalid_json")) return undefined;
  // The bytes of a large body have been transferred to the thread that parsed them.
  const fault = typeof body === "string" ? describeJsonError(body) : undefined;
  return fault === undefined ? EXPECTED_FORM : `${fault}; ${EXPECTED_FORM}`;
}
