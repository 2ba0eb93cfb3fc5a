/** The /db/backup endpoint, and /dump. */
import type { Users } from "../../auth/users.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { databasesText } from "../../../base/names/named_database.ts";
import type { Backup } from "../../../command/request.ts";
import type { DatabasesPort } from "../../../node/ports/clients.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { resultStream } from "../response/result_stream.ts";
import type { Counters } from "../shared/counters.ts";
import type { AdminPort } from "../shared/database_port.ts";
import { DelayedCalls } from "../shared/delayed_calls.ts";
import type { Exchange } from "../shared/exchange.ts";
import { BACKUP_STALL_MS_MAX } from "../limits.ts";
import type { Responses } from "../response/responses.ts";

const FILE_TYPE = "application/octet-stream";
const SQL_TYPE = "application/sql";

/**
 * GET /db/backup. The response starts only once the backup is complete, so earlier failures get an
 * error status. It has a Content-Length so that a later failure is detectable. Without one,
 * HTTP/1.0 clients would take a truncated backup for a complete one, and so would clients behind
 * nginx, which uses HTTP/1.0 upstream by default.
 */
export class BackupEndpoint {
  readonly #admin: AdminPort;
  readonly #databases: DatabasesPort;
  readonly #users: Users | undefined;
  readonly #responses: Responses;
  readonly #counters: Counters;
  readonly #stalls: DelayedCalls;

  constructor(options: {
    readonly admin: AdminPort;
    readonly databases: DatabasesPort;
    readonly users: Users | undefined;
    readonly clock: Clock;
    readonly responses: Responses;
    readonly counters: Counters;
  }) {
    this.#admin = options.admin;
    this.#databases = options.databases;
    this.#users = options.users;
    this.#responses = options.responses;
    this.#counters = options.counters;
    this.#stalls = new DelayedCalls({ clock: options.clock, delayMs: BACKUP_STALL_MS_MAX });
  }

  /** GET /dump, libSQL's route for `/db/backup?fmt=sql`. */
  dump(exchange: Exchange): Promise<Response> {
    const { options } = exchange;
    const backup = { ...options.backup, format: "sql" } as const;
    return this.handle({ ...exchange, options: { ...options, backup } });
  }

  /** @throws {OperatingError} which `adminErrorResponse` turns into a response. */
  async handle(exchange: Exchange): Promise<Response> {
    const { backup: request, noLeader: isStale, redirect, timeoutMs } = exchange.options;
    this.#counters.add("backups");
    if (request.vacuum && request.format !== "binary") {
      throw new OperatingError("bad_request", "invalid backup format");
    }
    // wget resumes a download with a Range header. Given a whole new backup instead, it would skip
    // the bytes it already has and splice two different backups together.
    if (!/^(bytes=0-|$)/.test(exchange.request.headers.get("range") ?? "")) {
      throw new OperatingError("bad_request", "Cannot resume a backup: restart the download");
    }
    if (redirect && !isStale) {
      const leaderUrl = await this.#admin.leaderUrlFor("weak", { timeoutMs });
      if (leaderUrl !== undefined) return this.#responses.toLeader(leaderUrl, exchange);
    }
    const isWhole = request.format === "tar";
    const backup = isWhole ? await this.#archive(exchange) : await this.#admin.backup(
      { ...request, ...exchange.database && { database: exchange.database.id } },
      { isStale, timeoutMs },
    );
    const { content, sizeBytes, stateIndex } = backup;
    const stalls = this.#stalls;
    const response = this.#responses.bytes(
      resultStream({ head: "", results: content, tail: "", pretty: false, stalls }),
      request.format === "sql" ? SQL_TYPE : FILE_TYPE,
    );
    response.headers.append("Content-Length", String(sizeBytes));
    response.headers.append("Dust-Raft-Index", String(stateIndex));
    // A client that has selected no database may take this for a backup of everything.
    const isSelected = (exchange.database ?? exchange.databaseName) !== undefined;
    const omitted = isSelected || isWhole ? 0 : this.#databases.count;
    if (omitted > 0) response.headers.append("Dust-Omitted-Databases", String(omitted));
    if (backup.unavailable?.length) {
      response.headers.append("Dust-Omitted-Databases", String(backup.unavailable.length));
    }
    return response;
  }

  async #archive(exchange: Exchange): Promise<Backup> {
    const { backup: request, noLeader: isStale, timeoutMs } = exchange.options;
    if (exchange.database !== undefined) {
      throw new OperatingError("bad_request", "fmt=tar saves all databases, so select none");
    }
    // Spares the node the copies. The check that counts is that of the archive's own list.
    const known = isStale ? [] : await this.#databases.list();
    await this.#assertMayBackUp(exchange, known.map(({ name }) => name));
    const backup = await this.#admin.backup(
      { ...request, isWhole: true, isChecked: true },
      { isStale, timeoutMs },
    );
    const { names = [], unavailable = [] } = backup;
    try {
      await this.#assertMayBackUp(exchange, names);
      if (unavailable.length === 0 || new URLSearchParams(exchange.query).has("partial")) {
        return backup;
      }
      throw new OperatingError(
        "not_ready",
        `This node has no good copy of ${
          databasesText(unavailable)
        }; the parameter partial saves the others`,
      );
    } catch (error) {
      await backup.content.cancel();
      throw error;
    }
  }

  async #assertMayBackUp({ sender, client }: Exchange, names: readonly string[]): Promise<void> {
    for (const name of names) {
      if (await this.#users?.allows(sender?.credentials, ["backup"], client, { name }) === false) {
        throw new OperatingError(
          "unauthorized",
          "fmt=tar needs the permission backup for every database",
        );
      }
    }
  }
}
