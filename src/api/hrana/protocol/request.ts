/**
 * Parses and validates what libSQL clients send to /v2/pipeline and /v3/pipeline. Parameter values
 * are validated later, in command/hrana/statements.ts. Unknown members are ignored, and
 * null is treated as absent.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import { utf8Length } from "../../../base/formats/text_encoding.ts";
import { type Eventual, whenKnown } from "../../../base/async/when_known.ts";
import { CHOSEN_LOCK_WAIT_MS_MAX } from "../../../command/connection_state.ts";
import { joinInSlices, mapInSlices } from "../../../base/os/deno_time_slices.ts";
import { assertShape } from "./json_shape.ts";
import { parseInSlices, PIECE_CHARACTERS } from "../../../base/os/deno_large_json.ts";
import type { AttemptId } from "../../../command/request.ts";

/** Maximum requests in a pipeline, and steps in a batch. */
const ITEMS_MAX = 100_000;

/** Maximum nesting depth of conditions. */
const CONDITION_DEPTH_MAX = 100;

const TRANSACTION_ID = /^[0-9a-f]{32}$/;

const NO_TEXTS: StoredTexts = new Map();

const TOO_DEEP = "The request is nested too deeply";

/** A statement's SQL and its unvalidated arguments. */
export interface Stmt {
  readonly sql: string;
  readonly args?: unknown;
  readonly named_args?: unknown;
  /** If false, the result has no rows. */
  readonly want_rows?: false | undefined;
  /** Dust's own: in a transaction, a large result may end with `has_more`, and go on at `next_page`. */
  readonly paged?: true | undefined;
}

/** The condition under which a batch step runs. */
export type Condition =
  | { readonly type: "ok" | "error"; readonly step: number }
  | { readonly type: "not"; readonly cond: Condition }
  | { readonly type: "and" | "or"; readonly conds: readonly Condition[] }
  | { readonly type: "is_autocommit" };

/** A statement that runs if its condition holds. */
export interface Step {
  readonly condition: Condition | undefined;
  readonly stmt: Stmt;
}

/** One request to a stream. */
export type StreamRequest =
  | { readonly type: "execute"; readonly stmt: Stmt }
  | { readonly type: "batch" | "cursor"; readonly steps: readonly Step[] }
  | { readonly type: "sequence" | "describe"; readonly sql: string }
  | { readonly type: "store_sql"; readonly sqlId: number; readonly sql: string }
  | { readonly type: "close_sql"; readonly sqlId: number }
  | { readonly type: "get_autocommit" | "next_page" | "close" }
  /** A malformed request. Those before it run, and then the stream is closed with its error. */
  | { readonly type: "invalid"; readonly error: OperatingError };

/** Requests for one stream. */
export interface Pipeline {
  /** Undefined for a new stream. */
  readonly baton: string | undefined;
  /** A list in the protocol's JSON form. The node that runs it has the SQL texts that `readRequests` needs. */
  readonly requests: unknown;
  /** The JSON that it was parsed from, which can be passed on as it is. */
  readonly source?: string | undefined;
  /** Set by a node that moves a stream with a lost transaction to the leader. */
  readonly lost?: LostTransaction | undefined;
  /** Set by a node that moves the rest of a pipeline: the position of its first request in the whole. */
  readonly firstAt?: number | undefined;
  /** Set by a node that has lost the holder of the stream, so that the leader continues it (F7). */
  readonly resumes?: boolean | undefined;
  /** Dust's own `lock_timeout_ms`. @see ConnectionState.lockWaitMs */
  readonly lockWaitMs?: number | undefined;
  /** Dust's own `keeps_journal`: the next baton needs only the new part of the journal (routing/checkpoint.ts). */
  readonly keepsJournal?: boolean;
  /** Dust's own `transaction_id` (routing/transaction_ids.ts). */
  readonly transactionId?: string | undefined;
  /** Dust's own: the pipeline only rolls back the transaction with that id. */
  readonly abandons?: boolean;
}

/** A transaction that is rolled back, but that its client has not ended (stream/lost_transaction.ts). */
export interface LostTransaction {
  /** The savepoint that began it; undefined for BEGIN. */
  readonly savepoint?: string | undefined;
}

/** The SQL texts that a client has stored, by client-chosen id. */
export type StoredTexts = ReadonlyMap<number, string>;

/** An object from a client, whose members have not been validated. */
export type Unchecked = { readonly [name: string]: unknown };

/** Creates the error for a malformed request, which closes the stream. */
export function protocolError(message: string): OperatingError {
  return new OperatingError("bad_request", message);
}

/** @throws {OperatingError} `too_large` if the SQL of a batch exceeds `bytesMax`. */
export function assertBatchSize(stmts: readonly Stmt[], bytesMax: number): void {
  let sizeBytes = 0;
  for (const { sql } of stmts) {
    sizeBytes += utf8Length(sql);
    if (sizeBytes <= bytesMax) continue;
    throw new OperatingError(
      "too_large",
      `Request too large: a batch has over ${bytesMax} bytes of SQL`,
    );
  }
}

/** Parses a client's JSON. @throws {OperatingError} `bad_request`; `too_large` */
export async function parseJson(
  text: string,
  what: "body" | "message",
  parse: (text: string) => unknown = JSON.parse,
): Promise<Unchecked> {
  try {
    if (text.length <= PIECE_CHARACTERS) return Object(parse(text));
    await assertShape(text);
    return Object(await parseInSlices(text, { parse }));
  } catch (error) {
    if (error instanceof SyntaxError) throw protocolError(`The ${what} is not valid JSON`);
    if (error instanceof RangeError) throw protocolError(TOO_DEEP);
    throw error;
  }
}

/** The pipeline as JSON, for another node or thread. @throws {OperatingError} `bad_request` */
export async function pipelineText({ baton, requests, source }: Pipeline): Promise<string> {
  if (source !== undefined) return source;
  if (!Array.isArray(requests)) return jsonOf({ baton, requests });
  return `{"baton":${jsonOf(baton ?? null)},"requests":[${await joinInSlices(
    requests,
    requestText,
  )}]}`;
}

/**
 * The pipeline for another node, with the members that only nodes send.
 * @throws as `pipelineText`
 */
export async function relayedText(
  pipeline: Pipeline,
  { isBeforeHrana3, isLinearizable, address, attempt }: {
    readonly attempt?: AttemptId | undefined;
    readonly address?: string | undefined;
    readonly isBeforeHrana3: boolean;
    readonly isLinearizable: boolean;
  },
): Promise<string> {
  const members = JSON.stringify({
    before_hrana3: isBeforeHrana3,
    // Never absent, or the client's own member of that name would count.
    client_address: address ?? null,
    attempt: attempt === undefined
      ? null
      : [attempt.id, attempt.sinceMs, pipeline.firstAt ?? 0, attempt.isFirst === true],
    resumes: pipeline.resumes === true,
    linearizable: isLinearizable || undefined,
    lost_transaction: pipeline.lost,
    lock_timeout_ms: pipeline.lockWaitMs,
  });
  return `${(await pipelineText(pipeline)).trimEnd().slice(0, -1)},${members.slice(1)}`;
}

async function requestText(request: unknown): Promise<string> {
  const { type, batch } = Object(request);
  const isBatch = (type === "batch" || type === "cursor") && Array.isArray(batch?.steps);
  if (!isBatch) return jsonOf(request);
  return `{"type":"${type}","batch":{"steps":[${await joinInSlices(batch.steps, jsonOf)}]}}`;
}

/** @throws {OperatingError} `bad_request` */
export function jsonOf(value: unknown): string {
  // JSON.stringify would write a float's negative zero as 0.
  const keepSign = (name: string, member: unknown): unknown =>
    name === "value" && Object.is(member, -0) ? "-0" : member;
  try {
    return JSON.stringify(value, keepSign);
  } catch (error) {
    if (error instanceof RangeError) throw protocolError(TOO_DEEP);
    throw error;
  }
}

/**
 * Parses a body. A cursor's has `batch`, and what `relayedText` adds counts only between nodes.
 * @throws {OperatingError} `bad_request`; `too_large`
 */
export async function readPipeline(
  text: string,
): Promise<
  Pipeline & {
    readonly batch: unknown;
    readonly revokes: boolean;
    readonly address: string | undefined;
    readonly attempt: AttemptId | undefined;
    readonly isBeforeHrana3: boolean;
    readonly isLinearizable: boolean;
  }
> {
  const body = await parseJson(text, "body");
  const { baton = null } = body;
  if (baton !== null && typeof baton !== "string") throw protocolError("A baton must be a string");
  const { batch, requests } = body;
  const { savepoint }: Unchecked = Object(body.lost_transaction);
  const revokes = body.revokes === true;
  const [id, sinceMs, firstAt, isFirst] = Array.isArray(body.attempt) ? body.attempt : [];
  return {
    baton: baton ?? undefined,
    batch,
    requests,
    revokes,
    address: typeof body.client_address === "string" ? body.client_address : undefined,
    attempt: typeof id === "string" && Number.isSafeInteger(sinceMs)
      ? { id, sinceMs, isFirst: isFirst === true }
      : undefined,
    firstAt: Number.isSafeInteger(firstAt) ? firstAt : undefined,
    resumes: body.resumes === true,
    isBeforeHrana3: body.before_hrana3 === true,
    isLinearizable: body.linearizable === true,
    lost: body.lost_transaction
      ? { savepoint: typeof savepoint === "string" ? savepoint : undefined }
      : undefined,
    lockWaitMs: readLockWaitMs(body),
    transactionId: readTransactionId(body),
    abandons: body.abandons === true,
    keepsJournal: body.keeps_journal === true,
    source: revokes ? undefined : text,
  };
}

function readLockWaitMs(body: Unchecked): number | undefined {
  if ((body.lock_timeout_ms ?? null) === null) return undefined;
  return Math.min(Math.max(integerOf(body, "lock_timeout_ms"), 0), CHOSEN_LOCK_WAIT_MS_MAX);
}

function readTransactionId({ transaction_id: id = null }: Unchecked): string | undefined {
  if (id === null) return undefined;
  if (typeof id === "string" && TRANSACTION_ID.test(id)) return id;
  throw protocolError("transaction_id must have 32 hexadecimal digits");
}

/** Validates the requests, and fills in the SQL texts that the stream or an earlier request has stored. */
export function readRequests(
  { requests }: Pick<Pipeline, "requests">,
  stored: StoredTexts = NO_TEXTS,
): Eventual<readonly StreamRequest[]> {
  let own: Map<number, string> | undefined;
  let invalid: StreamRequest | undefined;
  const onError = (error: unknown): StreamRequest => {
    if (!(error instanceof OperatingError)) throw error;
    return invalid = { type: "invalid", error };
  };
  const read = (value: unknown): Eventual<StreamRequest> => {
    try {
      const request = invalid ?? readRequest(value, own ?? stored);
      if (request instanceof Promise) return request.catch(onError);
      if (request.type === "store_sql") (own ??= new Map(stored)).set(request.sqlId, request.sql);
      if (request.type === "close_sql") (own ??= new Map(stored)).delete(request.sqlId);
      return request;
    } catch (error) {
      return onError(error);
    }
  };
  try {
    return mapInSlices(listOf({ requests }, "requests"), read);
  } catch (error) {
    return [onError(error)];
  }
}

/** @throws {OperatingError} `bad_request` */
export function readRequest(value: unknown, texts: StoredTexts): Eventual<StreamRequest> {
  const request: Unchecked = Object(value);
  const { type } = request;
  switch (type) {
    case "execute":
      return { type, stmt: readStmt(request.stmt, texts) };
    case "batch":
    case "cursor":
      return whenKnown(
        mapInSlices(listOf(Object(request.batch), "steps"), (each) => readStep(each, texts)),
        (steps) => ({ type, steps }),
      );
    case "sequence":
    case "describe":
      return { type, sql: sqlOf(request, texts) };
    case "store_sql":
      if (typeof request.sql !== "string") throw protocolError("store_sql needs sql");
      return { type, sqlId: integerOf(request, "sql_id"), sql: request.sql };
    case "close_sql":
      return { type, sqlId: integerOf(request, "sql_id") };
    case "get_autocommit":
    case "next_page":
    case "close":
      return { type };
    default:
      throw protocolError(`Unknown type of request: ${formatType(type)}`);
  }
}

function readStep(value: unknown, texts: StoredTexts): Step {
  const { condition = null, stmt }: Unchecked = Object(value);
  return {
    condition: condition === null ? undefined : readCondition(condition, CONDITION_DEPTH_MAX),
    stmt: readStmt(stmt, texts),
  };
}

function readStmt(value: unknown, texts: StoredTexts): Stmt {
  const stmt: Unchecked = Object(value);
  const { args, named_args } = stmt;
  const want_rows = stmt.want_rows === false ? false : undefined;
  const read = { sql: sqlOf(stmt, texts), args, named_args, want_rows } as const;
  return stmt.paged === true ? { ...read, paged: true } : read;
}

function readCondition(value: unknown, depth: number): Condition {
  if (depth === 0) throw protocolError("Conditions are nested too deeply");
  const condition: Unchecked = Object(value);
  const { type, step } = condition;
  switch (type) {
    case "ok":
    case "error":
      if (typeof step === "number" && Number.isSafeInteger(step) && step >= 0) {
        return { type, step };
      }
      throw protocolError("A condition needs a step index");
    case "not":
      return { type, cond: readCondition(condition.cond, depth - 1) };
    case "and":
    case "or":
      return {
        type,
        conds: listOf(condition, "conds").map((each) => readCondition(each, depth - 1)),
      };
    case "is_autocommit":
      return { type };
    default:
      throw protocolError(`Unknown type of condition: ${formatType(type)}`);
  }
}

/** Returns the SQL given by `sql` or `sql_id`. Exactly one of them must be present. */
function sqlOf(value: Unchecked, texts: StoredTexts): string {
  const { sql = null, sql_id: id = null } = value;
  if (typeof sql === "string" && id === null) return sql;
  if (sql !== null || id === null) throw protocolError("A statement needs either sql or sql_id");
  const stored = texts.get(integerOf(value, "sql_id"));
  if (stored === undefined) throw protocolError(`There is no SQL text with id ${id}`);
  return stored;
}

/** @throws {OperatingError} `bad_request` */
export function integerOf(value: Unchecked, name: string): number {
  const member = value[name];
  if (typeof member === "number" && Number.isSafeInteger(member)) return member;
  throw protocolError(`${name} must be an integer`);
}

function listOf(value: Unchecked, name: string): readonly unknown[] {
  const list = value[name];
  if (!Array.isArray(list)) throw protocolError(`${name} must be an array`);
  if (list.length > ITEMS_MAX) throw protocolError(`${name} exceeds ${ITEMS_MAX} elements`);
  return list;
}

/** Formats `type` for an error. Only strings: serializing a deeply nested value takes seconds. */
function formatType(type: unknown): string {
  return typeof type === "string" ? JSON.stringify(type.slice(0, 100)) : "none";
}
