/**
 * The results of recent creates, forks, changes of settings and drops, so that each applies once (X1, X2).
 * They are part of the catalog, and follow from those entries alone. The limits are replicated, and must
 * not change.
 *
 * A client's key is kept for as long as that of a write. Of the nodes' own ids only the latest are kept, and a
 * request that may be older than those is refused.
 */
import type { CatalogRequestId } from "../../command/command.ts";
import type { EntryResult } from "../../node/ports/apply.ts";
import { KEY_AGE_MS_MAX } from "../shared/determinism/replicated_limits.ts";

export const CATALOG_KEYS_MAX = 20_000;
export const CATALOG_IDS_MAX = 1_000;

/** An entry's index, and the time in its command. */
interface Stamp {
  readonly index: number;
  readonly timeMs: number;
}

/** The names in these two types are keys on disk. */
interface StoredRequest extends Stamp {
  readonly id: string;
  /** Only a client's key has one. */
  readonly hash?: string;
  readonly result: EntryResult;
}

export interface RequestsRecord {
  readonly stored: readonly StoredRequest[];
  /** The last entry whose id of a node is no longer kept. */
  readonly forgottenIndex: number;
}

export class CatalogRequests {
  /** Both are in log order. */
  readonly #keys = new Map<string, StoredRequest>();
  readonly #ids = new Map<string, StoredRequest>();
  #forgottenIndex: number;

  constructor(record?: RequestsRecord) {
    this.#forgottenIndex = record?.forgottenIndex ?? 0;
    for (const each of record?.stored ?? []) this.#tableOf(each).set(each.id, each);
  }

  /** Returns undefined while there are none, so that the catalog stays as release 0.5.0 writes it. */
  capture(): RequestsRecord | undefined {
    const stored = [...this.#keys.values(), ...this.#ids.values()];
    return stored.length === 0 ? undefined : { stored, forgottenIndex: this.#forgottenIndex };
  }

  /** Changes nothing. @returns the earlier result or a refusal; undefined if the command must run. */
  find(request: CatalogRequestId, { timeMs }: Stamp): EntryResult | undefined {
    const stored = this.#tableOf(request).get(request.id);
    if (!("hash" in request)) {
      if (stored !== undefined || request.afterIndex >= this.#forgottenIndex) return stored?.result;
      return {
        error: "Cannot change a database: too many other changes have overtaken the request",
        code: "overloaded",
      };
    }
    if (stored !== undefined && !isExpired(stored, timeMs)) {
      if (stored.hash === request.hash) return stored.result;
      return { error: "Idempotency-Key was used before, with another request", code: "key_reused" };
    }
    if (request.isLookup === true) return "[]";
    const [oldest] = this.#keys.values();
    if (this.#keys.size < CATALOG_KEYS_MAX || oldest && isExpired(oldest, timeMs)) return undefined;
    return {
      error: `Cannot take another Idempotency-Key: ${CATALOG_KEYS_MAX} are remembered, all in use`,
      code: "keys_full",
    };
  }

  /** Stores the result of a command that `find` has admitted, even an error: a late copy must not succeed. */
  remember(request: CatalogRequestId, stamp: Stamp, result: EntryResult): void {
    const [{ id }, table] = [request, this.#tableOf(request)];
    table.delete(id);
    table.set(id, { id, ..."hash" in request && { hash: request.hash }, ...stamp, result });
    for (const stored of this.#keys.values()) {
      if (!isExpired(stored, stamp.timeMs)) break;
      this.#keys.delete(stored.id);
    }
    const [oldest] = this.#ids.values();
    if (oldest === undefined || this.#ids.size <= CATALOG_IDS_MAX) return;
    this.#ids.delete(oldest.id);
    this.#forgottenIndex = oldest.index;
  }

  #tableOf(request: CatalogRequestId | StoredRequest): Map<string, StoredRequest> {
    return "hash" in request ? this.#keys : this.#ids;
  }
}

/** The replicated time (T1) may have been set back, which must not keep the table full. */
function isExpired(stored: Stamp, timeMs: number): boolean {
  return Math.abs(timeMs - stored.timeMs) >= KEY_AGE_MS_MAX;
}
