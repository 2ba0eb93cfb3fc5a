/**
 * GET /db/backup. The answer begins once the backup is complete, so a failure before that has a status of its
 * own. One that breaks off later is shorter than it says: without its length, clients of HTTP/1.0 would take that for all
 * there is, and so would those behind nginx, which by default speaks that to the node.
 */
import { OperatingError } from "../../base/errors.ts";
import type { Clock } from "../../os/clock.ts";
import { answerStream } from "../response/result_stream.ts";
import type { Counters } from "../counters.ts";
import type { AdminPort } from "../database_port.ts";
import { DelayedCalls } from "../server/delayed_calls.ts";
import type { Exchange } from "../exchange.ts";
import { BACKUP_STALL_MS_MAX } from "../limits.ts";
import type { Responses } from "../response/responses.ts";

const FILE_TYPE = "application/octet-stream";
const SQL_TYPE = "application/sql";

/** See the file's header. */
export class BackupEndpoint {
  readonly #admin: AdminPort;
  readonly #responses: Responses;
  readonly #counters: Counters;
  readonly #stalls: DelayedCalls;

  constructor(options: {
    readonly admin: AdminPort;
    readonly clock: Clock;
    readonly responses: Responses;
    readonly counters: Counters;
  }) {
    this.#admin = options.admin;
    this.#responses = options.responses;
    this.#counters = options.counters;
    this.#stalls = new DelayedCalls({ clock: options.clock, delayMs: BACKUP_STALL_MS_MAX });
  }

  /** @throws {OperatingError} as `adminErrorAnswer` words it. */
  async handle(exchange: Exchange): Promise<Response> {
    const { backup: request, noLeader: isStale, redirect, timeoutMs } = exchange.options;
    this.#counters.add("backups");
    if (request.vacuum && request.format !== "binary") {
      throw new OperatingError("bad_request", "invalid backup format");
    }
    // wget asks so for the rest of one that broke off, leaves out as much of the next, and joins what it has of both.
    if (!/^(bytes=0-|$)/.test(exchange.request.headers.get("range") ?? "")) {
      throw new OperatingError("bad_request", "Cannot send the rest of a backup: begin anew");
    }
    if (redirect && !isStale) {
      const leaderUrl = await this.#admin.leaderUrlFor("weak", { timeoutMs });
      if (leaderUrl !== undefined) return this.#responses.toLeader(leaderUrl, exchange);
    }
    const backup = await this.#admin.backup(request, { isStale, timeoutMs });
    const { content, sizeBytes, stateIndex } = backup;
    const stalls = this.#stalls;
    const response = this.#responses.bytes(
      answerStream({ head: "", results: content, tail: "", pretty: false, stalls }),
      request.format === "sql" ? SQL_TYPE : FILE_TYPE,
    );
    response.headers.append("Content-Length", String(sizeBytes));
    response.headers.append("Dust-Raft-Index", String(stateIndex));
    return response;
  }
}
