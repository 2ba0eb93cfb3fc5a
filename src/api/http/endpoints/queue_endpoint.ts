/** POST /db/execute?queue: hands a write to the write queue, and by default responds at once. */
import { notLeader, OperatingError } from "../../../base/errors/errors.ts";
import type { BodyText } from "../../../command/request.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { Counters } from "../shared/counters.ts";
import type { AdminPort } from "../shared/database_port.ts";
import type { Exchange } from "../shared/exchange.ts";
import { idempotencyKey } from "../request/idempotency_key.ts";
import type { BodyReader } from "../request/request_body.ts";
import type { DataResponses } from "../response/data_responses.ts";
import type { Responses } from "../response/responses.ts";
import type { WriteQueues } from "../queue/write_queues.ts";
import { readStatements } from "./data_endpoints.ts";

export interface QueueEndpointOptions {
  readonly admin: Pick<AdminPort, "hasLeader">;
  readonly clock: Clock;
  readonly responses: Responses;
  readonly dataResponses: DataResponses;
  readonly bodies: BodyReader;
  readonly counters: Counters;
  readonly queue: WriteQueues;
}

export class QueueEndpoint {
  readonly #options: QueueEndpointOptions;

  constructor(options: QueueEndpointOptions) {
    this.#options = options;
  }

  async handle(exchange: Exchange): Promise<Response> {
    const { clock, dataResponses, bodies, counters } = this.#options;
    counters.add("executions");
    if (idempotencyKey(exchange.request) !== undefined) {
      throw new OperatingError("bad_request", "Cannot queue a write that has an Idempotency-Key");
    }
    const body = await readStatements(bodies, exchange.request);
    try {
      return await this.#enqueue(exchange, body.text);
    } catch (error) {
      return dataResponses.respondWithError(exchange, error, body.text);
    } finally {
      bodies.release(body.sizeBytes);
      counters.recordLatency("execute", clock.monotonicMs() - exchange.startedMs);
    }
  }

  async #enqueue(exchange: Exchange, text: BodyText): Promise<Response> {
    const { admin, responses, dataResponses, counters, queue } = this.#options;
    const { wait, transaction, noLeader, timeoutMs } = exchange.options;
    counters.add("queued_executions");
    if (!noLeader && !(await admin.hasLeader({ timeoutMs }))) throw notLeader();
    const credentials = exchange.sender?.credentials;
    const queued = await queue.submit({
      text,
      wait,
      transaction,
      timeoutMs,
      credentials,
      database: exchange.database,
    });
    if (wait) {
      counters.add("queued_executions_wait");
      if (!(await queue.written(queued, { timeoutMs }))) {
        counters.add("queued_executions_wait_timeout");
        return responses.error({ status: 408, message: "queue wait timeout" });
      }
    }
    const { sequenceNumber } = queued;
    return dataResponses.envelope(exchange, { results: "[]", sequenceNumber });
  }
}
