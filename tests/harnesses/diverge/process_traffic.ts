/**
 * Client traffic for a cluster of processes: sends a generated log's entries as concurrent requests
 * through any running node. A request is one entry or several consecutive ones; the initial schema
 * is one request. After the schema, the cluster determines the order. Requests cannot carry an
 * entry's time and seed, which the leader assigns, or infinite values, which JSON cannot represent.
 */
import { startsWithDisallowedPragma } from "../../../src/command/parsing/pragma_filter.ts";
import { isHexText, Real, textOfHex, type Value } from "../../../src/command/value.ts";
import type { Member } from "../../support/cluster.ts";
import { sleep } from "../../support/process.ts";
import type { Chance } from "../sim/chance.ts";
import { Draw } from "./draw.ts";
import type { GeneratedEntry, GeneratedStatement } from "./generated_log.ts";
import { firstSchema } from "./schema.ts";

/** Concurrent requests. */
const CLIENTS = 32;
const REQUEST_MS_MAX = 30_000;
/** Requests slower than this are reported. */
const SLOW_MS = 5_000;
const SHOWN_CHARACTERS = 300;
/** Attempts, and the interval between them, for a request that no node accepts. */
const ATTEMPTS_MAX = 150;
const ATTEMPT_MS = 100;
/** Share of entries without a key or transaction that are batched with the following ones. */
const TOGETHER_SHARE = 0.7;
const TOGETHER_STATEMENTS_MAX = 40;
/**
 * A generated key maps to the same idempotency key only within this many entries, because keys are
 * retained for minutes and the generator has few of them.
 */
const KEY_ENTRIES = 300;
/** Short timeouts for endless writes, so that they are aborted quickly. */
const WRITE_LIMITS = ["100ms", "100ms", "300ms"];
const LEVELS = ["none", "weak", "linearizable"];
/**
 * Request-level errors that mean "not accepted" and "outcome unknown". All others mean "refused".
 */
const NEVER_TAKEN = /not ready|already shutdown|leader not found|node is closed|not open/;
const PERHAPS_DONE = /leadership lost|timeout|No response|returned no result|unknown/;
const LARGEST = "1.7976931348623157e308";

/** Outcome counts for statements and requests. */
export interface TrafficCounts {
  requests: number;
  accepted: number;
  /** Statements that SQLite rejected individually. */
  refused: number;
  /** Statements in requests that were refused as a whole, or were never taken. */
  refusedWithRequest: number;
  /** Statements in `unknownRequests`. */
  unknown: number;
  /** Requests with no response, or whose response says that the outcome is unknown. */
  unknownRequests: number;
  /** Requests retried because no node could accept them. */
  again: number;
}

interface Request {
  readonly path: string;
  readonly key: string | undefined;
  readonly body: string;
  readonly statementCount: number;
}

const SET_TIME: Request = { path: "/time", key: undefined, body: "", statementCount: 0 };

type Outcome =
  | { readonly kind: "answered"; readonly accepted: number; readonly refused: number }
  | { readonly kind: "refused" | "unknown" | "unavailable"; readonly why: string };

export class Traffic {
  readonly counts: TrafficCounts = {
    requests: 0,
    accepted: 0,
    refused: 0,
    refusedWithRequest: 0,
    unknown: 0,
    unknownRequests: 0,
    again: 0,
  };
  /** Requests that got no per-statement results, by reason. */
  readonly reasons = new Map<string, number>();
  readonly #random: Chance;
  readonly #available: () => readonly Member[];
  readonly #note: (text: string) => void;

  constructor(options: {
    readonly random: Chance;
    /** Receives reports of slow requests. */
    readonly note: (text: string) => void;
    /** Members that are not about to be stopped. */
    readonly available: () => readonly Member[];
  }) {
    this.#random = options.random;
    this.#available = options.available;
    this.#note = options.note;
  }

  /** Statements that SQLite has accepted or refused. */
  get answered(): number {
    return this.counts.accepted + this.counts.refused;
  }

  /** Sends a seed's log, starting with the initial schema. */
  async send(seed: number, entries: readonly GeneratedEntry[]): Promise<void> {
    const first = firstSchema(new Draw(seed)).length;
    await this.#one(this.#requestOf(entries.slice(0, first), seed));
    const groups = this.#grouped(entries.slice(first));
    let next = 0;
    const client = async (): Promise<void> => {
      for (let group = groups[next++]; group !== undefined; group = groups[next++]) {
        await this.#one(this.#requestOf(group, seed));
      }
    };
    await Promise.all(Array.from({ length: CLIENTS }, client));
  }

  /** Sends the harness's own statements, with retries. @throws {Error} if no node accepts them. */
  async order(statements: readonly unknown[]): Promise<void> {
    const body = JSON.stringify(statements);
    const request = { path: "/db/execute", key: undefined, body, statementCount: 0 };
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const outcome = await this.#try(request);
      if (outcome.kind === "answered") return;
      await sleep(ATTEMPT_MS);
    }
    throw new Error(`No node accepted ${body.slice(0, 500)}`);
  }

  #grouped(entries: readonly GeneratedEntry[]): GeneratedEntry[][] {
    const groups: GeneratedEntry[][] = [];
    for (let at = 0; at < entries.length;) {
      const group: GeneratedEntry[] = [];
      const isOpen = this.#random.happens(TOGETHER_SHARE);
      let count = 0;
      do {
        const entry = entries[at];
        if (entry === undefined || (group.length > 0 && !goesAlong(entry))) break;
        group.push(entry);
        count += entry.statements.length;
        at++;
        if (!goesAlong(entry)) break;
      } while (isOpen && count < TOGETHER_STATEMENTS_MAX);
      groups.push(group);
    }
    return groups;
  }

  #requestOf(group: readonly GeneratedEntry[], seed: number): Request {
    const statements = group.flatMap((entry) => entry.statements);
    const [first] = group;
    if (first?.own !== undefined) return SET_TIME;
    const alone = group.length === 1 ? first : undefined;
    const words = [`db_timeout=${this.#pick(WRITE_LIMITS)}`];
    if (alone?.isTransaction === true) words.push("transaction");
    if (first?.isRows === true) words.push(`level=${this.#pick(LEVELS)}`);
    if (this.#random.happens(0.2)) words.push("timings");
    const key = alone?.key;
    const name = `${key}-${seed}-${Math.floor((alone?.number ?? 0) / KEY_ENTRIES)}`;
    return {
      path: `${first?.isRows === true ? "/db/request" : "/db/execute"}?${words.join("&")}`,
      key: key === undefined ? undefined : name,
      body: `[${statements.map(statementJson).join()}]`,
      statementCount: statements.length,
    };
  }

  /** Retries until a node accepts the request, and counts the outcome. */
  async #one(request: Request): Promise<void> {
    let outcome = await this.#try(request);
    for (let attempt = 1; outcome.kind === "unavailable" && attempt < ATTEMPTS_MAX; attempt++) {
      this.counts.again++;
      await sleep(ATTEMPT_MS);
      outcome = await this.#try(request);
    }
    this.counts.requests++;
    if (outcome.kind === "answered") {
      this.counts.accepted += outcome.accepted;
      this.counts.refused += outcome.refused;
      return;
    }
    const why = `${outcome.kind}: ${outcome.why.slice(0, 80)}`;
    this.reasons.set(why, (this.reasons.get(why) ?? 0) + 1);
    if (outcome.kind === "unknown") {
      this.counts.unknown += request.statementCount;
      this.counts.unknownRequests++;
    } else this.counts.refusedWithRequest += request.statementCount;
  }

  async #try({ path, key, body }: Request): Promise<Outcome> {
    const member = this.#random.pick(this.#available());
    if (member === undefined) return { kind: "unavailable", why: "no node runs" };
    const headers: Record<string, string> = { "content-type": "application/json" };
    if (key !== undefined) headers["idempotency-key"] = key;
    const startMs = performance.now();
    try {
      const signal = AbortSignal.timeout(REQUEST_MS_MAX);
      const url = `${member.node.url}${path}`;
      const response = await fetch(url, { method: "POST", headers, body, signal });
      return outcomeOf(response.status, await response.text());
    } catch (error) {
      const isLate = error instanceof DOMException;
      if (!isLate && !(error instanceof TypeError)) throw error;
      return { kind: "unknown", why: isLate ? "no answer in time" : "the connection broke" };
    } finally {
      const tookMs = performance.now() - startMs;
      if (tookMs > SLOW_MS) {
        const what = `${path} ${body.slice(0, SHOWN_CHARACTERS)}`;
        this.#note(`${member.name} took ${Math.round(tookMs)} ms for ${what}`);
      }
    }
  }

  #pick(words: readonly string[]): string {
    return this.#random.pick(words) ?? "";
  }
}

/** Whether an entry may be batched. One whose rejection would fail the whole request may not. */
function goesAlong({ statements, key, isTransaction, own }: GeneratedEntry): boolean {
  return key === undefined && !isTransaction && own === undefined &&
    !statements.some(({ sql }) => startsWithDisallowedPragma(sql));
}

interface Envelope {
  readonly results?: readonly { readonly error?: string }[];
  readonly error?: string;
}

function outcomeOf(status: number, text: string): Outcome {
  if (status === 503 || status === 429) return { kind: "unavailable", why: `${status} ${text}` };
  if (status !== 200) {
    return { kind: status < 500 ? "refused" : "unknown", why: `${status} ${text}` };
  }
  if (text === "") return { kind: "answered", accepted: 0, refused: 0 };
  const { results = [], error } = JSON.parse(text) as Envelope;
  if (error === undefined) {
    const refused = results.filter((result) => result.error !== undefined).length;
    return { kind: "answered", accepted: results.length - refused, refused };
  }
  if (NEVER_TAKEN.test(error)) return { kind: "unavailable", why: error };
  return { kind: PERHAPS_DONE.test(error) ? "unknown" : "refused", why: error };
}

function statementJson({ sql, values }: GeneratedStatement): string {
  const text = JSON.stringify(sql);
  return values.length === 0 ? text : `[${text},${values.map(valueJson).join()}]`;
}

/** Encodes a value as JSON. A fraction or an exponent makes a number a REAL, including `-0.0`. */
function valueJson(value: Value): string {
  if (value === null || typeof value === "string") return JSON.stringify(value);
  if (value instanceof Uint8Array) return `[${value.join()}]`;
  if (isHexText(value)) return JSON.stringify(textOfHex(value));
  if (!(value instanceof Real)) return String(value);
  const real = value.value;
  if (!Number.isFinite(real)) return real > 0 ? LARGEST : `-${LARGEST}`;
  const text = Object.is(real, -0) ? "-0" : String(real);
  return /[.e]/.test(text) ? text : `${text}.0`;
}
