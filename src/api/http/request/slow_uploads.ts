/**
 * Keeps the id of a request (X3) from getting too old while its body arrives. An id says since when the
 * log must remember its attempts. Whenever the log has none of them, that time can move to the present.
 */
import { runInBackground } from "../../../base/async/background.ts";
import type { Eventual } from "../../../base/async/when_known.ts";
import { unlessFailed } from "../../../base/errors/errors.ts";
import { requestFailure } from "../../../base/errors/internal_errors.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { anyPositionOf } from "../../../command/deduplication.ts";
import type { AttemptId } from "../../../command/request.ts";
import type { DataPort } from "../../../node/ports/clients.ts";
import { DelayedCalls } from "../shared/delayed_calls.ts";
import type { Exchange } from "../shared/exchange.ts";

/** Twice this is well below the shortest time for which an id is remembered. */
const LOOKUP_DELAY_MS = 3_000;

/** One per thread. */
export class SlowUploads {
  readonly #database: Pick<DataPort, "lookUp">;
  readonly #delays: DelayedCalls;

  constructor(database: Pick<DataPort, "lookUp">, clock: Clock) {
    this.#database = database;
    this.#delays = new DelayedCalls({ clock, delayMs: LOOKUP_DELAY_MS });
  }

  /** @returns the id once the body has arrived. @throws as `body` */
  async follow(
    { request, database, sender }: Exchange,
    attempt: AttemptId,
    body: Eventual<unknown>,
  ): Promise<AttemptId> {
    let { sinceMs } = attempt;
    if (sinceMs === 0) return attempt;
    let call: number | undefined;
    const lookUp = async (): Promise<void> => {
      const id = anyPositionOf(request.headers.get("idempotency-key") ?? "");
      const client = { database: database?.id, credentials: sender?.credentials };
      const found = await unlessFailed(this.#database.lookUp({ id, sinceMs }, client));
      if (found?.kind === "none") sinceMs = Math.max(sinceMs, Number(found.text));
      if (call !== undefined && (found === undefined || found.kind === "none")) wait();
    };
    const wait = (): void => {
      call = this.#delays.add(() => runInBackground(lookUp(), requestFailure));
    };
    wait();
    try {
      await body;
    } finally {
      this.#delays.cancel(call ?? 0);
      call = undefined;
    }
    return sinceMs === attempt.sinceMs ? attempt : { ...attempt, sinceMs };
  }
}
