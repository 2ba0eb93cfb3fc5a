/**
 * The statements of a transaction in the form that its baton carries, and a digest of their results (F7).
 * Each item is a dot and JSON in base64url, so a new one is only appended. It is a statement, or the
 * connection's state for those that follow. An SQL text is spelled out once, and later given by its number.
 */
import {
  type EntryChain,
  entryChainText,
  nextEntryChain,
} from "../../../base/checksums/entry_chain.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { mayWrite } from "../../../base/sql_text/access.ts";
import { isScript, mainKeyword } from "../../../base/sql_text/statements.ts";
import type { Statement } from "../../../command/command.ts";
import {
  type ConnectionState,
  connectionText,
  parseConnection,
} from "../../../command/connection_state.ts";
import { argumentOf } from "../../../command/hrana/peer_json.ts";
import type { StatementResult } from "../../../command/hrana/result_records.ts";
import { readStatements } from "../../../command/hrana/statements.ts";
import type { ParsedRequest } from "../../../command/request.ts";
import { sizeOf } from "./writer_steps.ts";

/** The limit on a journal, before it is encoded. */
const JOURNAL_BYTES_MAX = 64 * 1024;

/** A baton must leave space for the request that it comes with. */
const BODY_SHARE_MAX = 1 / 8;

const BASE64 = { alphabet: "base64url", omitPadding: true } as const;
const [ENCODER, DECODER] = [new TextEncoder(), new TextDecoder()];

export class Journal {
  /** Undefined once it is incomplete. */
  text: string | undefined = "";
  hasWritten = false;
  #digest: EntryChain = { high: 0, low: 0 };
  #leftBytes: number;
  #connection = "";
  readonly #numbers = new Map<string, number>();

  constructor(bodyBytesMax: number) {
    this.#leftBytes = Math.min(JOURNAL_BYTES_MAX, bodyBytesMax * BODY_SHARE_MAX);
  }

  get digest(): string {
    return entryChainText(this.#digest);
  }

  /** Call before statements that begin with this state, instead of that which the earlier ones have left. */
  setConnection(state: ConnectionState | undefined): void {
    const text = state === undefined ? "" : connectionText(state);
    if (text !== this.#connection) this.#append(this.#connection = text);
  }

  add(statement: Statement, result: StatementResult): void {
    const { sql, positional, named } = statement;
    this.hasWritten ||= mayWrite(sql) || isScript(sql);
    if (this.text === undefined) return;
    const { rows, rowRecords } = result;
    const number = this.#numbers.get(sql);
    if (sizeOf(statement) > JOURNAL_BYTES_MAX) return this.giveUp();
    if (number === undefined) this.#numbers.set(sql, this.#numbers.size);
    const item = this.#append([
      number ?? sql,
      positional.map(argumentOf),
      named.map(namedArgumentOf),
    ]);
    if (item === undefined) return;
    this.#hash(item);
    this.#hash(ENCODER.encode(seenOf(sql, result)));
    if (rowRecords !== undefined) this.#hash(rowRecords);
    else if (rows.length > 0) this.#hash(ENCODER.encode(`${rows.join("\n")}\n`));
  }

  giveUp(): void {
    this.text = undefined;
    this.#numbers.clear();
  }

  /** @returns its bytes, if it has fitted. */
  #append(item: unknown): Uint8Array | undefined {
    if (this.text === undefined) return undefined;
    const bytes = ENCODER.encode(JSON.stringify(item));
    this.#leftBytes -= bytes.length;
    if (this.#leftBytes < 0) return void this.giveUp();
    this.text += `.${bytes.toBase64(BASE64)}`;
    return bytes;
  }

  #hash(payload: Uint8Array): void {
    this.#digest = nextEntryChain(this.#digest, { index: 0, term: 0, payload });
  }
}

/** The same for equal statements. */
export function statementHash({ sql, positional, named }: Statement): string {
  const text = JSON.stringify([sql, positional.map(argumentOf), named.map(namedArgumentOf)]);
  const payload = ENCODER.encode(text);
  return entryChainText(nextEntryChain({ high: 0, low: 0 }, { index: 0, term: 0, payload }));
}

function namedArgumentOf({ name, value }: Statement["named"][number]): unknown {
  return { name: `:${name}`, value: argumentOf(value) };
}

/** What a client sees of a result, apart from its rows. */
function seenOf(sql: string, result: StatementResult): string {
  if (result.error !== undefined) return result.error.message;
  const keyword = mainKeyword(sql);
  const rowid = keyword === "INSERT" || keyword === "REPLACE" ? result.lastInsertRowid : "";
  return `${result.columns}${result.changeCount},${rowid}`;
}

/** @returns one request for each statement. @throws {OperatingError} `bad_request` */
export function readJournal(text: string): readonly ParsedRequest[] {
  if (text.length > 2 * JOURNAL_BYTES_MAX) throw malformed();
  const texts: unknown[] = [];
  let connection: ConnectionState | undefined;
  return text.split(".").slice(1).map(readItem).flatMap((item) => {
    if (!Array.isArray(item)) {
      connection = parseConnection(item);
      return [];
    }
    const [reference, args, named_args] = item;
    if (typeof reference === "string") texts.push(reference);
    const sql = typeof reference === "number" ? texts[reference] : reference;
    return { kind: "parsed", statements: readStatements([{ sql, args, named_args }]), connection };
  });
}

function readItem(encoded: string): unknown {
  try {
    return JSON.parse(DECODER.decode(Uint8Array.fromBase64(encoded, BASE64)));
  } catch (error) {
    throw error instanceof SyntaxError ? malformed() : error;
  }
}

function malformed(): OperatingError {
  return new OperatingError("bad_request", "The baton is not valid: it was altered");
}
