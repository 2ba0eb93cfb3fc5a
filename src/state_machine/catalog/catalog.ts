/**
 * The catalog (D9): what follows from the log without running SQL. It has the node's position, what
 * each database's file adopts before it applies an entry, and the list of named databases.
 */
import { assertDefined } from "../../base/errors/assert.ts";
import { INITIAL_SETTINGS } from "../../base/names/named_database.ts";
import type { CreateDatabaseCommand } from "../../command/command.ts";
import { advancesTime, ELAPSED_MS_MAX, KIND, UNIX_MS_MAX } from "../../command/command_format.ts";
import { CommandReader } from "../../command/command_reader.ts";
import { decodeMemberTable } from "../../command/member_table.ts";
import type { NamedDatabase } from "../../node/ports/named_databases.ts";
import type { ChangeFileOptions } from "../../sqlite/hooks/change_file.ts";
import { CHANGES_KEPT_MS } from "../shared/determinism/replicated_limits.ts";
import type { SharedRetention } from "../system_tables/cdc_retention.ts";
import { nonceText, type OpenSession } from "../system_tables/dedup_store.ts";
import { type Position, positionOf, type StateRecord } from "../system_tables/state_record.ts";
import type { ApplyBatch } from "../shared/apply_batch.ts";
import { CatalogRequests, type RequestsRecord } from "./catalog_requests.ts";

export interface CatalogDatabase extends NamedDatabase {
  /** That of its create command. */
  readonly nonce: string;
  /** In a replay: the load or fork whose file the history lacks, and the last entry before it, if any. */
  readonly lost?: { readonly index: number; readonly lastIndex: number } | undefined;
  /** Set while this node has no file for it (healing, V3). It is never saved. */
  readonly outage?: Outage | undefined;
}

export interface Outage {
  readonly cause: string;
  /** An entry up to this one is known to replace the file or to drop the database; 0 if none is. */
  readonly endIndex: number;
}

/** A catalog as plain data. The names are the keys on disk. */
export interface CatalogRecord {
  readonly position: Position;
  readonly configuration: Uint8Array;
  readonly members: Uint8Array;
  readonly sessions: readonly OpenSession[];
  readonly retention?: SharedRetention | undefined;
  readonly requests?: RequestsRecord;
  readonly lastId: number;
  readonly databases: readonly CatalogDatabase[];
}

/** The replay of a history runs only the entries of `database`, or of all if that is undefined. */
export interface ReplayScope {
  readonly database: string | undefined;
  /** Where the changes of `database` are recorded. */
  readonly recording?: Recording | undefined;
}

export interface Recording extends ChangeFileOptions {
  /** The first entry to record. */
  readonly fromIndex: number;
}

export interface CatalogChange {
  readonly kind: "created" | "loaded" | "configured" | "lost" | "dropped";
  readonly database: CatalogDatabase;
}

export class Catalog {
  readonly position: Position;
  /** Each of these three is replaced when it changes. */
  configuration: Uint8Array;
  members: Uint8Array;
  sessions: readonly OpenSession[];
  retention: SharedRetention | undefined;
  readonly requests: CatalogRequests;
  #lastId: number;
  readonly #byId = new Map<number, CatalogDatabase>();
  readonly #byName = new Map<string, CatalogDatabase>();
  readonly #reader = new CommandReader();

  constructor(record: CatalogRecord) {
    this.position = { ...record.position };
    this.configuration = record.configuration;
    this.members = record.members;
    this.sessions = record.sessions;
    this.retention = record.retention;
    this.requests = new CatalogRequests(record.requests);
    this.#lastId = record.lastId;
    for (const database of record.databases) this.add({ ...database });
  }

  get size(): number {
    return this.#byId.size;
  }

  /** A copy, which later entries do not change. A lost database is as it was before. */
  capture(): CatalogRecord {
    const { configuration, members, sessions, retention } = this;
    const databases = Array.from(
      this.#byId.values(),
      ({ lost, ...database }) => ({
        ...database,
        lastIndex: lost?.lastIndex ?? database.lastIndex,
      }),
    )
      .filter(({ lastIndex }) => lastIndex > 0);
    const [position, requests] = [{ ...this.position }, this.requests.capture()];
    return {
      position,
      configuration,
      members,
      sessions,
      retention,
      ...requests && { requests },
      lastId: this.#lastId,
      databases,
    };
  }

  get(id: number): CatalogDatabase | undefined {
    return this.#byId.get(id);
  }

  named(name: string): CatalogDatabase | undefined {
    return this.#byName.get(name);
  }

  /** The database that the next entry would create. */
  plan(
    { name, nonce, loadedFile, settings = { ...INITIAL_SETTINGS, epoch: nonce } }:
      CreateDatabaseCommand,
  ): CatalogDatabase {
    const index = this.position.appliedIndex + 1;
    const file = {
      fileIndex: index,
      lastIndex: index,
      isLoaded: loadedFile !== undefined,
      sizeBytes: 0,
    };
    return { id: this.#lastId + 1, name, nonce, settings, ...file };
  }

  add(database: CatalogDatabase): void {
    this.#byId.set(database.id, database);
    this.#byName.set(database.name, database);
    this.#lastId = Math.max(this.#lastId, database.id);
  }

  remove({ id, name }: CatalogDatabase): void {
    this.#byId.delete(id);
    this.#byName.delete(name);
  }

  /** The position after the next entry. */
  positionAfter(batch: ApplyBatch, at: number): Position {
    const next = {
      ...this.position,
      appliedIndex: batch.index(at),
      appliedTerm: batch.term(at),
      entryChain: batch.chain(at, this.position.entryChain),
    };
    if (!batch.isCommand(at)) return next;
    const { kind, elapsedMs, nowMs, featureLevel } = batch.open(at, this.#reader);
    this.#reader.close();
    const timeMs = Math.min(nowMs, UNIX_MS_MAX);
    next.logClockMs += Math.min(elapsedMs, ELAPSED_MS_MAX);
    if (advancesTime(kind)) next.lastTimeMs = Math.max(next.lastTimeMs, timeMs);
    if (kind === KIND.setTime) next.lastTimeMs = timeMs;
    if (kind === KIND.raiseLevel) next.featureLevel = Math.max(next.featureLevel, featureLevel);
    return next;
  }

  /** Passes the next entry, whether its file has just applied it or had it already. */
  advance(batch: ApplyBatch, at: number): void {
    Object.assign(this.position, this.positionAfter(batch, at));
    const database = this.#byId.get(batch.database(at));
    if (database !== undefined) database.lastIndex = batch.index(at);
    if (batch.kind(at) === KIND.openSession) this.#openSession(batch.open(at, this.#reader));
    if (batch.kind(at) === KIND.retainChanges) {
      const { sinceMs } = batch.open(at, this.#reader);
      this.retention = { sinceMs, untilMs: this.position.logClockMs + CHANGES_KEPT_MS };
    }
    this.configuration = batch.configuration(at)?.slice() ?? this.configuration;
    const members = batch.members(at);
    if (members !== undefined) this.#setMembers(members.slice());
  }

  /**
   * Takes the position and the members from a file that has had every entry, so that no entry is hashed
   * twice. The sessions and the retention stay in that file until another database needs them.
   */
  moveTo(
    file: Pick<Catalog, "configuration" | "members"> & { readonly record: StateRecord },
  ): void {
    Object.assign(this.position, positionOf(file.record));
    this.configuration = file.configuration;
    this.members = file.members;
  }

  /** By the rule of `DedupStore.openSession`, which gives the entry's result. */
  #openSession(command: CommandReader): void {
    const [nodeId, bootNonce] = [command.sessionNodeId, nonceText(command)];
    const present = this.sessions.find((session) => session.nodeId === nodeId);
    if (present?.bootNonce === bootNonce || command.seenIndex < (present?.openedIndex ?? 0)) return;
    const others = this.sessions.filter((session) => session !== present);
    this.sessions = [...others, { nodeId, bootNonce, openedIndex: this.position.appliedIndex }];
  }

  #setMembers(members: Uint8Array): void {
    const gone = nodeIdsOf(this.members).difference(nodeIdsOf(members));
    this.members = members;
    this.sessions = this.sessions.filter(({ nodeId }) => !gone.has(nodeId));
  }
}

/** The database after a load at `index`. */
export function loadedAt(database: CatalogDatabase, index: number): CatalogDatabase {
  return {
    ...database,
    fileIndex: index,
    lastIndex: index,
    isLoaded: true,
    sizeBytes: 0,
    lost: undefined,
    outage: undefined,
  };
}

function nodeIdsOf(table: Uint8Array): Set<number> {
  const { members } = assertDefined(decodeMemberTable(table), "Catalog: no member table");
  return new Set(members.map(({ nodeId }) => nodeId));
}
