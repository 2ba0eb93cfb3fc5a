/**
 * What libSQL's clients send to /v2/pipeline and /v3/pipeline, checked. Values are checked where the statements are
 * read (command/parsing/hrana_statements.ts). Unknown members are passed over, and null is the same as none.
 */
import { OperatingError } from "../../base/errors.ts";
import { assertShape } from "./json_shape.ts";

/** Requests in one pipeline, and steps in one batch. */
const ITEMS_MAX = 100_000;

/** Conditions within conditions. */
const CONDITION_DEPTH_MAX = 100;

/** Who asks. */
export interface Caller {
  readonly sender: { readonly credentials: string } | undefined;
  /** The request `id` to the database is under way for it: to be canceled if it goes away. */
  begin(id: number): void;
  /** @throws {OperatingError} `canceled` when the client was seen to have gone. */
  assertPresent(): void;
  /** Takes room in the answer, all of which is put together in memory. @throws {OperatingError} `too_large` */
  takeRoom(characters: number, about: { readonly isWritten: boolean }): void;
}

/** One statement: its SQL, and its values as they came. */
export interface Stmt {
  readonly sql: string;
  readonly args?: unknown;
  readonly named_args?: unknown;
}

/** When a step of a batch runs. */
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
  | { readonly type: "batch"; readonly steps: readonly Step[] }
  | { readonly type: "sequence" | "describe"; readonly sql: string }
  | { readonly type: "store_sql"; readonly sqlId: number; readonly sql: string }
  | { readonly type: "close_sql"; readonly sqlId: number }
  | { readonly type: "get_autocommit" | "close" };

/** A whole body, of a pipeline or of a cursor. */
export interface HranaBody {
  readonly baton: string | undefined;
  /** Of a cursor, as it came. */
  readonly batch: unknown;
  /** Of a pipeline. Checked one by one, by `readRequest`: a text may be stored by one and used by the next. */
  readonly requests: readonly unknown[];
}

/** Texts that a client has stored, by its own numbers. */
export type StoredTexts = ReadonlyMap<number, string>;

type Unchecked = { readonly [name: string]: unknown };

/** The request itself is wrong: the stream ends. */
export function protocolError(message: string): OperatingError {
  return new OperatingError("bad_request", message);
}

/** @throws {OperatingError} `bad_request`; `too_large` */
export function readBody(text: string): HranaBody {
  assertShape(text);
  let body: Unchecked;
  try {
    body = Object(JSON.parse(text));
  } catch (error) {
    if (error instanceof SyntaxError) throw protocolError("The body is no JSON");
    throw error;
  }
  const { baton = null } = body;
  if (baton !== null && typeof baton !== "string") throw protocolError("A baton must be a string");
  const { batch } = body;
  const requests = batch === undefined ? listOf(body, "requests") : [];
  return { baton: baton ?? undefined, batch, requests };
}

/** @throws {OperatingError} `bad_request` */
export function readRequest(value: unknown, texts: StoredTexts): StreamRequest {
  const request: Unchecked = Object(value);
  const { type } = request;
  switch (type) {
    case "execute":
      return { type, stmt: readStmt(request.stmt, texts) };
    case "batch":
      return {
        type,
        steps: listOf(Object(request.batch), "steps").map((each) => readStep(each, texts)),
      };
    case "sequence":
    case "describe":
      return { type, sql: sqlOf(request, texts) };
    case "store_sql":
      if (typeof request.sql !== "string") throw protocolError("store_sql needs sql");
      return { type, sqlId: idOf(request), sql: request.sql };
    case "close_sql":
      return { type, sqlId: idOf(request) };
    case "get_autocommit":
    case "close":
      return { type };
    default:
      throw protocolError(`Unknown type of request: ${shown(type)}`);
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
  return { sql: sqlOf(stmt, texts), args, named_args };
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
      throw protocolError("A condition needs the number of a step");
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
      throw protocolError(`Unknown type of condition: ${shown(type)}`);
  }
}

/** Of `sql` and `sql_id` exactly one is there. */
function sqlOf(value: Unchecked, texts: StoredTexts): string {
  const { sql = null, sql_id: id = null } = value;
  if (typeof sql === "string" && id === null) return sql;
  if (sql !== null || id === null) throw protocolError("A statement needs either sql or sql_id");
  const stored = texts.get(idOf(value));
  if (stored === undefined) throw protocolError(`There is no SQL text with id ${id}`);
  return stored;
}

function idOf({ sql_id: id }: Unchecked): number {
  if (typeof id === "number" && Number.isSafeInteger(id)) return id;
  throw protocolError("sql_id must be a whole number");
}

function listOf(value: Unchecked, name: string): readonly unknown[] {
  const list = value[name];
  if (!Array.isArray(list)) throw protocolError(`${name} must be an array`);
  if (list.length > ITEMS_MAX) throw protocolError(`${name} may have ${ITEMS_MAX} members`);
  return list;
}

/** Nothing but a short name is worth it: to write down what is nested deeply takes the runtime seconds. */
function shown(type: unknown): string {
  return typeof type === "string" ? JSON.stringify(type.slice(0, 100)) : "none";
}
