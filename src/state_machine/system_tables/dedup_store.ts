/**
 * Exactly-once writes: forwarded-write deduplication (X1), idempotency keys (X2) and request ids (X3).
 * The store is consulted before an entry runs and updated in the same transaction, so an entry's effects
 * and its record commit atomically. Its content is determined by the log alone.
 *
 *   sqlite_dust_key       (user, key) -> request hash, index, result; see also recent_ids.ts
 *   sqlite_dust_key_age   the same keys in log order, without gaps: the difference between numbers
 *                         gives the count, and between running totals the size in bytes
 *   sqlite_dust_session   a forwarding process, its lowest outstanding sequence number, and the
 *                         entry that last raised that number
 *   sqlite_dust_answer    (node, sequence) -> index, result; from the lowest outstanding one on
 *
 * Keys expire by replicated time (T1), oldest first and never early: a full table rejects new keys.
 * The error messages in this file are replicated results and must not change.
 */
import { assert } from "../../base/errors/assert.ts";
import { entryChainText, nextEntryChain } from "../../base/checksums/entry_chain.ts";
import { FLAG } from "../../command/command_format.ts";
import { FORMAT } from "../../command/request.ts";
import type { CommandReader } from "../../command/command_reader.ts";
import type { EntryResult } from "../../node/ports/apply.ts";
import type { Connection } from "../../sqlite/connection.ts";
import {
  KEY_AGE_MS_MAX,
  KEY_OVERHEAD_BYTES,
  KEYS_BYTES_MAX,
  KEYS_COUNT_MAX,
  KEYS_EXPIRED_AT_ONCE,
  SESSION_OUTSTANDING_MAX,
  SESSIONS_MAX,
} from "../shared/determinism/replicated_limits.ts";
import type { InternalStatement } from "../sql/sql_session.ts";
import type { StoreContext } from "./store_context.ts";
import { COMMITTED, LOOKUP } from "../../command/deduplication.ts";
import { RecentIds } from "./recent_ids.ts";
import { keep, OUTCOME, repeat, type StoredResult, type StoredRow } from "./stored_result.ts";

const NAMED = FLAG.key | FLAG.session;
/** The flags that are part of a request's identity. */
const REQUEST_FLAGS = FLAG.transaction | FLAG.rows | FLAG.lastWriteIndexMax;

const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

/** Stands for the user of a request id that has no time. No user's name has a colon. */
const ID_USER = "::";

const COMMA = 0x2c;

const KEY_REUSED: EntryResult = {
  error: "Idempotency-Key was used before, with another request",
  code: "key_reused",
};

/** Its sender looks the outcome up. */
const DECIDED: EntryResult = {
  error: "Another attempt has ended this transaction",
  code: "outcome_unknown",
};

const FORGOTTEN: EntryResult = {
  error:
    "Cannot apply the write: its Idempotency-Key is too old to tell whether it was applied before",
  code: "outcome_unknown",
};

/** It would be forgotten before it counts as old. */
const FROM_THE_FUTURE: EntryResult = {
  error:
    "Invalid Idempotency-Key: its time is ahead of the cluster's; take the time from Dust-Time",
  code: "bad_request",
};

const LOOKUP_TAGS: Readonly<Record<number, string>> = {
  [OUTCOME.results]: LOOKUP.applied,
  [OUTCOME.error]: LOOKUP.failed,
  [OUTCOME.tooLarge]: LOOKUP.tooLarge,
};

/** A summary of the stored keys, computed from the oldest and the newest. */
interface KeyRange {
  readonly count: number;
  readonly sizeBytes: number;
  readonly oldestMs: number;
  readonly lastNumber: number;
  readonly totalBytes: number;
}

/** The session of a forwarding process, which is the same for all databases. */
export interface OpenSession {
  readonly nodeId: number;
  readonly bootNonce: string;
  readonly openedIndex: number;
}

/** What this database has stored of it. */
interface Session extends Omit<OpenSession, "nodeId"> {
  lowest: number;
  /** The highest sequence number with a stored result; -1 for none. */
  highest: number;
}

const NO_KEYS: KeyRange = {
  count: 0,
  sizeBytes: 0,
  oldestMs: Infinity,
  lastNumber: 0,
  totalBytes: 0,
};

const ADD_SESSION = "INSERT INTO sqlite_dust_session VALUES(?, ?, ?, 0, ?)";

/** Makes a new file refuse the writes of these sessions, which a lost file may have applied already. */
export function closeSessions(connection: Connection, sessions: readonly OpenSession[]): void {
  for (const { nodeId, openedIndex } of sessions) {
    // No process has this nonce, and `adopt` keeps the row until the node opens another session.
    connection.query(ADD_SESSION, nodeId, "", openedIndex, openedIndex);
  }
}

/** One per writer. */
export class DedupStore {
  readonly #context: StoreContext;
  readonly #statements: Statements;
  readonly #recent: RecentIds;
  /** Cached from the tables, including the open transaction. Undefined if not loaded. */
  #range: KeyRange | undefined;
  /** Cached sessions that have written since the last rollback, by node id. */
  readonly #sessions = new Map<number, Session>();
  #adopted: readonly OpenSession[] | undefined;

  constructor(context: StoreContext) {
    this.#context = context;
    this.#statements = new Statements(context);
    this.#recent = new RecentIds(context);
  }

  /** @see RecentIds.sizeBytes */
  get recentIdBytes(): number {
    return this.#recent.sizeBytes;
  }

  /** Clears the caches. Must be called after a rollback. */
  forget(): void {
    this.#range = this.#adopted = undefined;
    this.#sessions.clear();
    this.#recent.forget();
  }

  /** Whether the reader's current command has a deduplication id. */
  isDeduplicated(reader: CommandReader): boolean {
    return (reader.flags & NAMED) !== 0;
  }

  /**
   * Looks up the earlier result of a deduplicated command. Only a lookup with a note changes anything.
   * @returns that result or a rejection; undefined if the command should run.
   */
  find(reader: CommandReader, index: number): EntryResult | undefined {
    if (reader.hasRequestId) {
      return reader.statementCount === 0 ? this.#lookUp(reader, index) : this.#findRequest(reader);
    }
    return (reader.flags & FLAG.key) !== 0 ? this.#findKey(reader) : this.#findSession(reader);
  }

  /** Stores the result of a command that `find` admitted and that ran as entry `index`. */
  remember(
    reader: CommandReader,
    { index, answer }: { readonly index: number; readonly answer: EntryResult },
  ): void {
    if (!reader.hasRequestId) {
      if ((reader.flags & FLAG.key) === 0) this.#rememberSession(reader, keep(index, answer));
      else this.#rememberKey(names(reader), requestHash(reader), keep(index, answer));
    } else if (reader.replay === undefined) {
      this.#rememberRequest(reader, requestHash(reader), keep(index, answer));
    } else if (answer === COMMITTED) {
      // After a commit that has failed, another entry may try again (F6).
      this.#rememberRequest(reader, "", keep(index, noteOf(reader)));
    }
  }

  /**
   * Opens a session, replacing the node's previous one. Idempotent.
   * @returns the entry's result.
   */
  openSession(reader: CommandReader, index: number): EntryResult {
    const { sessionNodeId: nodeId } = reader;
    const nonce = nonceText(reader);
    const present = this.#session(nodeId);
    if (present?.bootNonce === nonce) return "[]";
    // A stale request, sent before the current session began by a process that has since exited.
    if (present !== undefined && reader.seenIndex < present.openedIndex) {
      return refusal("Cannot open session: its node has a later one");
    }
    this.dropSession(nodeId);
    this.#evictSessionIfFull();
    this.#statements.addSession.run(nodeId, nonce, index, index);
    return "[]";
  }

  /** Deletes a node's session, so its in-flight writes are rejected. Node ids are never reused. */
  dropSession(nodeId: number): void {
    this.#sessions.delete(nodeId);
    this.#statements.dropAnswers.run(nodeId, Number.MAX_SAFE_INTEGER);
    this.#statements.dropSession.run(nodeId);
  }

  sessions(): readonly OpenSession[] {
    return this.#statements.sessions.rows().map(([nodeId, bootNonce, openedIndex]) => (
      { nodeId: Number(nodeId), bootNonce: String(bootNonce), openedIndex: Number(openedIndex) }
    ));
  }

  /** Makes the sessions of a named database those of the catalog. */
  adopt(sessions: readonly OpenSession[]): void {
    if (sessions === this.#adopted) return;
    for (const { nodeId, openedIndex } of this.sessions()) {
      if (sessions.every((each) => each.openedIndex !== openedIndex)) this.dropSession(nodeId);
    }
    for (const { nodeId, bootNonce, openedIndex } of sessions) {
      if (this.#session(nodeId) !== undefined) continue;
      this.#statements.addSession.run(nodeId, bootNonce, openedIndex, openedIndex);
    }
    this.#adopted = sessions;
  }

  #findRequest(reader: CommandReader): EntryResult | undefined {
    const seen = this.#seen(reader);
    if (seen === undefined) {
      return reader.sinceMs === 0 ? this.#refusalIfFull() : this.#refusalIfAhead(reader);
    }
    if (seen === "forgotten") return FORGOTTEN;
    if (reader.replay !== undefined) return DECIDED;
    // A lookup has stored an error without a hash.
    const isSame = seen[3] === "" ? seen[1] === OUTCOME.error : seen[3] === requestHash(reader);
    return isSame ? repeat(seen) : KEY_REUSED;
  }

  #lookUp(reader: CommandReader, ownIndex: number): EntryResult {
    const [seen, note] = [this.#seen(reader), noteOf(reader)];
    if (seen === "forgotten") return LOOKUP.forgotten;
    if (seen !== undefined) {
      const [index, outcome, answer] = seen;
      return { results: `${LOOKUP_TAGS[Number(outcome)]}${answer}`, index: Number(index) };
    }
    const refusal = this.#refusalIfAhead(reader);
    if (refusal !== undefined) return refusal;
    if (this.#asksForAny(reader)) return LOOKUP.none + this.#context.record.lastTimeMs;
    if (note === "") return LOOKUP.none;
    this.#rememberRequest(reader, "", keep(ownIndex, { error: note }));
    return LOOKUP.failed + note;
  }

  #seen(reader: CommandReader): StoredRow | "forgotten" | undefined {
    const id = idOf(reader);
    if (reader.sinceMs === 0) return this.#statements.key.rows(...this.#namesOf(id))[0];
    return this.#asksForAny(reader)
      ? this.#recent.findAny(id.slice(0, -1), reader.sinceMs)
      : this.#recent.find(id, reader.sinceMs);
  }

  /** @see anyPositionOf */
  #asksForAny(reader: CommandReader): boolean {
    return this.#context.rules.checksIds === true && reader.bytes[reader.keyTo - 1] === COMMA;
  }

  #refusalIfAhead({ sinceMs }: CommandReader): EntryResult | undefined {
    const { rules, record } = this.#context;
    return rules.checksIds && sinceMs > record.lastTimeMs ? FROM_THE_FUTURE : undefined;
  }

  /** The row of an id without a time. One without a position is a key, a colon and a user. */
  #namesOf(id: string): [user: string, key: string] {
    if (!this.#context.rules.checksIds || id.includes(",")) return [ID_USER, id];
    const at = id.lastIndexOf(":");
    return [id.slice(at + 1), id.slice(0, at)];
  }

  #rememberRequest(reader: CommandReader, request: string, result: StoredResult): void {
    if (reader.sinceMs === 0) this.#rememberKey(this.#namesOf(idOf(reader)), request, result);
    else this.#recent.add(idOf(reader), { request, result, draw: reader.seedLow });
  }

  #findKey(reader: CommandReader): EntryResult | undefined {
    const [seen] = this.#statements.key.rows(...names(reader));
    if (seen === undefined) return this.#refusalIfFull();
    return seen[3] === requestHash(reader) ? repeat(seen) : KEY_REUSED;
  }

  #refusalIfFull(): EntryResult | undefined {
    this.#range ??= this.#readRange();
    const { count, sizeBytes, oldestMs } = this.#range;
    const isFull = count >= KEYS_COUNT_MAX || sizeBytes >= KEYS_BYTES_MAX;
    if (!isFull || this.#isExpired(oldestMs)) return undefined;
    const error = `Cannot take another Idempotency-Key: ${count} are remembered, all in use`;
    return { error, code: "keys_full" };
  }

  #rememberKey([user, key]: readonly [string, string], request: string, entry: StoredResult): void {
    const { addKey, addKeyAge } = this.#statements;
    const range = this.#range ?? this.#readRange();
    const { logClockMs } = this.#context.record;
    const sizeBytes = KEY_OVERHEAD_BYTES + user.length + key.length + entry.sizeBytes;
    addKey.run(user, key, request, entry.index, entry.outcome, entry.text);
    const lastNumber = range.lastNumber + 1;
    const totalBytes = range.totalBytes + sizeBytes;
    addKeyAge.run(lastNumber, logClockMs, sizeBytes, totalBytes, user, key);
    this.#range = {
      count: range.count + 1,
      sizeBytes: range.sizeBytes + sizeBytes,
      oldestMs: Math.min(range.oldestMs, logClockMs),
      lastNumber,
      totalBytes,
    };
    if (this.#isExpired(range.oldestMs)) this.#expireKeys();
  }

  #readRange(): KeyRange {
    const [ends] = this.#statements.keyEnds.rows();
    if (ends === undefined) return NO_KEYS;
    const [first, oldestMs, before, last, total] = ends.map(Number);
    assert(first !== undefined && oldestMs !== undefined, "DedupStore: no first key");
    assert(before !== undefined && last !== undefined, "DedupStore: no last key");
    assert(
      total !== undefined && total >= before && last >= first,
      "DedupStore: key range is inconsistent",
    );
    return {
      count: last - first + 1,
      sizeBytes: total - before,
      oldestMs,
      lastNumber: last,
      totalBytes: total,
    };
  }

  #isExpired(createdMs: number): boolean {
    return createdMs <= this.#context.record.logClockMs - KEY_AGE_MS_MAX;
  }

  /** Deletes a few keys per new key, so that expiry keeps up and no entry bears the whole cost. */
  #expireKeys(): void {
    const { oldestKeys, dropKey, dropKeyAge } = this.#statements;
    this.forget();
    for (const [number, createdMs, user, key] of oldestKeys.rows(KEYS_EXPIRED_AT_ONCE)) {
      if (!this.#isExpired(Number(createdMs))) return;
      dropKey.run(String(user), String(key));
      dropKeyAge.run(Number(number));
    }
  }

  #findSession(reader: CommandReader): EntryResult | undefined {
    const { sessionNodeId: nodeId, sequence } = reader;
    const session = this.#session(nodeId);
    if (session === undefined || session.bootNonce !== nonceText(reader)) {
      return refusal("Cannot apply forwarded write: its session is not known");
    }
    if (sequence < session.lowest) {
      return refusal("Cannot apply forwarded write: its sender has given it up");
    }
    if (sequence <= session.highest) {
      const [seen] = this.#statements.answer.rows(nodeId, sequence);
      if (seen !== undefined) return repeat(seen);
    }
    if (sequence - Math.max(session.lowest, reader.lowestOutstanding) >= SESSION_OUTSTANDING_MAX) {
      const error = "Cannot apply forwarded write: its session has too many that are not answered";
      return { error, code: "overloaded" };
    }
    return undefined;
  }

  #rememberSession(reader: CommandReader, entry: StoredResult): void {
    const { sessionNodeId: nodeId, sequence, lowestOutstanding } = reader;
    const { raiseLowest, dropAnswers, addAnswer } = this.#statements;
    const session = this.#session(nodeId);
    assert(session !== undefined, "DedupStore: a write of an unknown session was run");
    // Writes arrive in groups that carry the same value, so most can skip this update.
    if (lowestOutstanding > session.lowest) {
      raiseLowest.run(lowestOutstanding, entry.index, nodeId);
      dropAnswers.run(nodeId, lowestOutstanding);
      session.lowest = lowestOutstanding;
    }
    addAnswer.run(nodeId, sequence, entry.index, entry.outcome, entry.text);
    session.highest = Math.max(session.highest, sequence);
  }

  #session(nodeId: number): Session | undefined {
    const known = this.#sessions.get(nodeId);
    if (known !== undefined) return known;
    const [row] = this.#statements.session.rows(nodeId);
    if (row === undefined) return undefined;
    const [bootNonce, openedIndex, lowest, highest] = row;
    const session = {
      bootNonce: String(bootNonce),
      openedIndex: Number(openedIndex),
      lowest: Number(lowest),
      highest: Number(highest),
    };
    this.#sessions.set(nodeId, session);
    return session;
  }

  /**
   * Eviction is safe, though disruptive: the node's writes are rejected and it opens a new session.
   */
  #evictSessionIfFull(): void {
    const [[count] = []] = this.#statements.sessionCount.rows();
    if (Number(count) < SESSIONS_MAX) return;
    const [[nodeId] = []] = this.#statements.idlestSession.rows();
    this.dropSession(Number(nodeId));
  }
}

/** All statements, prepared once. */
class Statements {
  readonly key: InternalStatement;
  readonly keyEnds: InternalStatement;
  readonly oldestKeys: InternalStatement;
  readonly addKey: InternalStatement;
  readonly addKeyAge: InternalStatement;
  readonly dropKey: InternalStatement;
  readonly dropKeyAge: InternalStatement;
  readonly session: InternalStatement;
  readonly sessions: InternalStatement;
  readonly sessionCount: InternalStatement;
  readonly idlestSession: InternalStatement;
  readonly addSession: InternalStatement;
  readonly raiseLowest: InternalStatement;
  readonly dropSession: InternalStatement;
  readonly answer: InternalStatement;
  readonly addAnswer: InternalStatement;
  readonly dropAnswers: InternalStatement;

  constructor({ session }: StoreContext) {
    const own = (sql: string): InternalStatement => session.ownLazily(sql);
    this.key = own(`SELECT raft_index, outcome, answer, request FROM sqlite_dust_key
      WHERE user=? AND key=?`);
    this.keyEnds = own(`SELECT a.number, a.clock_ms, a.total_bytes - a.size_bytes, b.number,
        b.total_bytes FROM sqlite_dust_key_age a, sqlite_dust_key_age b
      WHERE a.number=(SELECT min(number) FROM sqlite_dust_key_age)
        AND b.number=(SELECT max(number) FROM sqlite_dust_key_age)`);
    this.oldestKeys = own(`SELECT number, clock_ms, user, key FROM sqlite_dust_key_age
      ORDER BY number LIMIT ?`);
    this.addKey = own("INSERT INTO sqlite_dust_key VALUES(?, ?, ?, ?, ?, ?)");
    this.addKeyAge = own("INSERT INTO sqlite_dust_key_age VALUES(?, ?, ?, ?, ?, ?)");
    this.dropKey = own("DELETE FROM sqlite_dust_key WHERE user=? AND key=?");
    this.dropKeyAge = own("DELETE FROM sqlite_dust_key_age WHERE number=?");
    this.session = own(`SELECT boot_nonce, opened_index, lowest,
        ifnull((SELECT max(sequence) FROM sqlite_dust_answer a WHERE a.node_id=s.node_id), -1)
      FROM sqlite_dust_session s WHERE node_id=?`);
    this.sessions = own("SELECT node_id, boot_nonce, opened_index FROM sqlite_dust_session");
    this.sessionCount = own("SELECT count(*) FROM sqlite_dust_session");
    this.idlestSession = own(`SELECT node_id FROM sqlite_dust_session
      ORDER BY used_index, node_id LIMIT 1`);
    this.addSession = own(ADD_SESSION);
    this.raiseLowest = own(`UPDATE sqlite_dust_session SET lowest=?, used_index=?
      WHERE node_id=?`);
    this.dropSession = own("DELETE FROM sqlite_dust_session WHERE node_id=?");
    this.answer = own(`SELECT raft_index, outcome, answer FROM sqlite_dust_answer
      WHERE node_id=? AND sequence=?`);
    this.addAnswer = own("INSERT INTO sqlite_dust_answer VALUES(?, ?, ?, ?, ?)");
    this.dropAnswers = own("DELETE FROM sqlite_dust_answer WHERE node_id=? AND sequence<?");
  }
}

function names(reader: CommandReader): [user: string, key: string] {
  const { bytes, userFrom, userTo, keyFrom, keyTo } = reader;
  const user = userFrom === userTo ? "" : UTF8.decode(bytes.subarray(userFrom, userTo));
  return [user, UTF8.decode(bytes.subarray(keyFrom, keyTo))];
}

function idOf({ bytes, keyFrom, keyTo }: CommandReader): string {
  return UTF8.decode(bytes.subarray(keyFrom, keyTo));
}

function noteOf({ bytes, noteFrom, noteTo }: CommandReader): string {
  return UTF8.decode(bytes.subarray(noteFrom, noteTo));
}

export function nonceText(reader: CommandReader): string {
  return reader.bootNonce().toString(16).padStart(16, "0");
}

/**
 * Hashes everything that defines a client's request. Detects accidental key reuse, but is not
 * cryptographic.
 */
function requestHash(reader: CommandReader): string {
  const start = {
    high: reader.flags & REQUEST_FLAGS,
    low: reader.dedupFormat & ~FORMAT.bothErrors,
  };
  return entryChainText(nextEntryChain(start, {
    index: reader.lastWriteIndexMax ?? 0,
    term: reader.statementCount,
    payload: reader.bytes.subarray(reader.bodyFrom, reader.bodyTo),
  }));
}

function refusal(error: string): EntryResult {
  return { error, code: "session_refused" };
}
