/**
 * The state row, committed with every batch: the applied index, both hash chains, both clocks, the
 * counters shown in results, and the replicated settings. It is the only row of
 * `sqlite_dust_state`, a name that SQLite does not let users create.
 *
 * Invariant: the row commits in the same transaction as the effects of the entries up to its index.
 * It is written with UPDATE, never REPLACE (system table protection, Q7).
 */
import { assert, AssertionError } from "../../base/errors/assert.ts";
import {
  type EntryChain,
  entryChainText,
  parseEntryChain,
  startEntryChain,
} from "../../base/checksums/entry_chain.ts";
import { FatalError } from "../../base/errors/errors.ts";
import { logIndex, term } from "../../base/names/ids.ts";
import { NO_EXTENSIONS } from "../../command/extension_list.ts";
import { FEATURE_LEVEL_CONNECTIONS } from "../../command/feature_level.ts";
import { encodeMemberTable, type MemberTable, NO_MEMBERS } from "../../command/member_table.ts";
import type { AppliedState } from "../../node/ports/apply.ts";
import type { Connection } from "../../sqlite/connection.ts";
import { beginWithChecksums } from "../../sqlite/page_checksums.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { SOFT_LIMIT_STEPS_DEFAULT } from "../shared/determinism/replicated_limits.ts";
import { DamagedFile } from "../shared/files/file_damage.ts";
import { createMembers, MEMBER_TABLE, MemberWriter, readMembers } from "./member_record.ts";
import type { ForeignKeyDefaults } from "../sql/connection_settings.ts";
import type { InternalStatement, SqlSession } from "../sql/sql_session.ts";
import { levelRulesOf } from "../shared/determinism/apply_rules.ts";

const FORMAT_VERSION = 5;
/** The same tables, in a file that has only some of the log's entries (D9). */
const FORMAT_VERSION_CATALOG = 6;
const NOTHING = new Uint8Array(0);

/** In the same order as the fields of `StateRecord`. */
const COLUMNS = `applied_index, applied_term, entry_chain, result_chain, last_time_ms,
  last_insert_id, rows_affected, last_write_index, foreign_keys, soft_limit_steps, log_clock_ms,
  feature_level, changes_until_ms, extensions, next_extensions,
  extensions_replaced_at`;

const CREATE = `CREATE TABLE sqlite_dust_state(
  id INTEGER PRIMARY KEY CHECK(id=1), format INTEGER NOT NULL, cluster_id BLOB NOT NULL,
  genesis BLOB NOT NULL, configuration BLOB NOT NULL, next_node_id INTEGER NOT NULL,
  applied_index INTEGER NOT NULL, applied_term INTEGER NOT NULL, entry_chain TEXT NOT NULL,
  result_chain TEXT NOT NULL, last_time_ms INTEGER NOT NULL, last_insert_id INTEGER NOT NULL,
  rows_affected INTEGER NOT NULL, last_write_index INTEGER NOT NULL, foreign_keys INTEGER NOT NULL,
  soft_limit_steps INTEGER NOT NULL, log_clock_ms INTEGER NOT NULL, feature_level INTEGER NOT NULL,
  changes_until_ms INTEGER NOT NULL, extensions TEXT NOT NULL,
  next_extensions TEXT,
  extensions_replaced_at INTEGER NOT NULL)`;

/** The fields that change from batch to batch. */
export interface StateRecord {
  appliedIndex: number;
  appliedTerm: number;
  entryChain: EntryChain;
  /** Hash of all entries' results, whether or not a client waits (consistency check, V1). */
  resultChain: EntryChain;
  /** The time of the last entry. Ordinary entries never move it back (replicated time, T1). */
  lastTimeMs: number;
  /** Reported for statements that set neither value, as in rqlite's API. */
  lastInsertId: number | bigint;
  rowsAffected: number;
  /** Index of the last entry that may have changed the database. */
  lastWriteIndex: number;
  /** Replicated settings. The first two are `ForeignKeyDefaults`, and share a column. */
  foreignKeys: boolean;
  connectionForeignKeys: boolean;
  softLimitSteps: number;
  /** The log clock: the sum of the time between entries, capped per entry (replicated time, T1). */
  logClockMs: number;
  /** The cluster's feature level (F1). */
  featureLevel: number;
  /** When CDC capture expires, on the log clock; 0 while capture is off. */
  changesUntilMs: number;
  /** The SQLite extensions that every connection loads (command/extension_list.ts). */
  extensions: string;
  /**
   * A requested replacement list that is still pending (main/writes/extensions.ts); null for none.
   */
  nextExtensions: string | null;
  /** Index of the last entry that replaced extensions or whose change was rejected; 0 for none. */
  extensionsReplacedAt: number;
  /** Set once the file has passed over the entries of another database. */
  needsCatalog?: true;
}

/** The fields that follow from the log without running SQL. */
export type Position = Pick<
  StateRecord,
  "appliedIndex" | "appliedTerm" | "entryChain" | "lastTimeMs" | "logClockMs" | "featureLevel"
>;

export function positionOf(record: StateRecord): Position {
  const { appliedIndex, appliedTerm, entryChain, lastTimeMs, logClockMs, featureLevel } = record;
  return { appliedIndex, appliedTerm, entryChain, lastTimeMs, logClockMs, featureLevel };
}

/** The record of an empty database. */
export function firstRecord(position: Position, settings: {
  readonly clusterId: Uint8Array;
  readonly foreignKeys: boolean;
  readonly softLimitSteps?: number | undefined;
}): StateRecord {
  return {
    ...position,
    resultChain: startEntryChain(settings.clusterId),
    lastInsertId: 0,
    rowsAffected: 0,
    lastWriteIndex: 0,
    foreignKeys: settings.foreignKeys,
    connectionForeignKeys: position.featureLevel >= FEATURE_LEVEL_CONNECTIONS,
    softLimitSteps: settings.softLimitSteps ?? SOFT_LIMIT_STEPS_DEFAULT,
    changesUntilMs: 0,
    extensions: NO_EXTENSIONS,
    nextExtensions: null,
    extensionsReplacedAt: 0,
  };
}

/** The fields that rarely or never change. */
export interface StateIdentity {
  readonly clusterId: Uint8Array;
  /** The cluster's genesis record (command/genesis.ts). Empty if no node can join. */
  readonly genesis: Uint8Array;
  readonly configuration: Uint8Array;
  readonly members: MemberTable;
}

/** The `StateIdentity` of a new database. Without members, no node can join it. */
export type InitialIdentity =
  & Pick<StateIdentity, "clusterId" | "configuration">
  & Partial<Pick<StateIdentity, "genesis" | "members">>;

/** Derives the applied state from the state row. */
export function appliedState(
  { record, identity }: { readonly record: StateRecord; readonly identity: StateIdentity },
): AppliedState {
  return {
    index: logIndex(record.appliedIndex),
    term: term(record.appliedTerm),
    entryChain: entryChainText(record.entryChain),
    configuration: identity.configuration,
    members: encodeMemberTable(identity.members),
  };
}

/** Creates the system tables in a new database. Call before enabling defensive mode. */
export function createState(
  connection: Connection,
  state: { readonly record: StateRecord; readonly identity: InitialIdentity },
): void {
  const { record, identity } = state;
  if (levelRulesOf(record.featureLevel).addsChecksums) beginWithChecksums(connection);
  else connection.exec("BEGIN");
  // The placeholder reserves page 2 and then frees it, so that the first user table gets it, as
  // rqlite clients that compare `rootpage` expect.
  connection.exec("CREATE TABLE placeholder(x)");
  setSwitches(connection, { writableSchema: true });
  connection.exec(CREATE);
  for (const sql of [MEMBER_TABLE, CDC_TABLE, ...DEDUP_TABLES]) connection.exec(sql);
  setSwitches(connection, { writableSchema: false });
  connection.exec("DROP TABLE placeholder");
  const { clusterId, configuration, genesis = NOTHING, members = NO_MEMBERS } = identity;
  connection.query(
    `INSERT INTO sqlite_dust_state(id, format, cluster_id, genesis, configuration, next_node_id,
        ${COLUMNS})
      VALUES(1, ${FORMAT_VERSION}, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`,
    clusterId,
    genesis,
    configuration,
    members.nextNodeId,
    ...columnValues(record),
  );
  createMembers(connection, members.members);
  connection.exec("COMMIT");
}

/** Reads the row. @throws {FatalError} if it is missing or invalid, or has a different format version. */
export function readState(
  connection: Connection,
): { readonly record: StateRecord; readonly identity: StateIdentity } {
  try {
    return readRow(connection);
  } catch (error) {
    if (!(error instanceof AssertionError)) throw error;
    throw new DamagedFile(connection.path, `Dust's state row is invalid (${error.message})`);
  }
}

function readRow(connection: Connection): ReturnType<typeof readState> {
  const format = readFormat(connection);
  const [row = []] = connection.query(
    `SELECT cluster_id, genesis, configuration, next_node_id, ${COLUMNS} FROM sqlite_dust_state`,
  );
  const [clusterId, genesis, configuration, nextNodeId, ...values] = row;
  assert(clusterId instanceof Uint8Array, "readState: cluster id is not a blob");
  assert(genesis instanceof Uint8Array, "readState: genesis is not a blob");
  assert(configuration instanceof Uint8Array, "readState: configuration is not a blob");
  const members = { nextNodeId: Number(nextNodeId), members: readMembers(connection) };
  const [
    index,
    term,
    entryChain,
    resultChain,
    time,
    insertId,
    rows,
    writeIndex,
    keys,
    steps,
    clock,
    level,
    changesUntil,
    extensions,
    nextExtensions,
    replacedAt,
  ] = values;
  return {
    identity: { clusterId, genesis, configuration, members },
    record: {
      appliedIndex: Number(index),
      appliedTerm: Number(term),
      entryChain: parseEntryChain(String(entryChain)),
      resultChain: parseEntryChain(String(resultChain)),
      lastTimeMs: Number(time),
      lastInsertId: typeof insertId === "bigint" ? insertId : Number(insertId),
      rowsAffected: Number(rows),
      lastWriteIndex: Number(writeIndex),
      ...foreignKeyDefaults(Number(keys)),
      softLimitSteps: Number(steps),
      logClockMs: Number(clock),
      featureLevel: Number(level),
      changesUntilMs: Number(changesUntil),
      extensions: String(extensions),
      nextExtensions: typeof nextExtensions === "string" ? nextExtensions : null,
      extensionsReplacedAt: Number(replacedAt),
      ...format === FORMAT_VERSION_CATALOG && { needsCatalog: true },
    },
  };
}

function readFormat(connection: Connection): number {
  const [[format] = []] = connection.query("SELECT format FROM sqlite_dust_state WHERE id=1");
  if (format === undefined) throw new DamagedFile(connection.path, "Dust's state row is missing");
  if (format !== FORMAT_VERSION && format !== FORMAT_VERSION_CATALOG) {
    throw new FatalError(
      65,
      `Cannot use ${connection.path}: it has database format ${format}, and this build reads ${FORMAT_VERSION} and ${FORMAT_VERSION_CATALOG}`,
    );
  }
  return format;
}

/** Decodes the column `foreign_keys`. Bit 2 is set only in clusters founded at feature level 2. */
export function foreignKeyDefaults(column: number): ForeignKeyDefaults {
  return { foreignKeys: (column & 1) !== 0, connectionForeignKeys: (column & 2) !== 0 };
}

/** Writes the row within a batch's transaction; its statements are prepared once. */
export class StateWriter {
  readonly #update: InternalStatement;
  readonly #configure: InternalStatement;
  readonly #markCatalog: InternalStatement;
  readonly #members: MemberWriter;

  constructor(session: SqlSession) {
    const names = COLUMNS.split(",").map((name) => `${name.trim()}=?`).join(",");
    this.#update = session.own(`UPDATE sqlite_dust_state SET ${names} WHERE id=1`);
    this.#configure = session.ownLazily("UPDATE sqlite_dust_state SET configuration=? WHERE id=1");
    this.#markCatalog = session.ownLazily(
      `UPDATE sqlite_dust_state SET format=${FORMAT_VERSION_CATALOG}`,
    );
    this.#members = new MemberWriter(session);
  }

  /** @throws {SqliteError} like any write. */
  write(record: StateRecord): void {
    this.#update.run(...columnValues(record));
  }

  /** Moves `record` over the entries of other databases. @throws {SqliteError} like any write. */
  adopt(record: StateRecord, position: Position): void {
    if (record.needsCatalog !== true) this.#markCatalog.run();
    Object.assign(record, position).needsCatalog = true;
  }

  /** @throws {SqliteError} like any write. */
  writeConfiguration(configuration: Uint8Array): void {
    this.#configure.run(configuration);
  }

  /**
   * Writes an encoded member table.
   * @returns the ids of removed members.
   * @throws {SqliteError} like any write.
   */
  writeMembers(members: Uint8Array): readonly number[] {
    return this.#members.write(members);
  }
}

function columnValues(record: StateRecord): (number | bigint | string | null)[] {
  return [
    record.appliedIndex,
    record.appliedTerm,
    entryChainText(record.entryChain),
    entryChainText(record.resultChain),
    record.lastTimeMs,
    record.lastInsertId,
    record.rowsAffected,
    record.lastWriteIndex,
    (record.foreignKeys ? 1 : 0) | (record.connectionForeignKeys ? 2 : 0),
    record.softLimitSteps,
    record.logClockMs,
    record.featureLevel,
    record.changesUntilMs,
    record.extensions,
    record.nextExtensions,
    record.extensionsReplacedAt,
  ];
}

/** Used by cdc_store.ts. `content` comes last, so that a query for sizes does not read it. */
const CDC_TABLE =
  `CREATE TABLE sqlite_dust_change(raft_index INTEGER PRIMARY KEY, kind INTEGER NOT NULL,
    time_ms INTEGER NOT NULL, size_bytes INTEGER NOT NULL, total_bytes INTEGER NOT NULL,
    content BLOB NOT NULL)`;

/** Used by dedup_store.ts. */
const DEDUP_TABLES: readonly string[] = [
  `CREATE TABLE sqlite_dust_key(user TEXT NOT NULL, key TEXT NOT NULL, request TEXT NOT NULL,
    raft_index INTEGER NOT NULL, outcome INTEGER NOT NULL, answer TEXT NOT NULL,
    PRIMARY KEY(user, key)) WITHOUT ROWID`,
  `CREATE TABLE sqlite_dust_key_age(number INTEGER PRIMARY KEY, clock_ms INTEGER NOT NULL,
    size_bytes INTEGER NOT NULL, total_bytes INTEGER NOT NULL, user TEXT NOT NULL, key TEXT NOT NULL)`,
  `CREATE TABLE sqlite_dust_session(node_id INTEGER PRIMARY KEY, boot_nonce TEXT NOT NULL,
    opened_index INTEGER NOT NULL, lowest INTEGER NOT NULL, used_index INTEGER NOT NULL)`,
  `CREATE TABLE sqlite_dust_answer(node_id INTEGER NOT NULL, sequence INTEGER NOT NULL,
    raft_index INTEGER NOT NULL, outcome INTEGER NOT NULL, answer TEXT NOT NULL,
    PRIMARY KEY(node_id, sequence)) WITHOUT ROWID`,
];
