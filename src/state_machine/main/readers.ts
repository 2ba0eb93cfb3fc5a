/** Sends each read to the threads of the current database. During a switch, reads wait. */
import { isCode, OperatingError } from "../../base/errors/errors.ts";
import type { LogIndex } from "../../base/names/ids.ts";
import { HealingError } from "../../base/names/named_database.ts";
import { DEFAULT_DATABASE } from "../../command/database_id.ts";
import {
  type ChangesRequest,
  isTransferred,
  type LargeBody,
  type QueryRequest,
} from "../../command/request.ts";
import type {
  QueryOutcome,
  ReadersPort,
  ReadSnapshot,
  ShortReadOutcome,
} from "../../node/ports/queries.ts";
import type { DatabaseFile } from "../shared/files/catalog_paths.ts";
import type { NamedDatabases } from "./catalog/named_databases.ts";
import { staleFileText } from "../shared/files/file_damage.ts";
import type { Gate } from "./live/gate.ts";
import type { OpenDatabase } from "./live/open_database.ts";
import { withIndexAtLeast } from "./answer_index.ts";

export class Readers implements ReadersPort {
  readonly #gate: Gate;
  readonly #database: () => OpenDatabase;
  readonly #isClosed: () => boolean;
  readonly #named: NamedDatabases;
  readonly #appliedIndex: () => LogIndex;

  constructor(options: {
    readonly gate: Gate;
    readonly database: () => OpenDatabase;
    readonly isClosed: () => boolean;
    readonly named: NamedDatabases;
    readonly appliedIndex: () => LogIndex;
  }) {
    this.#named = options.named;
    this.#appliedIndex = options.appliedIndex;
    this.#gate = options.gate;
    this.#database = options.database;
    this.#isClosed = options.isClosed;
  }

  get isReading(): boolean {
    const { pool, shortReads } = this.#database().threads;
    return pool.inFlight + shortReads.waiting > 0;
  }

  async query(
    request: QueryRequest,
    options: { readonly unified: boolean },
  ): Promise<QueryOutcome> {
    if (this.#gate.isClosed) await this.#gate.wait();
    const { pool } = this.#database().threads;
    const short = this.queryShort(request, options);
    const outcome = short === undefined ? undefined : await short;
    if (outcome instanceof OperatingError) throw outcome;
    if (outcome !== undefined) return outcome;
    const appliedIndex = this.#appliedIndex();
    const named = this.#named.find(request.database);
    const lastIndex = named?.lastIndex ?? 0;
    try {
      const done = await pool.query(request, options, this.#namedFile(request.database));
      if (
        named !== undefined && done.kind === "answer" && done.index > 0 && done.index < lastIndex
      ) {
        if (typeof done.results !== "string") await done.results.cancel();
        throw this.#named.failRequest(named.id, staleFileText(done.index, lastIndex));
      }
      return this.#named.hasCatalog ? withIndexAtLeast(done, appliedIndex) : done;
    } catch (error) {
      const isReplaced = named !== this.#named.find(request.database);
      if (isCode(error, "quarantined")) {
        if (named === undefined) throw this.#named.defaultDamage.failure;
        // Another request may have met the damage so much earlier that the file is healed.
        throw this.#named.refusal(named.id) ?? (isReplaced ? new HealingError(named.name) : error);
      }
      // A switch has aborted the query. It runs again, unless its body went to the old thread.
      const isSwitch = this.#gate.isClosed || isReplaced;
      const isAborted = isSwitch && !this.#isClosed() && isCode(error, "not_ready");
      if (!isAborted || isTransferred(request.body)) throw error;
      return await this.query(request, options);
    }
  }

  queryShort(
    request: QueryRequest,
    options: { readonly unified: boolean },
  ): Promise<ShortReadOutcome> | undefined {
    if (this.#gate.isClosed) return undefined;
    const [{ shortReads }, { database: id }] = [this.#database().threads, request];
    if (!id && !this.#named.hasCatalog) return shortReads.query(request, options);
    const named = this.#named.find(id);
    if (id && (named === undefined || this.#named.hasFault(id))) return undefined;
    const [appliedIndex, lastIndex] = [this.#appliedIndex(), named?.lastIndex ?? 0];
    return shortReads.query(request, options, this.#namedFile(id))?.then((outcome) => {
      if (outcome instanceof OperatingError || outcome?.kind !== "answer") return outcome;
      // The pool then reports the damage.
      return outcome.index < lastIndex ? undefined : withIndexAtLeast(outcome, appliedIndex);
    });
  }

  async changes(request: ChangesRequest): Promise<QueryOutcome> {
    if (this.#gate.isClosed) await this.#gate.wait();
    const { pool } = this.#database().threads;
    if (request.kind === "size") {
      return await pool.changes(request, this.#namedFile(request.database));
    }
    if (request.kind !== "stream") return await pool.changes(request);
    const isApplied = request.untilIndex <= this.#appliedIndex();
    return await pool.changes({ ...request, isApplied }, this.#namedFile(request.database));
  }

  cancelQuery(id: number): void {
    this.#database().threads.shortReads.cancel(id);
    this.#database().threads.pool.cancel(id);
  }

  setQueryTimeMs(timeMs: number | undefined): void {
    this.#database().threads.readGate.timeMs = timeMs;
  }

  failQueries(error: OperatingError): void {
    if (!this.#database().live.isRam) this.#database().threads.pool.failAll(error);
  }

  async encodeExecute(options: LargeBody): Promise<Uint8Array | undefined> {
    if (this.#gate.isClosed) await this.#gate.wait();
    return await this.#database().threads.pool.encode(options);
  }

  async openSnapshot(database?: number): Promise<ReadSnapshot> {
    if (this.#gate.isClosed) await this.#gate.wait();
    return await this.#database().threads.snapshots.open(this.#namedFile(database));
  }

  /** A reader keeps the default database open, so its requests name no file. */
  #namedFile(id = DEFAULT_DATABASE): DatabaseFile | undefined {
    return id === DEFAULT_DATABASE ? undefined : this.#named.fileOf(id);
  }
}
