/**
 * libSQL's first HTTP API, `POST /` with `{"statements": [...]}`. Converts its request to a Hrana
 * batch, and the batch's result to its response.
 */
import { assert } from "../../../base/errors/assert.ts";
import { decodeColumns, decodeRow, type JsonValue } from "../../../command/hrana/result_records.ts";
import { joinInSlices, mapInSlices } from "../../../base/os/deno_time_slices.ts";
import { isScript } from "../../../base/sql_text/statements.ts";
import { controlOf, type Scope, scopeAfter } from "../../../base/sql_text/transaction_scope.ts";
import { type HranaError, isClientError, plainMessage } from "./errors.ts";
import { parseJson, protocolError, type Step, type Stmt } from "./request.ts";
import { costMembers, type StepOutcome, type StreamResult } from "./response.ts";

const INTEGER = /^-?\d+$/;

/** A number as the client wrote it, which tells an integer from a float and keeps all 64 bits. */
class JsonNumber {
  readonly source: string;

  constructor(source: string) {
    this.source = source;
  }
}

/** One request. Each statement runs only if the previous one succeeded. */
export class FirstApiRequest {
  readonly steps: readonly Step[];
  /** Whether the first and the last step are a BEGIN and a COMMIT that the client has not sent. */
  readonly #isWrapped: boolean;

  /** @throws {OperatingError} `bad_request`; `too_large` */
  static async parse(body: string): Promise<FirstApiRequest> {
    const { statements } = await parseJson(body, "body", (text) => JSON.parse(text, revive));
    if (!Array.isArray(statements)) throw protocolError("statements must be an array");
    const controls: string[] = [];
    const stmts = await mapInSlices(statements, (each) => {
      const stmt = stmtOf(each);
      if (controlOf(stmt.sql) !== undefined) controls.push(stmt.sql);
      return stmt;
    });
    return new FirstApiRequest(stmts, controls);
  }

  /** Use `parse`. */
  constructor(stmts: readonly Stmt[], controls: readonly string[]) {
    if (controls.map(controlOf).reduce<Scope>(scopeAfter, undefined) !== undefined) {
      throw protocolError("Query error: `interactive transaction not allowed in HTTP queries`");
    }
    // A single statement is atomic anyway, and may be one that no transaction allows, as VACUUM.
    this.#isWrapped = stmts.length > 1 && controls.every(namesSavepoint);
    const all = this.#isWrapped ? [{ sql: "BEGIN" }, ...stmts, { sql: "COMMIT" }] : stmts;
    this.steps = all.map((stmt, at) => ({
      condition: at === 0 ? undefined : { type: "ok", step: at - 1 },
      stmt,
    }));
  }

  async responseOf(
    batch: StreamResult,
  ): Promise<{ readonly status: number; readonly text: string }> {
    if (batch.kind === "error") return failure(batch.error);
    assert(batch.kind === "batch", "FirstApiRequest: not the result of a batch");
    const { outcomes } = batch;
    const [from, to] = this.#isWrapped ? [1, outcomes.length - 1] : [0, outcomes.length];
    for (const [at, each] of outcomes.entries()) {
      if (each?.kind !== "error") continue;
      const isRefused = each.error.code === "BLOCKED" || each.error.code === "SQLITE_FULL";
      if (at < from || at >= to || isRefused || !isClientError(each.error)) {
        return failure(each.error);
      }
    }
    return { status: 200, text: `[${await joinInSlices(outcomes.slice(from, to), resultText)}]` };
  }
}

function namesSavepoint(sql: string): boolean {
  const control = controlOf(sql);
  return control !== undefined && "name" in control;
}

function revive(_: string, value: unknown, context?: { readonly source: string }): unknown {
  return typeof value === "number" ? new JsonNumber(context?.source ?? String(value)) : value;
}

function stmtOf(query: unknown): Stmt {
  const { q: sql, params = null } = typeof query === "string" ? { q: query } : Object(query);
  if (typeof sql !== "string") throw protocolError("A statement must be a string, or have q");
  if (isScript(sql)) {
    throw protocolError(
      "Failed to parse query: `found more than one command in a single statement string. " +
        "It is allowed to issue only one command per string.`",
    );
  }
  if (params === null) return { sql };
  if (Array.isArray(params)) return { sql, args: params.map(argumentOf) };
  if (typeof params !== "object" || params instanceof JsonNumber) {
    throw protocolError("params must be an array or an object");
  }
  const named = Object.entries(params).map(([name, value]) => ({ name, value: argumentOf(value) }));
  return { sql, named_args: named };
}

function argumentOf(value: unknown): unknown {
  if (value === null) return { type: "null" };
  if (typeof value === "string") return { type: "text", value };
  if (typeof value === "boolean") return { type: "integer", value: value ? "1" : "0" };
  if (value instanceof JsonNumber) return numberOf(value);
  const { base64 } = Object(value);
  if (typeof base64 === "string" && isBase64(base64)) return { type: "blob", base64 };
  throw protocolError('A parameter must be null, a number, a boolean, a string or {"base64": ...}');
}

/** Checked here, because an error after the first statement could not be a 400 without effect. */
function isBase64(text: string): boolean {
  try {
    Uint8Array.fromBase64(text);
    return true;
  } catch (error) {
    if (error instanceof SyntaxError) return false;
    throw error;
  }
}

/** As in SQL, an integer beyond 64 bits is a float. */
function numberOf({ source }: JsonNumber): unknown {
  const value = Number(source);
  if (!Number.isFinite(value)) throw protocolError("A number is out of range");
  const exact = INTEGER.test(source) ? BigInt(source) : undefined;
  if (exact !== undefined && BigInt.asIntN(64, exact) === exact) {
    return { type: "integer", value: source };
  }
  return { type: "float", value };
}

function failure(error: HranaError): { readonly status: number; readonly text: string } {
  const text = JSON.stringify({ error: plainMessage(error) });
  return { status: isClientError(error) ? 400 : 500, text };
}

async function resultText(result: StepOutcome): Promise<string> {
  if (result === undefined) return "null";
  if (result.kind === "error") return JSON.stringify({ error: plainMessage(result.error) });
  const names = JSON.stringify(decodeColumns(result.columns).map(({ name }) => name));
  const rows = await joinInSlices(
    result.rows,
    (row) => `[${decodeRow(row).map(valueText).join()}]`,
  );
  return `{"results":{"columns":${names},"rows":[${rows}],${costMembers(result)}}}`;
}

function valueText(value: JsonValue): string {
  switch (value.type) {
    case "null":
      return "null";
    case "integer":
      return value.value;
    case "text":
      return JSON.stringify(value.value);
    case "blob":
      return JSON.stringify({ base64: value.base64 });
    case "float": {
      // An infinity becomes null. The fraction tells a float from an integer.
      const text = Object.is(value.value, -0) ? "-0" : JSON.stringify(value.value);
      return INTEGER.test(text) ? `${text}.0` : text;
    }
  }
}
