/**
 * Encodes commands in the layout described in command_format.ts.
 *
 * Small commands share a buffer (a slab), because allocating one costs more than encoding them.
 * Invariant: slab bytes below `#at` belong to commands already returned, and the encoder never
 * writes them again.
 */
import { assert, unreachable } from "../base/errors/assert.ts";
import { OperatingError } from "../base/errors/errors.ts";
import { ENTRY_SIZE_BYTES_MAX } from "../base/limits.ts";
import type {
  CheckResultCommand,
  Command,
  DecisionCommand,
  ExecuteCommand,
  OpenSessionCommand,
  RaiseLevelCommand,
  Replay,
  Statement,
} from "./command.ts";
import {
  APPLY_VERSION_FIRST,
  APPLY_VERSION_ZONE,
  DECISION,
  ELAPSED_MS_MAX,
  FLAG,
  FORMAT_VERSION,
  HEADER_BYTES,
  KIND,
  LITTLE_ENDIAN,
  NOT_IN_UTC,
  NOW_MS_END,
  OFFSET,
  REPLAY_BYTES,
  STATEMENT_BYTES_MIN,
  STATEMENT_FLAG_SCRIPT,
  TAG,
  TIME_OF_ENTRY,
} from "./command_format.ts";
import { CONNECTION_BYTES, type ConnectionState, writeConnection } from "./connection_state.ts";
import { ENCODER_SHARED_BYTES_MAX, ENCODER_SLAB_BYTES } from "./limits.ts";
import {
  dedupFlag,
  encodeDedupId,
  FLAG_REQUEST_ID,
  KEY_BYTES_MIN,
  requestIdBytesAt,
  SESSION_BYTES,
} from "./deduplication.ts";
import { isHexText, type Value } from "./value.ts";

/** Up to this length, a loop over the characters is faster than calling TextEncoder. */
const LOOP_LENGTH_MAX = 24;

const NO_COMMAND: Command = { kind: "barrier" };
const UTF8 = new TextEncoder();
const TWO_TO_32 = 2 ** 32;

/** Use one encoder per thread and reuse it, since it shares buffers between commands. */
export class CommandEncoder {
  #bytes: Uint8Array<ArrayBuffer> = new Uint8Array(0);
  #view: DataView<ArrayBuffer> = new DataView(this.#bytes.buffer);
  /** The offset of the next byte to write. */
  #at = 0;
  /** The offset at which the current command starts. */
  #from = 0;
  /** The current command, kept to estimate its size if it outgrows the slab. */
  #command = NO_COMMAND;

  /**
   * Encodes `command`. The caller may patch the bytes with `stampCommand`. A small command shares
   * its buffer with others, so transfer the buffer only if the result covers all of it.
   * @throws {OperatingError} `too_large` if the result would exceed ENTRY_SIZE_BYTES_MAX.
   */
  encode(command: Command): Uint8Array<ArrayBuffer> {
    this.#begin(command);
    switch (command.kind) {
      case "execute":
        this.#execute(command);
        break;
      case "barrier":
        this.#header({ kind: KIND.barrier, flags: 0 });
        break;
      case "decision":
        this.#decision(command);
        break;
      case "open_session":
        this.#openSession(command);
        break;
      case "compare":
        this.#header({ kind: KIND.compare, flags: 0 });
        if (command.plan !== undefined) this.#text(JSON.stringify(command.plan));
        break;
      case "check_result":
        this.#checkResult(command);
        break;
      case "set_time":
        this.#header({ kind: KIND.setTime, flags: 0 });
        setUint64(this.#view, this.#from + OFFSET.nowMs, command.nowMs);
        break;
      case "raise_level":
        this.#raiseLevel(command);
        break;
      case "keep_changes":
        this.#header({ kind: KIND.keepChanges, flags: 0 });
        this.#uint64(command.deliveredIndex);
        break;
      case "retain_changes":
        this.#header({ kind: KIND.retainChanges, flags: 0 });
        this.#uint64(command.sinceMs);
        break;
      case "use_extensions":
        this.#header({ kind: KIND.useExtensions, flags: 0 });
        this.#text(command.extensions);
        break;
      case "create_database":
      case "configure_database":
        this.#header({
          kind: "id" in command ? KIND.configureDatabase : KIND.createDatabase,
          flags: 0,
        });
        this.#text(JSON.stringify({ ...command, kind: undefined }));
        break;
      case "drop_database":
        this.#header({ kind: KIND.dropDatabase, flags: 0 });
        this.#uint32(command.id);
        if (command.request !== undefined) this.#text(JSON.stringify(command.request));
        break;
      default:
        unreachable(command);
    }
    return this.#finish();
  }

  #begin(command: Command): void {
    this.#command = command;
    if (this.#bytes.length - this.#at < ENCODER_SHARED_BYTES_MAX) {
      this.#use(new Uint8Array(ENCODER_SLAB_BYTES));
      this.#at = 0;
    }
    this.#from = this.#at;
  }

  #finish(): Uint8Array<ArrayBuffer> {
    this.#command = NO_COMMAND;
    const size = this.#at - this.#from;
    assert(size >= HEADER_BYTES, "CommandEncoder: no header");
    if (size > ENTRY_SIZE_BYTES_MAX) throw entryTooLarge();
    if (this.#bytes.length <= ENCODER_SLAB_BYTES) return this.#bytes.subarray(this.#from, this.#at);
    // A large command moved to its own buffer, which is not reused. ASCII fills it exactly.
    const bytes = size === this.#bytes.length
      ? this.#bytes
      : this.#bytes.slice(this.#from, this.#at);
    this.#use(new Uint8Array(0));
    this.#at = 0;
    return bytes;
  }

  #use(bytes: Uint8Array<ArrayBuffer>): void {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer);
  }

  /** Ensures space for `size` more bytes, moving the current command to a new buffer if needed. */
  #reserve(size: number): void {
    if (this.#at + size <= this.#bytes.length) return;
    const written = this.#at - this.#from;
    if (written > ENTRY_SIZE_BYTES_MAX) throw entryTooLarge();
    const leavesSlab = this.#bytes.length <= ENCODER_SLAB_BYTES;
    const capacity = leavesSlab
      ? Math.max(ENCODER_SLAB_BYTES + 1, written + size, sizeOfAscii(this.#command))
      : Math.max(2 * written, written + size);
    const grown = new Uint8Array(capacity);
    grown.set(this.#bytes.subarray(this.#from, this.#at));
    this.#use(grown);
    this.#from = 0;
    this.#at = written;
  }

  #header(options: { readonly kind: number; readonly flags: number }): void {
    this.#reserve(HEADER_BYTES);
    const bytes = this.#bytes;
    const at = this.#at;
    bytes.fill(0, at, at + HEADER_BYTES);
    bytes[at + OFFSET.formatVersion] = FORMAT_VERSION;
    bytes[at + OFFSET.applyVersion] = APPLY_VERSION_FIRST;
    bytes[at + OFFSET.kind] = options.kind;
    bytes[at + OFFSET.flags] = options.flags;
    this.#at = at + HEADER_BYTES;
  }

  #execute(command: ExecuteCommand): void {
    const { options, statements, retry } = command;
    const precondition = options.lastWriteIndexMax;
    let flags = 0;
    if (options.transaction) flags |= FLAG.transaction;
    if (options.rows) flags |= FLAG.rows;
    if (precondition !== undefined) flags |= FLAG.lastWriteIndexMax;
    if (retry !== undefined) flags |= dedupFlag(retry);
    if (options.replay !== undefined) flags |= FLAG.replay;
    if (options.connection !== undefined) flags |= FLAG.connection;
    if (options.loadedFile !== undefined) flags |= FLAG.load;
    const from = this.#at;
    this.#header({ kind: KIND.execute, flags });
    setTimes(this.#view, from, command);
    this.#view.setBigUint64(from + OFFSET.seed, command.seed, LITTLE_ENDIAN);
    this.#view.setUint32(from + OFFSET.timeoutMs, options.timeoutMs, LITTLE_ENDIAN);
    this.#view.setUint32(from + OFFSET.statementCount, statements.length, LITTLE_ENDIAN);
    if (precondition !== undefined) this.#uint64(precondition);
    if (retry !== undefined) this.#raw(encodeDedupId(retry));
    if (options.replay !== undefined) this.#replay(options.replay);
    if (options.connection !== undefined) this.#connection(options.connection);
    if (options.loadedFile !== undefined) this.#text(options.loadedFile);
    for (const statement of statements) this.#statement(statement);
  }

  #replay({ nowMs, seed: [low, high], digest }: Replay): void {
    this.#uint64(nowMs);
    for (const word of [low, high, digest.low, digest.high]) this.#uint32(word);
  }

  #connection(state: ConnectionState): void {
    this.#reserve(CONNECTION_BYTES);
    writeConnection(this.#view, this.#at, state);
    this.#at += CONNECTION_BYTES;
  }

  #statement(statement: Statement): void {
    const { positional, named } = statement;
    this.#byte(statement.isScript === true ? STATEMENT_FLAG_SCRIPT : 0);
    this.#text(statement.sql);
    this.#uint32(positional.length);
    this.#uint32(named.length);
    for (const value of positional) this.#value(value);
    for (const { name, value } of named) {
      this.#text(name);
      this.#value(value);
    }
  }

  #decision(command: DecisionCommand): void {
    this.#header({ kind: KIND.decision, flags: 0 });
    this.#uint64(command.index);
    this.#byte(command.decision === "run" ? DECISION.run : DECISION.abort);
    this.#text(command.reason);
  }

  #openSession(command: OpenSessionCommand): void {
    this.#header({ kind: KIND.openSession, flags: 0 });
    this.#uint64(command.nodeId);
    this.#reserve(8);
    this.#view.setBigUint64(this.#at, command.bootNonce, LITTLE_ENDIAN);
    this.#at += 8;
    this.#uint64(command.seenIndex);
  }

  #raiseLevel(command: RaiseLevelCommand): void {
    this.#header({ kind: KIND.raiseLevel, flags: 0 });
    this.#uint32(command.level);
  }

  #checkResult(command: CheckResultCommand): void {
    this.#header({ kind: KIND.checkResult, flags: 0 });
    this.#uint64(command.index);
    this.#uint32(command.digests.length);
    for (const { nodeId, digest } of command.digests) {
      this.#uint64(nodeId);
      this.#text(digest);
    }
  }

  #value(value: Value): void {
    if (typeof value === "string") {
      this.#byte(TAG.text);
      this.#text(value);
    } else if (typeof value === "number") {
      this.#integer(value);
    } else if (value === null) {
      this.#byte(TAG.null);
    } else if (value instanceof Uint8Array) {
      this.#byte(TAG.blob);
      this.#blob(value);
    } else if (typeof value === "bigint") {
      assert(BigInt.asIntN(64, value) === value, "CommandEncoder: integer exceeds 64 bits");
      this.#byte(TAG.int64);
      this.#reserve(8);
      this.#view.setBigInt64(this.#at, value, LITTLE_ENDIAN);
      this.#at += 8;
    } else if (isHexText(value)) {
      this.#byte(TAG.hexText);
      this.#text(value.spelling);
      this.#blob(value.blob);
    } else {
      this.#byte(TAG.real);
      this.#reserve(8);
      this.#view.setFloat64(this.#at, value.value, LITTLE_ENDIAN);
      this.#at += 8;
    }
  }

  #integer(value: number): void {
    this.#reserve(9);
    if ((value | 0) === value) {
      this.#byte(TAG.int32);
      this.#view.setInt32(this.#at, value, LITTLE_ENDIAN);
      this.#at += 4;
      return;
    }
    assert(Number.isSafeInteger(value), "CommandEncoder: number is not a safe integer");
    this.#byte(TAG.int64);
    this.#view.setUint32(this.#at, value % TWO_TO_32, LITTLE_ENDIAN);
    this.#view.setInt32(this.#at + 4, Math.floor(value / TWO_TO_32), LITTLE_ENDIAN);
    this.#at += 8;
  }

  #byte(value: number): void {
    this.#reserve(1);
    this.#bytes[this.#at++] = value;
  }

  #uint32(value: number): void {
    this.#reserve(4);
    this.#view.setUint32(this.#at, value, LITTLE_ENDIAN);
    this.#at += 4;
  }

  #uint64(value: number): void {
    this.#reserve(8);
    setUint64(this.#view, this.#at, value);
    this.#at += 8;
  }

  #blob(value: Uint8Array): void {
    this.#uint32(value.length);
    this.#raw(value);
  }

  #raw(bytes: Uint8Array): void {
    this.#reserve(bytes.length);
    this.#bytes.set(bytes, this.#at);
    this.#at += bytes.length;
  }

  /** Writes length-prefixed UTF-8. A lone surrogate becomes U+FFFD. */
  #text(text: string): void {
    this.#reserve(4 + text.length);
    const lengthOffset = this.#at - this.#from;
    this.#at += 4;
    if (text.length > LOOP_LENGTH_MAX || !this.#ascii(text)) this.#utf8(text);
    const lengthAt = this.#from + lengthOffset;
    this.#view.setUint32(lengthAt, this.#at - lengthAt - 4, LITTLE_ENDIAN);
  }

  #utf8(text: string): void {
    // Space for ASCII is already reserved. The rest needs at most three bytes per UTF-16 unit.
    const first = UTF8.encodeInto(text, this.#bytes.subarray(this.#at));
    this.#at += first.written;
    if (first.read === text.length) return;
    const rest = text.substring(first.read);
    this.#reserve(3 * rest.length);
    this.#at += UTF8.encodeInto(rest, this.#bytes.subarray(this.#at)).written;
  }

  /** Writes `text` and returns true if it is ASCII. */
  #ascii(text: string): boolean {
    const bytes = this.#bytes;
    const at = this.#at;
    for (let index = 0; index < text.length; index++) {
      const code = text.charCodeAt(index);
      if (code > 0x7f) return false;
      bytes[at + index] = code;
    }
    this.#at = at + text.length;
    return true;
  }
}

/** Encodes one command into its own buffer. `CommandEncoder` is faster for many commands. */
export function encodeCommand(command: Command): Uint8Array<ArrayBuffer> {
  return new CommandEncoder().encode(command).slice();
}

/**
 * Sets the times and seed of an encoded command in place. The leader calls this just before it
 * proposes. `nowMs` is an integer in `[0, NOW_MS_END)`, `elapsedMs` is in `[0, ELAPSED_MS_MAX]`,
 * and `seed` is an unsigned 64-bit number.
 */
export function stampCommand(
  payload: Uint8Array,
  stamp: {
    readonly nowMs: number;
    readonly elapsedMs: number;
    readonly seed: bigint;
    readonly applyVersion: number;
    readonly isZoneUtc?: boolean | undefined;
  },
): void {
  assert(payload.length >= HEADER_BYTES, "stampCommand: no command");
  const view = new DataView(payload.buffer, payload.byteOffset, payload.length);
  view.setUint8(OFFSET.applyVersion, stamp.applyVersion);
  setTimes(view, 0, stamp);
  if (stamp.isZoneUtc === false && stamp.applyVersion >= APPLY_VERSION_ZONE) {
    view.setUint16(OFFSET.elapsedMs, stamp.elapsedMs | NOT_IN_UTC, LITTLE_ENDIAN);
  }
  view.setBigUint64(OFFSET.seed, stamp.seed, LITTLE_ENDIAN);
  // In the entry of a concurrent transaction, only a request id can come before its time.
  const flags = view.getUint8(OFFSET.flags);
  if ((flags & (FLAG.lastWriteIndexMax | FLAG.replay)) !== FLAG.replay) return;
  const hasId = (flags & FLAG_REQUEST_ID) === FLAG_REQUEST_ID;
  if (!hasId && (flags & FLAG_REQUEST_ID) !== 0) return;
  const at = HEADER_BYTES + (hasId ? requestIdBytesAt(view, HEADER_BYTES) : 0);
  if (Number(view.getBigUint64(at, LITTLE_ENDIAN)) !== TIME_OF_ENTRY) return;
  view.setBigUint64(at, BigInt(stamp.nowMs), LITTLE_ENDIAN);
}

/** How many bytes `command` takes if all its text is ASCII. */
function sizeOfAscii(command: Command): number {
  // The others are small, or grow by doubling.
  if (command.kind !== "execute") return HEADER_BYTES;
  const { retry } = command;
  let size = HEADER_BYTES + (command.options.lastWriteIndexMax === undefined ? 0 : 8);
  if (command.options.replay !== undefined) size += REPLAY_BYTES;
  if (command.options.connection !== undefined) size += CONNECTION_BYTES;
  if (retry?.kind === "session") size += SESSION_BYTES;
  if (retry?.kind === "key") size += KEY_BYTES_MIN + retry.user.length + retry.key.length;
  for (const { sql, positional, named } of command.statements) {
    size += STATEMENT_BYTES_MIN + sql.length;
    for (const value of positional) size += sizeOfAsciiValue(value);
    for (const { name, value } of named) size += 4 + name.length + sizeOfAsciiValue(value);
  }
  return size;
}

function sizeOfAsciiValue(value: Value): number {
  if (value === null) return 1;
  if (typeof value === "string" || value instanceof Uint8Array) return 5 + value.length;
  if (isHexText(value)) return 9 + value.spelling.length + value.blob.length;
  return typeof value === "number" && (value | 0) === value ? 5 : 9;
}

/**
 * Packs both times into eight bytes: `elapsedMs` takes the upper two, which `nowMs` never needs.
 */
function setTimes(
  view: DataView,
  from: number,
  times: { readonly nowMs: number; readonly elapsedMs: number },
): void {
  const { nowMs, elapsedMs } = times;
  assert(nowMs < NOW_MS_END, "setTimes: now is out of bounds");
  assert(elapsedMs >= 0 && elapsedMs <= ELAPSED_MS_MAX, "setTimes: elapsed is out of bounds");
  setUint64(view, from + OFFSET.nowMs, nowMs);
  view.setUint16(from + OFFSET.elapsedMs, elapsedMs, LITTLE_ENDIAN);
}

function setUint64(view: DataView, at: number, value: number): void {
  assert(Number.isSafeInteger(value) && value >= 0, "setUint64: not a safe integer of at least 0");
  view.setUint32(at, value % TWO_TO_32, LITTLE_ENDIAN);
  view.setUint32(at + 4, Math.floor(value / TWO_TO_32), LITTLE_ENDIAN);
}

export function entryTooLarge(): OperatingError {
  return new OperatingError(
    "too_large",
    `Request too large: its log entry would exceed ${ENTRY_SIZE_BYTES_MAX} bytes`,
  );
}
