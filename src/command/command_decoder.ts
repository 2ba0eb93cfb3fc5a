/**
 * Decodes commands into plain objects, for tests, tools and infrequent command kinds. Hot paths
 * use `CommandReader` directly.
 */
import type {
  CheckResultCommand,
  Command,
  CompareCommand,
  MemberDigest,
  Statement,
} from "./command.ts";
import { DECISION, FLAG, KIND, TAG } from "./command_format.ts";
import { CommandReader, undecodable } from "./command_reader.ts";
import type { DedupId } from "./deduplication.ts";
import { type HexText, type NamedValue, Real, type Value } from "./value.ts";

// Keep a leading byte order mark as part of the text; TextDecoder drops it by default.
const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/**
 * Decodes a command. Its BLOBs are copies.
 * @throws {OperatingError} `bad_request` if the command is malformed or has invalid UTF-8.
 */
export function decodeCommand(payload: Uint8Array): Command {
  const reader = new CommandReader();
  reader.open(payload);
  switch (reader.kind) {
    case KIND.barrier:
      return { kind: "barrier" };
    case KIND.decision:
      return {
        kind: "decision",
        index: reader.targetIndex,
        decision: reader.decision === DECISION.run ? "run" : "abort",
        reason: decodeText(reader),
      };
    case KIND.openSession:
      return {
        kind: "open_session",
        nodeId: reader.sessionNodeId,
        bootNonce: reader.bootNonce(),
        seenIndex: reader.seenIndex,
      };
    case KIND.compare:
      return decodeCompare(decodeText(reader));
    case KIND.checkResult:
      return decodeCheckResult(reader);
    case KIND.setTime:
      return { kind: "set_time", nowMs: reader.nowMs };
    case KIND.raiseLevel:
      return { kind: "raise_level", level: reader.featureLevel };
    case KIND.retainChanges:
      return { kind: "retain_changes", sinceMs: reader.sinceMs };
    case KIND.keepChanges:
      return { kind: "keep_changes", deliveredIndex: reader.deliveredIndex };
    case KIND.useExtensions:
      return { kind: "use_extensions", extensions: decodeText(reader) };
    case KIND.createDatabase:
      return { ...parseJson(decodeText(reader), "body"), kind: "create_database" };
    case KIND.configureDatabase:
      return { ...parseJson(decodeText(reader), "body"), kind: "configure_database" };
    case KIND.dropDatabase:
      return {
        kind: "drop_database",
        id: reader.droppedId,
        ...reader.from < reader.to && { request: parseJson(decodeText(reader), "request id") },
      };
    default:
      return decodeExecute(reader);
  }
}

function decodeCompare(plan: string): CompareCommand {
  return plan === "" ? { kind: "compare" } : { kind: "compare", plan: parseJson(plan, "plan") };
}

function parseJson(text: string, part: string): ReturnType<typeof JSON.parse> {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw error instanceof SyntaxError ? undecodable(`its ${part} is not JSON`) : error;
  }
}

function decodeCheckResult(reader: CommandReader): CheckResultCommand {
  const digests: MemberDigest[] = [];
  while (reader.nextDigest()) {
    digests.push({ nodeId: reader.memberId, digest: decodeText(reader) });
  }
  return { kind: "check_result", index: reader.targetIndex, digests };
}

function decodeExecute(reader: CommandReader): Command {
  const { nowMs, elapsedMs, lastWriteIndexMax, timeoutMs, flags } = reader;
  const { replay, connection, loadedFile } = reader;
  const seed = reader.seed();
  const retry = decodeDedupId(reader);
  const statements: Statement[] = [];
  while (reader.nextStatement()) statements.push(decodeStatement(reader));
  return {
    kind: "execute",
    options: {
      transaction: (flags & FLAG.transaction) !== 0,
      rows: (flags & FLAG.rows) !== 0,
      timeoutMs,
      ...(lastWriteIndexMax === undefined ? {} : { lastWriteIndexMax }),
      ...(replay === undefined ? {} : { replay }),
      ...(connection === undefined ? {} : { connection }),
      ...(loadedFile === undefined ? {} : { loadedFile }),
    },
    nowMs,
    elapsedMs,
    seed,
    statements,
    ...(retry === undefined ? {} : { retry }),
  };
}

function decodeDedupId(reader: CommandReader): DedupId | undefined {
  const { bytes, flags, dedupFormat: format } = reader;
  if (reader.hasRequestId) {
    const id = decodeText({ bytes, from: reader.keyFrom, to: reader.keyTo });
    const note = decodeText({ bytes, from: reader.noteFrom, to: reader.noteTo });
    return { kind: "request", id, sinceMs: reader.sinceMs, note, format };
  }
  if ((flags & FLAG.key) !== 0) {
    const user = decodeText({ bytes, from: reader.userFrom, to: reader.userTo });
    const key = decodeText({ bytes, from: reader.keyFrom, to: reader.keyTo });
    return { kind: "key", user, key, format };
  }
  if ((flags & FLAG.session) === 0) return undefined;
  const { sessionNodeId: nodeId, sequence, lowestOutstanding } = reader;
  const bootNonce = reader.bootNonce();
  return { kind: "session", nodeId, bootNonce, sequence, lowestOutstanding, format };
}

function decodeStatement(reader: CommandReader): Statement {
  const sql = decodeText(reader);
  return { sql, ...decodeValues(reader), ...(reader.isScript ? { isScript: true } : {}) };
}

/** Decodes the values of the reader's current statement. */
export function decodeValues(
  reader: CommandReader,
  decode = decodeText,
): Pick<Statement, "positional" | "named"> {
  const { bytes } = reader;
  const positional: Value[] = [];
  const named: NamedValue[] = [];
  while (reader.nextPositional()) positional.push(decodeValue(reader, decode));
  while (reader.nextNamed()) {
    const name = decode({ bytes, from: reader.nameFrom, to: reader.nameTo });
    named.push({ name, value: decodeValue(reader, decode) });
  }
  return { positional, named };
}

function decodeValue(reader: CommandReader, decode: typeof decodeText): Value {
  switch (reader.tag) {
    case TAG.null:
      return null;
    case TAG.int32:
      return reader.number;
    case TAG.int64:
      return reader.isSafe ? reader.number : reader.int64();
    case TAG.real:
      return new Real(reader.number);
    case TAG.text:
      return decode(reader);
    case TAG.hexText:
      return { ...decodeHexText(reader), blob: reader.bytes.slice(reader.from, reader.to) };
    case TAG.blob:
      return reader.bytes.slice(reader.from, reader.to);
    default:
      throw undecodable("unknown value tag");
  }
}

/** The reader's current value. Its blob is a view of the command. */
export function decodeHexText(
  { bytes, from, to, spellingFrom, spellingTo }: CommandReader,
): HexText {
  const spelling = decodeText({ bytes, from: spellingFrom, to: spellingTo });
  return { blob: bytes.subarray(from, to), spelling };
}

/** Decodes a reader's current text. @throws {OperatingError} `bad_request` for invalid UTF-8. */
export function decodeText(
  { bytes, from, to }: { readonly bytes: Uint8Array; readonly from: number; readonly to: number },
): string {
  try {
    return UTF8.decode(bytes.subarray(from, to));
  } catch (error) {
    if (error instanceof TypeError) throw undecodable("text in it is not UTF-8");
    throw error;
  }
}
