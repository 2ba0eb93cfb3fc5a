/**
 * Adapts this node's database for the maintenance scheduler (src/services/maintenance), which runs on the
 * leader. Reads are local; writes are replicated like a client's.
 */
import { OperatingError } from "../../base/errors/errors.ts";
import { OWN_READ, ownRequest, ownResults } from "../../command/hrana/own_statements.ts";
import type { RequestRouter } from "../../node/requests/request_router.ts";
import type { MaintenanceSource } from "../../services/maintenance/scheduler.ts";

export class MaintainedDatabase implements MaintenanceSource {
  readonly #database: RequestRouter;
  readonly #id: number | undefined;

  /** @param id that of a named database. */
  constructor(database: RequestRouter, id?: number) {
    this.#database = database;
    this.#id = id;
  }

  writtenAfter(index: number): ReturnType<Required<MaintenanceSource>["writtenAfter"]> {
    const { named } = this.#database.require().stateMachine;
    const written = named.list().filter(({ lastIndex, settings }) =>
      lastIndex > index && !settings.blocksWrites && !settings.blocksReads
    );
    return {
      databases: written.map(({ id }) => new MaintainedDatabase(this.#database, id)),
      index: named.lastIndex,
    };
  }

  writtenMs(): number {
    return this.#database.require().stateMachine.applied.timeMs ?? 0;
  }

  isLeading(): boolean {
    const { status } = this.#database.require();
    return status.isLeader && status.isReady;
  }

  async read(
    statements: readonly string[],
    { timeoutMs }: { readonly timeoutMs: number },
  ): ReturnType<MaintenanceSource["read"]> {
    // A weak read fails without a quorum, so no job starts whose write could not commit.
    const response = await this.#database.query({
      ...OWN_READ,
      ...ownRequest(statements),
      database: this.#id,
      timeoutMs,
    });
    const results = ownResults(await new Response(response.results).text());
    return results.map(({ error, values }) => error === undefined ? values : undefined);
  }

  async write(statements: readonly string[]): Promise<void> {
    // Do not forward the write: a new leader runs its own maintenance.
    this.#database.require().writes.assertWritable();
    const response = await this.#database.execute({
      ...ownRequest(statements),
      database: this.#id,
      transaction: false,
      timeoutMs: 0,
    });
    const results = ownResults(await new Response(response.results).text());
    const error = results.find((result) => result.error !== undefined)?.error;
    if (error !== undefined) throw new OperatingError("conflict", error);
  }
}
