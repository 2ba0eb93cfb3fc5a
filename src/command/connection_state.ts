/**
 * The state of a client's connection: its pragmas and counters. No node keeps it for the client. It
 * travels with each request and log entry, and the results return it (connections, F4).
 *
 * In an entry, little-endian:
 *
 *   u32 switches | u32 analysis limit | i64 last insert rowid | f64 changes | f64 total changes
 *
 * From feature level 8 on, the upper 20 bits of the switches are `lockWaitMs` plus 1, or else 0.
 */
import { OperatingError } from "../base/errors/errors.ts";
import { LITTLE_ENDIAN } from "./command_format.ts";

/** Bits of `ConnectionState.switches`, by the name of their pragma. */
export const SWITCH = {
  foreign_keys: 1,
  defer_foreign_keys: 2,
  recursive_triggers: 4,
  legacy_alter_table: 8,
  ignore_check_constraints: 16,
  query_only: 32,
  /** Dust's own: a name in double quotes is no string, except in stored views and triggers. */
  strict_quotes: 128,
  case_sensitive_like: 1024,
} as const;

/** Set once the client has set `foreign_keys`. Until then the cluster's default applies. */
export const FOREIGN_KEYS_CHOSEN = 64;

/**
 * A name in double quotes is a string only where a value is usual, as in `name = "fiona"`. Requests
 * without a connection begin with it, and `PRAGMA strict_quotes=columns` sets it.
 */
export const QUOTED_VALUES = 512;

const SWITCHES_KNOWN = 255 | QUOTED_VALUES | SWITCH.case_sensitive_like;
const SWITCH_BITS = 12;

/** The longest `lockWaitMs`. */
export const CHOSEN_LOCK_WAIT_MS_MAX = 1_000_000;

/**
 * Set once the client has turned `strict_quotes` off, which overrides `--strict-quotes`. Only streams
 * and their batons have this bit; requests and entries never do.
 */
export const STRICT_QUOTES_DECLINED = 256;

export interface ConnectionState {
  readonly switches: number;
  readonly analysisLimit: number;
  readonly lastInsertRowid: bigint;
  readonly changes: number;
  readonly totalChanges: number;
  /**
   * How long its writes wait for the write lock (F2), if the client has said so. It sends that with
   * each request, so the text form lacks it. In an entry, only the leader that proposes it uses it.
   */
  readonly lockWaitMs?: number | undefined;
}

export const NEW_CONNECTION: ConnectionState = {
  switches: 0,
  analysisLimit: 0,
  lastInsertRowid: 0n,
  changes: 0,
  totalChanges: 0,
};

export const CONNECTION_BYTES = 32;

const TEXT = /^(\d{1,4})_(\d{1,9})_(-?\d{1,19})_(\d{1,15})_(\d{1,15})$/;

/** The form in request bodies, results and batons. */
export function connectionText(state: ConnectionState): string {
  const { switches, analysisLimit, lastInsertRowid, changes, totalChanges } = state;
  return `${switches}_${analysisLimit}_${lastInsertRowid}_${changes}_${totalChanges}`;
}

/** @param otherSwitches further bits to accept. @throws {OperatingError} `bad_request` */
export function parseConnection(text: unknown, otherSwitches = 0): ConnectionState {
  const found = typeof text === "string" ? TEXT.exec(text) : null;
  const lastInsertRowid = BigInt(found?.[3] ?? 0);
  const switches = Number(found?.[1]);
  if (found === null || !isKnown(switches & ~otherSwitches) || !isInt64(lastInsertRowid)) {
    throw new OperatingError("bad_request", "Invalid request: the connection state is malformed");
  }
  const [changes, totalChanges] = [Number(found[4]), Number(found[5])];
  return { switches, analysisLimit: Number(found[2]), lastInsertRowid, changes, totalChanges };
}

function isKnown(switches: number): boolean {
  return (switches & ~SWITCHES_KNOWN) === 0;
}

function isInt64(value: bigint): boolean {
  return BigInt.asIntN(64, value) === value;
}

export function writeConnection(view: DataView, at: number, state: ConnectionState): void {
  const wait = (state.lockWaitMs ?? -1) + 1;
  view.setUint32(at, state.switches | wait << SWITCH_BITS, LITTLE_ENDIAN);
  view.setUint32(at + 4, state.analysisLimit, LITTLE_ENDIAN);
  view.setBigInt64(at + 8, state.lastInsertRowid, LITTLE_ENDIAN);
  view.setFloat64(at + 16, state.changes, LITTLE_ENDIAN);
  view.setFloat64(at + 24, state.totalChanges, LITTLE_ENDIAN);
}

/** @returns undefined if it is malformed, or has a switch that only a newer build knows. */
export function readConnection(view: DataView, at: number): ConnectionState | undefined {
  const bits = view.getUint32(at, LITTLE_ENDIAN);
  const wait = bits >>> SWITCH_BITS;
  const state = {
    switches: bits % 2 ** SWITCH_BITS,
    analysisLimit: view.getUint32(at + 4, LITTLE_ENDIAN),
    lastInsertRowid: view.getBigInt64(at + 8, LITTLE_ENDIAN),
    changes: view.getFloat64(at + 16, LITTLE_ENDIAN),
    totalChanges: view.getFloat64(at + 24, LITTLE_ENDIAN),
  };
  const isValid = isKnown(state.switches) && Number.isSafeInteger(state.changes) &&
    Number.isSafeInteger(state.totalChanges);
  if (!isValid) return undefined;
  return wait === 0 ? state : { ...state, lockWaitMs: wait - 1 };
}
