/**
 * Generates the log for a seed: entries of statements, both in readable form and as encoded
 * commands. Each replica generates the log independently; the entry hash chain verifies that all
 * have the same one.
 */
import type { Command } from "../../../src/command/command.ts";
import { CommandEncoder, stampCommand } from "../../../src/command/command_encoder.ts";
import { APPLY_VERSION } from "../../../src/command/command_format.ts";
import { type ConnectionState, connectionText } from "../../../src/command/connection_state.ts";
import { FORMAT } from "../../../src/command/request.ts";
import { isHexText, textOfHex, type Value } from "../../../src/command/value.ts";
import { alterColumn, connectionState, localRead, setting, temporary } from "./connections.ts";
import { Draw } from "./draw.ts";
import { firstSchema, joining, planning, schemaChange } from "./schema.ts";
import { PROBED_SCHEMA, PROBED_VIRTUAL_TABLES, settingProbe } from "./setting_probes.ts";
import {
  change,
  control,
  endless,
  explain,
  hostile,
  insert,
  pragma,
  prune,
  query,
  virtual,
} from "./statements.ts";

/** A string of SQL with its values. */
export interface GeneratedStatement {
  readonly sql: string;
  readonly values: readonly Value[];
  /** Functions and constructs in it. */
  readonly marks: readonly string[];
}

/** One entry. Its number, counted from 0, identifies it even when other entries are omitted. */
export interface GeneratedEntry {
  readonly number: number;
  /** A command that the leader itself issues; such an entry has no statements. */
  readonly own: "set_time" | "keep_changes" | "retain_changes" | undefined;
  /** The client's `db_timeout`, in milliseconds; 0 for none. */
  readonly timeoutMs: number;
  readonly applyVersion: number;
  readonly statements: readonly GeneratedStatement[];
  readonly isTransaction: boolean;
  /** Whether the leader first runs it as an interactive transaction (interactive.ts). */
  readonly isInteractive: boolean;
  readonly connection: ConnectionState | undefined;
  readonly isRows: boolean;
  readonly nowMs: number;
  readonly elapsedMs: number;
  readonly seed: bigint;
  /** The idempotency key: a retry with the same key is applied only once. */
  readonly key: string | undefined;
}

/** Maximum statements per entry. */
const STATEMENTS_MAX = 5;
const FIRST_MS = Date.UTC(2024, 1, 28, 23, 59, 0);
const ENDLESS_SHARE = 0.0005;
const VACUUM_SHARE = 0.002;
/** Shares of the entries from apply version 2 on. */
const CONNECTION_SHARE = 0.4;
const INTERACTIVE_SHARE = 0.15;
/** Share of entries that begin by creating a temporary object. */
const TEMPORARY_SHARE = 0.08;
const KEY_SHARE = 0.12;
/** Share of entries with a key that are retried immediately. */
const AGAIN_SHARE = 0.3;
const KEYS_COUNT = 400;
/** Share of statements that repeat an earlier one verbatim, to exercise the statement cache. */
const REPEATED_SHARE = 0.1;
const REPEATED_COUNT = 60;
/** Used in rotation. */
const TIMEOUTS_MS = [0, 1, 0, 100, 0];
/** The apply version (F3) changes at this entry interval. */
const VERSION_TURN = 7;
/**
 * One in this many entries ends with a statement that counts rows, at about 17 VM steps each. The
 * counts, used in rotation, lie around the replicas' thresholds for a long and an abortable write.
 */
const LONG_TURN = 37;
const LONG_ROWS = [5_850, 40_000, 12_000, 23_500, 5_900, 26_000];
/** One in this many backward clock steps is made by a `set_time` entry. */
const SET_TIME_TURN = 3;
/** Every other log enables change capture, and repeats its two commands at this entry interval. */
const KEEP_CHANGES_TURN = 50;
/** Used in rotation. They span fewer and more entries than are waiting for delivery. */
const RETENTIONS_MS = [30 * 60_000, 4 * 3_600_000, 0];
/** Share of entries that drop something and are followed by statements with missing parameters. */
const TOO_FEW_SHARE = 0.5;
/** Share of entries that drop something and repeat an earlier EXPLAIN of what may now be gone. */
const EXPLAINED_SHARE = 0.4;
/**
 * One in this many logs consists mostly of setting_probes.ts. It has no apply version up to 4, where
 * their results depend on what a replica has cached.
 */
const PROBING_TURN = 4;
/** The last apply version in which a view compiles differently under strict quotes. */
const OLDER_PROBING_VERSION = 7;
const PROBES_SHARE = 0.9;

/** The entries of a seed, with `statementCount` statements or a few more. */
export function generateLog(seed: number, statementCount: number): GeneratedEntry[] {
  const draw = new Draw(seed);
  const entries: GeneratedEntry[] = [];
  const recent: GeneratedStatement[] = [];
  let nowMs = FIRST_MS;
  const isProbing = seed % PROBING_TURN === 0;
  const schema = [...firstSchema(draw), ...isProbing ? PROBED_SCHEMA : []];
  if (seed % (2 * PROBING_TURN) === PROBING_TURN) schema.push(...PROBED_VIRTUAL_TABLES);
  const add = (statements: readonly GeneratedStatement[], key?: string): void => {
    // Leaders' clocks occasionally go backward.
    const stepMs = draw.happens(0.05) ? -draw.below(5000) : draw.below(400_000);
    nowMs += stepMs;
    const number = entries.length;
    if (stepMs < 0 && number % SET_TIME_TURN === 0) {
      entries.push(ownEntry("set_time", { number, nowMs }));
    } else if (seed % 2 === 1 && number % KEEP_CHANGES_TURN === 1) {
      // Either command may be the one that turns capture on.
      const commands = ["keep_changes", "retain_changes"] as const;
      for (const own of seed % 4 === 1 ? commands : commands.toReversed()) {
        entries.push(ownEntry(own, { number: entries.length, nowMs }));
      }
    }
    const isSetUp = number < 2 * schema.length;
    const turn = Math.floor(number / VERSION_TURN);
    // The schema and interactive transactions need the newest version, so it gets every second turn.
    const isNewest = isSetUp || turn % 2 === 0;
    const older = isProbing ? OLDER_PROBING_VERSION : 1 + (turn >> 1) % (APPLY_VERSION - 1);
    const applyVersion = isNewest ? APPLY_VERSION : older;
    const mayConnect = applyVersion >= 2 && !isSetUp;
    entries.push({
      number: entries.length,
      own: undefined,
      timeoutMs: TIMEOUTS_MS[number % TIMEOUTS_MS.length] ?? 0,
      applyVersion,
      statements: isSetUp ? statements : lengthened(statements, number),
      isTransaction: draw.happens(0.25),
      isInteractive: mayConnect && isNewest && key === undefined && draw.happens(INTERACTIVE_SHARE),
      connection: mayConnect && draw.happens(CONNECTION_SHARE) ? connectionState(draw) : undefined,
      isRows: draw.happens(0.4),
      nowMs,
      elapsedMs: Math.max(0, Math.min(stepMs, 1000)),
      seed: draw.seed(),
      key,
    });
  };
  for (const sql of schema) add([{ sql, ...draw.take() }]);
  for (let count = entries.length; count < statementCount;) {
    const statements = isProbing && draw.happens(PROBES_SHARE)
      ? drawProbes(draw)
      : drawEntry(draw, recent);
    if (statements.some(takesAway) && draw.happens(EXPLAINED_SHARE)) {
      const before = explained(draw);
      count += before.length;
      add(before);
      statements.push(...before.slice(0, 1));
    }
    const key = draw.happens(KEY_SHARE) ? `key${draw.below(KEYS_COUNT)}` : undefined;
    const isAgain = key !== undefined && draw.happens(AGAIN_SHARE);
    for (let times = isAgain ? 2 : 1; times > 0; times--) {
      count += statements.length;
      add(statements, key);
    }
    if (!statements.some(takesAway) || !draw.happens(TOO_FEW_SHARE)) continue;
    const broken = tooFewValues(draw, recent);
    count += broken.length;
    if (broken.length > 0) add(broken);
  }
  return entries;
}

/** Makes some entries long writes (A4), so that all kinds of statements are held back or aborted. */
function lengthened(
  statements: readonly GeneratedStatement[],
  number: number,
): readonly GeneratedStatement[] {
  if (number % LONG_TURN !== 0 || statements[0]?.sql === "VACUUM") return statements;
  const rows = LONG_ROWS[number / LONG_TURN % LONG_ROWS.length];
  const sql = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${rows})
    SELECT max(i) FROM n`;
  return [...statements, { sql, values: [], marks: ["long"] }];
}

function ownEntry(
  own: GeneratedEntry["own"],
  { number, nowMs }: Pick<GeneratedEntry, "number" | "nowMs">,
): GeneratedEntry {
  return {
    number,
    own,
    timeoutMs: 0,
    applyVersion: APPLY_VERSION,
    statements: [],
    isTransaction: false,
    isInteractive: false,
    connection: undefined,
    isRows: false,
    nowMs,
    elapsedMs: 0,
    seed: 0n,
    key: undefined,
  };
}

/** Generates an entry's statements and adds them to `recent`. */
function drawEntry(draw: Draw, recent: GeneratedStatement[]): GeneratedStatement[] {
  if (draw.happens(VACUUM_SHARE)) return [{ sql: draw.mark("VACUUM", "VACUUM"), ...draw.take() }];
  const count = draw.happens(0.4) ? 1 : 1 + draw.below(STATEMENTS_MAX);
  const first = draw.happens(TEMPORARY_SHARE) ? [{ sql: temporary(draw), ...draw.take() }] : [];
  const rest = Array.from({ length: count }, () => {
    if (recent.length > 0 && draw.happens(REPEATED_SHARE)) return draw.pick(recent);
    const sql = draw.happens(0.06) ? severalStatements(draw) : oneStatement(draw);
    const statement = { sql, ...draw.take() };
    if (recent.length < REPEATED_COUNT) recent.push(statement);
    else recent[draw.below(REPEATED_COUNT)] = statement;
    return statement;
  });
  return [...first, ...rest];
}

function drawProbes(draw: Draw): GeneratedStatement[] {
  return Array.from({ length: 1 + draw.below(STATEMENTS_MAX) }, () => {
    const sql = draw.happens(0.15) ? setting(draw) : settingProbe(draw);
    return { sql, ...draw.take() };
  });
}

/**
 * Repeats statements with one parameter missing, after an entry that may have dropped what they
 * need. Their errors must not depend on whether a replica had cached them.
 */
function tooFewValues(draw: Draw, recent: readonly GeneratedStatement[]): GeneratedStatement[] {
  const bound = recent.filter(({ values }) => values.length > 0);
  if (bound.length === 0) return [];
  const mark = "a value too few";
  return Array.from({ length: STATEMENTS_MAX }, () => draw.pick(bound))
    .map(({ sql, values, marks }) => ({ sql, values: values.slice(1), marks: [...marks, mark] }));
}

/** An EXPLAIN, followed by queries that evict it from small statement caches. */
function explained(draw: Draw): GeneratedStatement[] {
  return [explain, query, query].map((make) => ({ sql: make(draw), ...draw.take() }));
}

function takesAway({ marks }: GeneratedStatement): boolean {
  return marks.some((mark) => mark.startsWith("DROP") || mark.startsWith("RENAME"));
}

function severalStatements(draw: Draw): string {
  draw.mark("several in one string");
  return Array.from({ length: 2 + draw.below(3) }, () => oneStatement(draw))
    .join(draw.pick(["; ", ";\n-- and\n", ";;"]));
}

function oneStatement(draw: Draw): string {
  if (draw.happens(ENDLESS_SHARE)) return endless(draw);
  return draw.choose([
    [40, () => insert(draw)],
    [20, () => change(draw)],
    [10, () => query(draw)],
    [14, () => virtual(draw)],
    [7, () => schemaChange(draw)],
    [8, () => planning(draw)],
    [6, () => joining(draw)],
    [6, () => prune(draw)],
    [4, () => control(draw)],
    [3, () => pragma(draw)],
    [3, () => setting(draw)],
    [3, () => localRead(draw)],
    [2, () => alterColumn(draw)],
    [1, () => temporary(draw)],
    [4, () => hostile(draw)],
  ]);
}

const encoder = new CommandEncoder();

/** Encodes an entry's command, stamped as the leader would. The caller owns the bytes. */
export function encodeEntry(entry: GeneratedEntry): Uint8Array<ArrayBuffer> {
  const { nowMs, elapsedMs, seed, key, timeoutMs, applyVersion, connection } = entry;
  const payload = encoder.encode(
    ownCommand(entry) ?? {
      kind: "execute",
      options: {
        transaction: entry.isTransaction,
        rows: entry.isRows,
        timeoutMs,
        ...connection && { connection },
      },
      nowMs: 0,
      elapsedMs: 0,
      seed: 0n,
      statements: entry.statements.map(({ sql, values }) => ({
        sql,
        positional: values,
        named: [],
      })),
      ...(key === undefined
        ? {}
        : { retry: { kind: "key", user: "", key, format: formatOf(key) } }),
    },
  );
  stampCommand(payload, { nowMs, elapsedMs, seed, applyVersion });
  return payload;
}

function ownCommand({ own, number, nowMs }: GeneratedEntry): Command | undefined {
  switch (own) {
    case "set_time":
      return { kind: own, nowMs: 0 };
    case "keep_changes":
      // Change events of the latest entries are still in flight.
      return { kind: own, deliveredIndex: Math.max(0, number - 20) };
    case "retain_changes":
      return { kind: own, sinceMs: nowMs - (RETENTIONS_MS[number % RETENTIONS_MS.length] ?? 0) };
    case undefined:
      return undefined;
  }
}

/** The format in which the response to an entry with this key is stored. */
function formatOf(key: string): number {
  return key.length % 2 === 0 ? FORMAT.associative : 0;
}

/** An entry as readable SQL. */
export function describeEntry(entry: GeneratedEntry): string {
  const flags = [
    entry.own ?? "",
    `apply version ${entry.applyVersion}`,
    entry.timeoutMs > 0 ? `db_timeout ${entry.timeoutMs} ms` : "",
    entry.isInteractive ? "interactive" : entry.isTransaction ? "transaction" : "",
    entry.connection === undefined ? "" : `connection ${connectionText(entry.connection)}`,
    entry.isRows ? "rows" : "",
    entry.key ?? "",
  ]
    .filter((flag) => flag !== "").join(", ");
  const lines = entry.statements.map(({ sql, values }) => {
    const bound = values.length === 0 ? "" : `  -- ${values.map(describeValue).join(" | ")}`;
    return `  ${sql};${bound}`;
  });
  const head = `-- entry ${entry.number}${flags === "" ? "" : `: ${flags}`}, now ${entry.nowMs}`;
  return [`${head}, seed ${entry.seed}`, ...lines].join("\n");
}

function describeValue(value: Value): string {
  if (value instanceof Uint8Array) return `x'${value.toHex()}'`;
  if (isHexText(value)) return JSON.stringify(textOfHex(value));
  if (value !== null && typeof value === "object") return `${value.value} (real)`;
  return typeof value === "string" ? JSON.stringify(value) : String(value);
}
