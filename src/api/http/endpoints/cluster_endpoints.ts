/** The endpoints that change the cluster. */
import { hasReason } from "../../../base/errors/error_reasons.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { unlessInvalidJson } from "../../../base/formats/json_syntax.ts";
import { type AdminRequestOptions, decodeBody } from "../../../command/request.ts";
import type { AdminPort } from "../shared/database_port.ts";
import { HEAD_BYTES_MAX } from "../limits.ts";
import { adminErrorResponse } from "../response/error_response.ts";
import type { ClientRequest, Exchange } from "../shared/exchange.ts";
import type { BodyReader } from "../request/request_body.ts";
import { JSON_TYPE, type Responses } from "../response/responses.ts";

/**
 * DELETE /remove, POST /promote, /demote and /leader, and the Dust extensions POST /time and DELETE
 * /running-write. Any node accepts these requests, and the leader executes them. A body is JSON,
 * whatever its `Content-Type`.
 */
export class ClusterEndpoints {
  readonly #admin: AdminPort;
  readonly #responses: Responses;
  readonly #bodies: BodyReader;
  readonly #servedBy: string;

  constructor(options: {
    readonly admin: AdminPort;
    readonly responses: Responses;
    readonly bodies: BodyReader;
    /** The value of `X-RQLITE-SERVED-BY`: this node's advertised HTTP address. */
    readonly servedBy: string;
  }) {
    this.#admin = options.admin;
    this.#responses = options.responses;
    this.#bodies = options.bodies;
    this.#servedBy = options.servedBy;
  }

  /** DELETE /remove. */
  remove(exchange: Exchange): Promise<Response> {
    return this.#changeMember(exchange, requiredId, async (id) => {
      await this.#admin.remove(id, adminOptions(exchange));
      return this.#done();
    });
  }

  /** POST /promote and POST /demote. */
  setRole(kind: "promote" | "demote", exchange: Exchange): Promise<Response> {
    return this.#changeMember(exchange, requiredId, async (id) => {
      await this.#admin.setRole(kind, id, adminOptions(exchange));
      return this.#done();
    });
  }

  /** POST /leader. */
  stepDown(exchange: Exchange): Promise<Response> {
    return this.#changeMember(exchange, optionalId, async (id) => {
      try {
        await this.#admin.stepDown(id, adminOptions(exchange));
        return this.#done();
      } catch (error) {
        // A single node has no peer to transfer leadership to. That is an error only with `?wait`.
        if (exchange.options.wait || !hasReason(error, "no_peer")) throw error;
        return this.#responses.empty({ status: 200 });
      }
    });
  }

  /** Runs `change` for the member that the body names, and reports a failure as JSON. */
  async #changeMember<Id>(
    exchange: Exchange,
    parse: (body: string) => Id,
    change: (id: Id) => Promise<Response>,
  ): Promise<Response> {
    try {
      const id = parse(await this.#text(exchange.request));
      return await this.#redirectToLeader(exchange) ?? await change(id);
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      const failure = adminErrorResponse(error);
      const status = hasReason(error, "unknown_member") ? 404 : failure.status;
      return this.#responses.jsonError({ ...failure, status });
    }
  }

  /** POST /time. */
  async setTime(exchange: Exchange): Promise<Response> {
    const redirected = await this.#redirectToLeader(exchange);
    if (redirected !== undefined) return redirected;
    await this.#admin.setTime(adminOptions(exchange));
    return this.#done();
  }

  /** DELETE /running-write. */
  async cancelWrite(exchange: Exchange): Promise<Response> {
    const wanted = indexToCancel(exchange.options.index);
    const redirected = await this.#redirectToLeader(exchange);
    if (redirected !== undefined) return redirected;
    const { index, outcome } = await this.#admin.cancelWrite(wanted, adminOptions(exchange));
    const status = outcome === "pending" ? 202 : 200;
    return this.#responses.text(JSON.stringify({ index, outcome }), {
      status,
      contentType: JSON_TYPE,
    });
  }

  /** Implements `?redirect`. @throws {OperatingError} `not_leader` if no leader is known. */
  async #redirectToLeader(exchange: Exchange): Promise<Response | undefined> {
    const { redirect, timeoutMs } = exchange.options;
    const leaderUrl = redirect
      ? await this.#admin.leaderUrlFor(undefined, { timeoutMs })
      : undefined;
    return leaderUrl === undefined ? undefined : this.#responses.toLeader(leaderUrl, exchange);
  }

  #done(): Response {
    const response = this.#responses.empty({ status: 200 });
    response.headers.append("X-RQLITE-SERVED-BY", this.#servedBy);
    return response;
  }

  async #text(request: ClientRequest): Promise<string> {
    const body = await this.#bodies.read(request);
    try {
      // A body names one node, and must fit into a call to the leader.
      if (body.sizeBytes <= HEAD_BYTES_MAX) return decodeBody(body.text);
      const message = `Request too large: its body is over ${HEAD_BYTES_MAX} bytes`;
      throw new OperatingError("too_large", message);
    } finally {
      this.#bodies.release(body.sizeBytes);
    }
  }
}

function adminOptions({ options, sender }: Exchange): AdminRequestOptions {
  return { timeoutMs: options.timeoutMs, ...sender };
}

/** An empty or zero `index` is an error, so that a script's mistake cannot cancel another write. */
function indexToCancel(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  if (/^[1-9]\d{0,14}$/.test(text)) return Number(text);
  throw new OperatingError("bad_request", "index is not a valid log index");
}

/** Parses `{"id": string}`. @throws {OperatingError} for anything else. */
function requiredId(text: string): string {
  const { id, ...others } = objectOf(text);
  if (typeof id === "string" && Object.keys(others).length === 0) return id;
  throw invalidBody();
}

/**
 * Parses `{"id": string or null}`, `{}` or an empty body. A misspelled key must not mean any voter.
 * @throws {OperatingError}
 */
function optionalId(text: string): string | undefined {
  const { id = null, ...others } = text.trim() === "" ? {} : objectOf(text);
  if (Object.keys(others).length > 0 || id !== null && typeof id !== "string") throw invalidBody();
  return id || undefined;
}

function objectOf(text: string): { readonly [name: string]: unknown } {
  const value = unlessInvalidJson(text);
  if (typeof value === "object" && value !== null && !Array.isArray(value)) return value;
  throw invalidBody();
}

function invalidBody(): OperatingError {
  return new OperatingError("bad_request", 'invalid JSON: the body must be {"id": "NODE_ID"}');
}
