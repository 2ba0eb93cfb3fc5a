/**
 * Reads commands in the layout described in command_format.ts. `CommandReader` is a cursor that
 * does not allocate, so SQLite can be given ranges of the batch's own buffer.
 *
 * The bytes may come from a peer or from disk. Every length is checked against the end of the
 * command before use, and malformed input throws `bad_request`. `checkCommand` validates a whole
 * command, so that reading it later cannot fail.
 *
 * The error texts can become the result of a replicated write, so they must not change.
 */
import { assert } from "../base/errors/assert.ts";
import { OperatingError } from "../base/errors/errors.ts";
import type { Replay } from "./command.ts";
import {
  APPLY_VERSION,
  APPLY_VERSION_FIRST,
  APPLY_VERSION_ZONE,
  changesCatalog,
  DATABASE_ID_BYTES,
  DECISION,
  FLAG,
  FLAGS_KNOWN,
  FORMAT_VERSION,
  FORMAT_VERSION_MIN,
  FORMAT_VERSION_NAMED,
  HEADER_BYTES,
  KIND,
  LITTLE_ENDIAN,
  NOT_IN_UTC,
  OFFSET,
  STATEMENT_BYTES_MIN,
  STATEMENT_FLAG_SCRIPT,
  TAG,
} from "./command_format.ts";
import { CONNECTION_BYTES, type ConnectionState, readConnection } from "./connection_state.ts";
import { parseStagedName } from "./load_name.ts";
import { NO_RUNS, readRowidRuns, ROWID_RUN_BYTES, type RowidRun } from "./rowid_runs.ts";
import { FLAG_REQUEST_ID } from "./deduplication.ts";

const TWO_TO_32 = 2 ** 32;
const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

const NO_BYTES: Uint8Array = new Uint8Array(0);
const NO_VIEW: DataView = new DataView(NO_BYTES.buffer);
const NO_SQL = { sql: "", from: 0, size: 0 };

/**
 * A cursor over one command. Call `open`. For an `execute` command, then call `nextStatement` until
 * it returns false, and for each statement `nextPositional` and then `nextNamed` until they return
 * false. The public fields describe the current item. `nextStatement` skips any unread values.
 * All offsets index `bytes`.
 */
export class CommandReader {
  #bytes = NO_BYTES;
  #view = NO_VIEW;
  #at = 0;
  #to = 0;
  #statementsLeft = 0;
  #positionalLeft = 0;
  #namedLeft = 0;
  #digestsLeft = 0;
  /** The last result of `sql` in this command, and where its bytes are. */
  #decoded = NO_SQL;

  /** One of `KIND`. */
  kind = 0;
  /** Execute: bits of `FLAG`. */
  flags = 0;
  /** Any kind: milliseconds since the proposer's last entry. The caller must cap it (T1). */
  elapsedMs = 0;
  /** Any kind: whether `'localtime'` means UTC. Undefined makes it depend on this node. */
  isZoneUtc: boolean | undefined = true;
  /** Execute: proposed wall time in milliseconds since 1970. */
  nowMs = 0;
  /** Execute: the seed's lower and upper 32 bits. */
  seedLow = 0;
  seedHigh = 0;
  /** Execute: milliseconds, 0 for none. */
  timeoutMs = 0;
  applyVersion = APPLY_VERSION_FIRST;
  /** Execute: how many statements there are. */
  statementCount = 0;
  /** Execute: the precondition, or undefined. */
  lastWriteIndexMax: number | undefined = undefined;
  /** Execute: set for the commit of an interactive transaction. */
  replay: Replay | undefined = undefined;
  /** Execute: set if the client has a connection. */
  connection: ConnectionState | undefined = undefined;
  /** Execute: the name of the file that replaces the database, if any. */
  loadedFile: string | undefined = undefined;
  /** Execute: the rowids that the leader has chosen. */
  rowidRuns: readonly RowidRun[] = NO_RUNS;
  /** Execute: the statements are the bytes `[bodyFrom, bodyTo)`. */
  bodyFrom = 0;
  bodyTo = 0;
  /** Execute with a deduplication id (deduplication.ts): the result format. */
  dedupFormat = 0;
  /**
   * Execute with `FLAG.key`: user and key are the bytes `[userFrom, userTo)`, `[keyFrom, keyTo)`.
   */
  userFrom = 0;
  userTo = 0;
  keyFrom = 0;
  keyTo = 0;
  /** Execute with a request id, which is `[keyFrom, keyTo)`: its note. */
  noteFrom = 0;
  noteTo = 0;
  /** Execute with `FLAG.session`, and open_session. The 8-byte nonce starts at `nonceFrom`. */
  sessionNodeId = 0;
  nonceFrom = 0;
  sequence = 0;
  lowestOutstanding = 0;
  /** open_session: an index that the node knew to be committed. */
  seenIndex = 0;
  /** raise_level: the new level. */
  featureLevel = 0;
  /** drop_database: the database. */
  droppedId = 0;
  /** keep_changes: the index up to which change events were delivered. */
  deliveredIndex = 0;
  /** retain_changes: the time of the oldest change events to keep. Execute: that of a request id. */
  sinceMs = 0;
  /** Decision: the entry's index, and one of `DECISION`. The reason is the bytes `[from, to)`. */
  targetIndex = 0;
  decision = 0;
  /** Check result for `targetIndex`: the current member. Its digest is the bytes `[from, to)`. */
  memberId = 0;

  /** Statement: its SQL is the bytes `[sqlFrom, sqlTo)`; how many values it has. */
  sqlFrom = 0;
  sqlTo = 0;
  isScript = false;
  positionalCount = 0;
  namedCount = 0;
  /** Named value: its name is the bytes `[nameFrom, nameTo)`. */
  nameFrom = 0;
  nameTo = 0;
  /** Of a `HexText`, whose bytes are `[from, to)`. */
  spellingFrom = 0;
  spellingTo = 0;
  /**
   * Value: one of `TAG`. Text and blob are the bytes `[from, to)`, as is an `int64`'s own encoding.
   */
  tag = 0;
  from = 0;
  to = 0;
  /**
   * Value of an `int32`, an `int64` or a `real`. An `int64` outside the safe range is rounded here:
   * see `isSafe`, and `int64()` for the exact one.
   */
  number = 0;
  /** Value of an `int64`: whether `number` is exact. True for all others. */
  isSafe = true;

  get hasRequestId(): boolean {
    return (this.flags & FLAG_REQUEST_ID) === FLAG_REQUEST_ID;
  }

  /** The buffer that contains the command. */
  get bytes(): Uint8Array {
    return this.#bytes;
  }

  /** Lets go of the command, for a reader that outlives it. The header's fields stay. */
  close(): void {
    this.#bytes = NO_BYTES;
    this.#view = NO_VIEW;
    this.#decoded = NO_SQL;
  }

  /**
   * Reads the header of the command in `[from, to)`, by default all of `bytes`. The bytes must not
   * change while the reader is in use.
   * @throws {OperatingError} `bad_request` if the command is malformed or from a newer build.
   */
  open(bytes: Uint8Array, range?: { readonly from: number; readonly to: number }): void {
    const { from, to } = range ?? { from: 0, to: bytes.length };
    assert(from >= 0 && from <= to && to <= bytes.length, "CommandReader: range outside");
    if (bytes !== this.#bytes) {
      this.#bytes = bytes;
      this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    }
    if (to - from < HEADER_BYTES) throw undecodable("it is shorter than a header");
    const view = this.#view;
    const formatVersion = view.getUint8(from + OFFSET.formatVersion);
    const applyVersion = view.getUint8(from + OFFSET.applyVersion);
    const isNamed = formatVersion === FORMAT_VERSION_NAMED &&
      bytes[from + OFFSET.kind] === KIND.execute;
    const isKnown = isNamed ||
      formatVersion >= FORMAT_VERSION_MIN && formatVersion <= FORMAT_VERSION;
    if (!isKnown || applyVersion < APPLY_VERSION_FIRST || applyVersion > APPLY_VERSION) {
      throw undecodable(`format ${formatVersion}, apply version ${applyVersion} are not known`);
    }
    const runsFrom = to -
      view.getUint32(from + OFFSET.rowidRunCount, LITTLE_ENDIAN) * ROWID_RUN_BYTES;
    this.rowidRuns = runsFrom === to ? NO_RUNS : this.#readRuns(from, { runsFrom, to });
    this.applyVersion = applyVersion;
    this.kind = view.getUint8(from + OFFSET.kind);
    this.flags = view.getUint8(from + OFFSET.flags);
    const elapsed = view.getUint16(from + OFFSET.elapsedMs, LITTLE_ENDIAN);
    this.isZoneUtc = applyVersion < APPLY_VERSION_ZONE || elapsed < NOT_IN_UTC;
    this.elapsedMs = this.isZoneUtc ? elapsed : elapsed - NOT_IN_UTC;
    this.#decoded = NO_SQL;
    this.#at = from + HEADER_BYTES;
    this.#to = isNamed ? runsFrom - DATABASE_ID_BYTES : runsFrom;
    this.#statementsLeft =
      this.#positionalLeft =
      this.#namedLeft =
      this.#digestsLeft =
        0;
    this.#openBody(from);
  }

  #openBody(from: number): void {
    switch (this.kind) {
      case KIND.execute:
        return this.#openExecute(from);
      case KIND.barrier:
        return this.#expectNoFlags();
      case KIND.decision:
        return this.#openDecision();
      case KIND.openSession:
        return this.#openSessionCommand();
      case KIND.compare:
        this.#expectNoFlags();
        this.from = this.to = this.#at;
        if (this.#at < this.#to) this.#takeRange();
        return this.#expectEnd();
      case KIND.checkResult:
        return this.#openCheckResult();
      case KIND.setTime:
        this.#expectNoFlags();
        this.#readTime(from);
        return this.#expectEnd();
      case KIND.raiseLevel:
        this.#expectNoFlags();
        this.featureLevel = this.#view.getUint32(this.#take(4), LITTLE_ENDIAN);
        return this.#expectEnd();
      case KIND.keepChanges:
        this.#expectNoFlags();
        this.deliveredIndex = this.#safe(this.#take(8));
        return this.#expectEnd();
      case KIND.retainChanges:
        this.#expectNoFlags();
        this.sinceMs = this.#safe(this.#take(8));
        return this.#expectEnd();
      case KIND.dropDatabase:
        this.#expectNoFlags();
        this.#readTime(from);
        this.droppedId = this.#view.getUint32(this.#take(4), LITTLE_ENDIAN);
        this.from = this.to = this.#at;
        if (this.#at < this.#to) this.#takeRange();
        return this.#expectEnd();
      case KIND.createDatabase:
      case KIND.configureDatabase:
      case KIND.useExtensions:
        if (changesCatalog(this.kind)) this.#readTime(from);
        this.#expectNoFlags();
        this.#takeRange();
        return this.#expectEnd();
      default:
        throw undecodable(`kind ${this.kind} is not known`);
    }
  }

  #openExecute(from: number): void {
    const view = this.#view;
    if ((this.flags & ~FLAGS_KNOWN) !== 0) throw undecodable(`flags ${this.flags} are not known`);
    this.#readTime(from);
    this.seedLow = view.getUint32(from + OFFSET.seed, LITTLE_ENDIAN);
    this.seedHigh = view.getUint32(from + OFFSET.seed + 4, LITTLE_ENDIAN);
    this.timeoutMs = view.getUint32(from + OFFSET.timeoutMs, LITTLE_ENDIAN);
    this.lastWriteIndexMax = undefined;
    if ((this.flags & FLAG.lastWriteIndexMax) !== 0) {
      this.lastWriteIndexMax = this.#safe(this.#take(8));
    }
    if ((this.flags & (FLAG.key | FLAG.session)) !== 0) this.#openDedupId();
    this.replay = (this.flags & FLAG.replay) === 0 ? undefined : this.#takeReplay();
    this.connection = (this.flags & FLAG.connection) === 0 ? undefined : this.#takeConnection();
    this.loadedFile = (this.flags & FLAG.load) === 0 ? undefined : this.#takeFileName();
    this.bodyFrom = this.#at;
    this.bodyTo = this.#to;
    this.statementCount = view.getUint32(from + OFFSET.statementCount, LITTLE_ENDIAN);
    if (this.statementCount * STATEMENT_BYTES_MIN > this.#to - this.#at) {
      throw undecodable(`it has no room for ${this.statementCount} statements`);
    }
    this.#statementsLeft = this.statementCount;
  }

  #readRuns(from: number, { runsFrom, to }: { runsFrom: number; to: number }): readonly RowidRun[] {
    const fits = runsFrom >= from + HEADER_BYTES &&
      this.#bytes[from + OFFSET.kind] === KIND.execute;
    const runs = fits ? readRowidRuns(this.#view, runsFrom, to) : undefined;
    if (runs === undefined) throw undecodable("its rowids are malformed");
    return runs;
  }

  #takeReplay(): Replay {
    const nowMs = this.#safe(this.#take(8));
    const word = (): number => this.#view.getUint32(this.#take(4), LITTLE_ENDIAN);
    const seed = [word(), word()] as const;
    return { nowMs, seed, digest: { low: word(), high: word() } };
  }

  #takeConnection(): ConnectionState {
    const state = readConnection(this.#view, this.#take(CONNECTION_BYTES));
    if (state === undefined) throw undecodable("its connection state is not known");
    return state;
  }

  #takeFileName(): string {
    this.#takeRange();
    const name = new TextDecoder().decode(this.#bytes.subarray(this.from, this.to));
    if (parseStagedName(name) === undefined) throw undecodable("its file name is not valid");
    return name;
  }

  #readTime(from: number): void {
    this.nowMs = this.#view.getUint32(from + OFFSET.nowMs, LITTLE_ENDIAN) +
      this.#view.getUint16(from + OFFSET.nowMs + 4, LITTLE_ENDIAN) * TWO_TO_32;
  }

  #openDedupId(): void {
    this.dedupFormat = this.#view.getUint32(this.#take(4), LITTLE_ENDIAN);
    if (this.hasRequestId) {
      this.sinceMs = this.#safe(this.#take(8));
      this.#takeRange();
      this.keyFrom = this.from;
      this.keyTo = this.to;
      this.#takeRange();
      this.noteFrom = this.from;
      this.noteTo = this.to;
      return;
    }
    if ((this.flags & FLAG.session) === 0) {
      this.#takeRange();
      this.userFrom = this.from;
      this.userTo = this.to;
      this.#takeRange();
      this.keyFrom = this.from;
      this.keyTo = this.to;
      return;
    }
    this.sessionNodeId = this.#safe(this.#take(8));
    this.nonceFrom = this.#take(8);
    this.sequence = this.#safe(this.#take(8));
    this.lowestOutstanding = this.#safe(this.#take(8));
    if (this.lowestOutstanding > this.sequence) {
      throw undecodable("its lowest outstanding sequence is past its own");
    }
  }

  #openSessionCommand(): void {
    this.#expectNoFlags();
    this.sessionNodeId = this.#safe(this.#take(8));
    this.nonceFrom = this.#take(8);
    this.seenIndex = this.#safe(this.#take(8));
    this.#expectEnd();
  }

  #openCheckResult(): void {
    this.#expectNoFlags();
    this.targetIndex = this.#safe(this.#take(8));
    this.#digestsLeft = this.#view.getUint32(this.#take(4), LITTLE_ENDIAN);
    if (this.#digestsLeft === 0) this.#expectEnd();
  }

  /** Moves to the next member of a check result. @throws {OperatingError} `bad_request` */
  nextDigest(): boolean {
    if (this.#digestsLeft === 0) return false;
    this.#digestsLeft--;
    this.memberId = this.#safe(this.#take(8));
    this.#takeRange();
    if (this.#digestsLeft === 0) this.#expectEnd();
    return true;
  }

  #openDecision(): void {
    this.#expectNoFlags();
    this.targetIndex = this.#safe(this.#take(8));
    this.decision = this.#view.getUint8(this.#take(1));
    if (this.decision !== DECISION.run && this.decision !== DECISION.abort) {
      throw undecodable(`verdict ${this.decision} is not known`);
    }
    this.#takeRange();
    this.#expectEnd();
  }

  #expectNoFlags(): void {
    if (this.flags !== 0) throw undecodable(`flags ${this.flags} are not known`);
    if (this.kind === KIND.barrier) this.#expectEnd();
  }

  #expectEnd(): void {
    if (this.#at !== this.#to) throw undecodable(`${this.#to - this.#at} bytes are left over`);
  }

  /** Moves to the next statement, skipping unread values. @throws {OperatingError} `bad_request` */
  nextStatement(): boolean {
    while (this.nextPositional());
    while (this.nextNamed());
    if (this.#statementsLeft === 0) {
      if (this.kind === KIND.execute) this.#expectEnd();
      return false;
    }
    this.#statementsLeft--;
    const flags = this.#view.getUint8(this.#take(1));
    if (flags > STATEMENT_FLAG_SCRIPT) throw undecodable(`statement flags ${flags} are not known`);
    this.isScript = flags === STATEMENT_FLAG_SCRIPT;
    this.#takeRange();
    this.sqlFrom = this.from;
    this.sqlTo = this.to;
    this.positionalCount = this.#view.getUint32(this.#take(4), LITTLE_ENDIAN);
    this.namedCount = this.#view.getUint32(this.#take(4), LITTLE_ENDIAN);
    // A positional value takes at least one byte, and a named value at least five.
    if (this.positionalCount + 5 * this.namedCount > this.#to - this.#at) {
      throw undecodable("it has no room for its values");
    }
    this.#positionalLeft = this.positionalCount;
    this.#namedLeft = this.namedCount;
    return true;
  }

  /** The statement's SQL. A bulk write repeats it, and then gets the same string, whose hash V8 keeps. */
  sql(): string {
    const { bytes, sqlFrom: from, sqlTo } = this;
    const [last, size] = [this.#decoded, sqlTo - from];
    if (size === last.size) {
      let same = 0;
      while (same < size && bytes[from + same] === bytes[last.from + same]) same++;
      if (same === size) return last.sql;
    }
    this.#decoded = { sql: UTF8.decode(bytes.subarray(from, sqlTo)), from, size };
    return this.#decoded.sql;
  }

  /** Moves to the statement's next positional value. @throws {OperatingError} `bad_request` */
  nextPositional(): boolean {
    if (this.#positionalLeft === 0) return false;
    this.#positionalLeft--;
    this.#value();
    return true;
  }

  /** Moves to the statement's next named value. @throws {OperatingError} `bad_request` */
  nextNamed(): boolean {
    if (this.#namedLeft === 0) return false;
    assert(this.#positionalLeft === 0, "CommandReader: positional values come first");
    this.#namedLeft--;
    this.#takeRange();
    this.nameFrom = this.from;
    this.nameTo = this.to;
    this.#value();
    return true;
  }

  /** The exact value of the current `int64`. */
  int64(): bigint {
    assert(this.tag === TAG.int64, "CommandReader: the current value is not an int64");
    return this.#view.getBigInt64(this.from, LITTLE_ENDIAN);
  }

  /** The boot nonce of a session section or an open_session command. */
  bootNonce(): bigint {
    return this.#view.getBigUint64(this.nonceFrom, LITTLE_ENDIAN);
  }

  /** The seed as one number. */
  seed(): bigint {
    return (BigInt(this.seedHigh) << 32n) | BigInt(this.seedLow);
  }

  #value(): void {
    const view = this.#view;
    this.tag = view.getUint8(this.#take(1));
    this.isSafe = true;
    switch (this.tag) {
      case TAG.text:
      case TAG.blob:
        return this.#takeRange();
      case TAG.hexText:
        this.#takeRange();
        [this.spellingFrom, this.spellingTo] = [this.from, this.to];
        return this.#takeRange();
      case TAG.int32:
        this.number = view.getInt32(this.#take(4), LITTLE_ENDIAN);
        return;
      case TAG.null:
        return;
      case TAG.real:
        this.number = view.getFloat64(this.#take(8), LITTLE_ENDIAN);
        return;
      case TAG.int64:
        this.from = this.#take(8);
        this.to = this.#at;
        this.number = view.getInt32(this.from + 4, LITTLE_ENDIAN) * TWO_TO_32 +
          view.getUint32(this.from, LITTLE_ENDIAN);
        this.isSafe = Number.isSafeInteger(this.number);
        return;
      default:
        throw undecodable(`value tag ${this.tag} is not known`);
    }
  }

  /** Consumes `size` bytes and returns their start offset. */
  #take(size: number): number {
    const at = this.#at;
    if (size > this.#to - at) throw undecodable("it ends too early");
    this.#at = at + size;
    return at;
  }

  /** Consumes a length-prefixed byte range and sets `[from, to)` to it. */
  #takeRange(): void {
    const size = this.#view.getUint32(this.#take(4), LITTLE_ENDIAN);
    this.from = this.#take(size);
    this.to = this.#at;
  }

  #safe(at: number): number {
    const value = this.#view.getUint32(at + 4, LITTLE_ENDIAN) * TWO_TO_32 +
      this.#view.getUint32(at, LITTLE_ENDIAN);
    if (!Number.isSafeInteger(value)) throw undecodable("a number is out of range");
    return value;
  }
}

/**
 * Validates a whole command from an untrusted source.
 * @throws {OperatingError} `bad_request` if any part cannot be decoded.
 */
export function checkCommand(payload: Uint8Array): void {
  const reader = new CommandReader();
  reader.open(payload);
  while (reader.nextStatement());
  while (reader.nextDigest());
}

/** The number of statements in an encoded execute command; 0 for an empty payload. */
export function statementCountOf(payload: Uint8Array): number {
  if (payload.length < HEADER_BYTES) return 0;
  const header = new DataView(payload.buffer, payload.byteOffset, HEADER_BYTES);
  return header.getUint32(OFFSET.statementCount, LITTLE_ENDIAN);
}

/** The `lockWaitMs` of the connection in an encoded command, if it has one. */
export function lockWaitMsOf(payload: Uint8Array): number | undefined {
  if (((payload[OFFSET.flags] ?? 0) & FLAG.connection) === 0) return undefined;
  const reader = new CommandReader();
  reader.open(payload);
  return reader.connection?.lockWaitMs;
}

/** Sets `isScript` in the first statement of an encoded execute command, in place. */
export function markAsScript(payload: Uint8Array): void {
  const reader = new CommandReader();
  reader.open(payload);
  assert(reader.statementCount > 0, "markAsScript: no statement");
  payload[reader.bodyFrom] = STATEMENT_FLAG_SCRIPT;
}

/** The error for a malformed command. */
export function undecodable(reason: string): OperatingError {
  return new OperatingError("bad_request", `Cannot decode command: ${reason}`);
}
