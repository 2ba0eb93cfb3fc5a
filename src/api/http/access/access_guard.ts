/**
 * Checks a client's access to a named database again when its results are ready. The node that has
 * admitted the request may have lagged, or the request may have waited, so its results can have data
 * that was written after a revocation of tokens or after `block_reads`. By the time a node has such
 * results, it has also applied that change of the settings.
 */
import { parseToken } from "../../auth/credentials.ts";
import type { Users } from "../../auth/users.ts";
import { failureOf, OperatingError } from "../../../base/errors/errors.ts";
import type { DatabaseResponse, ExecuteRequest } from "../../../command/request.ts";
import type { DataPort } from "../../../node/ports/clients.ts";
import type { NamedDatabase } from "../../../node/ports/named_databases.ts";
import type { DatabaseAccessOptions } from "./database_access.ts";
import type { Exchange } from "../shared/exchange.ts";

type Client = Pick<ExecuteRequest, "database" | "credentials">;

/** A token that expires during a request still gets its response. @throws {OperatingError} if it was revoked. */
export async function assertTokenHolds(
  users: Users | undefined,
  credentials: string | undefined,
  database: NamedDatabase,
): Promise<void> {
  const token = parseToken(credentials);
  const grant = token && await users?.tokens?.check(token, Infinity, database);
  if (grant && grant.kind === "refusal") throw new OperatingError("unauthorized", grant.message);
}

export class AccessGuard {
  readonly #options: DatabaseAccessOptions;

  constructor(options: DatabaseAccessOptions) {
    this.#options = options;
  }

  /** @throws {OperatingError} if the client's token was revoked, reads are blocked, or the database was dropped. */
  async check({ database: id, credentials }: Client): Promise<void> {
    const { users, databases } = this.#options;
    const database = id === undefined ? undefined : await databases.require(id);
    if (database === undefined) return;
    if (credentials !== undefined) await assertTokenHolds(users, credentials, database);
    const refusal = databases.refusal(database.id, []);
    if (refusal !== undefined) throw refusal;
  }

  /** Runs a read or a write. @throws {OperatingError} as `check`; `outcome_unknown` for an applied write. */
  run<Result extends DatabaseResponse>(
    client: Client,
    work: () => Promise<Result>,
  ): Promise<Result> {
    return client.database ? this.#runNamed(client, work) : work();
  }

  /** Returns a port whose requests all go through `run`. */
  around(port: DataPort): DataPort {
    return {
      execute: (request) => this.run(request, () => port.execute(request)),
      query: (request) => this.run(request, () => port.query(request)),
      request: (request) => this.run(request, () => port.request(request)),
      cancel: (id) => port.cancel(id),
      lookUp: (id, client) => port.lookUp(id, client),
    };
  }

  /** Passes on the response with a finished backup. @throws as `check`. */
  async release({ database, sender }: Exchange, response: Response): Promise<Response> {
    const refusal = await failureOf(this.check({ database: database?.id, ...sender }));
    if (refusal === undefined) return response;
    await response.body?.cancel();
    throw refusal;
  }

  async #runNamed<Result extends DatabaseResponse>(
    client: Client,
    work: () => Promise<Result>,
  ): Promise<Result> {
    await this.check(client);
    const response = await work();
    const refusal = await failureOf(this.check(client));
    if (refusal === undefined) return response;
    const { results, raftIndex, stateIndex } = response;
    if (typeof results !== "string") await results.cancel();
    if (raftIndex === 0 || stateIndex !== undefined) throw refusal;
    throw new OperatingError(
      "outcome_unknown",
      `The write has run, but its results are withheld: ${refusal.message}`,
    );
  }
}
