/**
 * The end of a held baton, from which any leader can continue the stream (F7):
 *
 *   .CHECK.HEAD TEXTS~FROM~JOURNAL
 *
 * HEAD is a JSON array in base64url. TEXTS are the stream's SQL texts, and JOURNAL the statements of its
 * transaction, without the first FROM characters, which a client may keep itself. Like that of other batons, the check only detects an accident. A client gains nothing by
 * forging the rest: the statements run with its own permissions, and the time is signed.
 */
import { Buffer } from "node:buffer";
import {
  connectionText,
  parseConnection,
  STRICT_QUOTES_DECLINED,
} from "../../../command/connection_state.ts";
import { attemptAt } from "../../../command/request.ts";
import { readArray } from "../stream/stored_sql.ts";
import type { StreamCheckpoint } from "../stream/stream.ts";
import { checkOf, type Cluster, invalidBaton } from "./baton.ts";

/** The place of a request in its stream. Together, they are its id. */
export interface Place {
  readonly stream: string;
  /** The first request has 0. */
  readonly number: number;
}

/** Its place is that of the request which will present it. */
export interface Checkpoint extends StreamCheckpoint, Place {
  /** The replicated time at which it was made. */
  readonly timeMs: number;
  /** How much of the journal's beginning the baton leaves out. */
  readonly journalFrom: number;
}

interface Scope {
  readonly cluster: Cluster;
  readonly database: number | undefined;
}

const PARTS = /^\.([0-9a-f]{1,8})\.([\w-]+)/;

/** Bits of a head's flags. */
const FLAG = {
  isRolledBack: 1,
  hasTexts: 2,
  /** Only for Dust 0.8, whose transaction may have the id of a key without a time. */
  isLasting: 4,
  hadLock: 8,
  mayWrite: 16,
  hasWritten: 32,
  /** Replaces `hasTexts` in a transaction. Dust 0.8 knows neither this nor the journal, and rolls back. */
  hasJournal: 64,
} as const;

export function checkpointText(checkpoint: Checkpoint, { cluster, database = 0 }: Scope): string {
  const { stream, number, timeMs, texts, transaction: open, isRolledBack, journalFrom } =
    checkpoint;
  const tail = open === undefined || texts === undefined
    ? texts
    : open.journal === undefined
    ? undefined
    : `${texts}~${journalFrom}~${open.journal.slice(journalFrom)}`;
  const flags = (isRolledBack ? FLAG.isRolledBack : 0) |
    (tail === undefined ? 0 : open === undefined ? FLAG.hasTexts : FLAG.hasJournal) |
    (open?.hadLock ? FLAG.hadLock : 0) | (open?.mayWrite ? FLAG.mayWrite : 0) |
    (open?.hasWritten ? FLAG.hasWritten : 0);
  const connection = connectionText(checkpoint.connection);
  const fields = [flags, number, timeMs, stream, connection];
  if (open !== undefined) {
    fields.push(open.id, connection, open.digest, open.basis ?? "");
    fields.push(open.begin, `${open.sinceMs}`);
  }
  const head = Buffer.from(JSON.stringify(fields)).toString("base64url");
  return `.${checkOf(`${database}${head}`, cluster)}.${head}${tail ?? ""}`;
}

/** The length of the text with the whole journal, apart from the digits of FROM. */
export function wholeLength(text: string): number {
  const fromAt = text.indexOf("~") + 1;
  if (fromAt === 0) return text.length;
  const from = text.slice(fromAt, text.indexOf("~", fromAt));
  return text.length - from.length + Number(from);
}

/** @throws {HranaProtocolError} */
export function parseCheckpoint(text: string, { cluster, database = 0 }: Scope): Checkpoint {
  const [parts = "", check, head = ""] = PARTS.exec(text) ?? [];
  if (check !== checkOf(`${database}${head}`, cluster)) throw invalidBaton();
  const fields = readArray(head);
  const isValid = fields.length >= 5 &&
    fields.every((each, at) =>
      at < 3 ? Number.isSafeInteger(each) && Number(each) >= 0 : typeof each === "string"
    );
  if (!isValid) throw invalidBaton();
  const [flags, number, timeMs, stream, connection, ...rest] = fields as readonly [
    number,
    number,
    number,
    string,
    string,
    ...string[],
  ];
  // Only for Dust 0.8, whose baton lacks the last two, and has another state of the connection after the id.
  const [id, , digest = "", basis, begin = "BEGIN", since] = rest;
  const has = (name: keyof typeof FLAG): boolean => (flags & FLAG[name]) !== 0;
  const hasTail = has(id === undefined ? "hasTexts" : "hasJournal");
  const [texts, from = "0", journal] = hasTail ? text.slice(parts.length).split("~") : [];
  return {
    stream,
    number,
    timeMs,
    connection: parseConnection(connection, STRICT_QUOTES_DECLINED),
    texts,
    journalFrom: Number(from),
    isRolledBack: has("isRolledBack"),
    transaction: id === undefined ? undefined : {
      ...{ id, begin, journal, digest, basis },
      sinceMs: has("isLasting")
        ? 0
        : Number.parseInt(since ?? "") || attemptAt(timeMs, id, false).sinceMs,
      hadLock: has("hadLock"),
      mayWrite: has("mayWrite"),
      hasWritten: has("hasWritten"),
    },
  };
}
