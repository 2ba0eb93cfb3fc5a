/**
 * The queries of an interactive transaction (F2) before its first write. They run on a snapshot, and
 * are remembered with a hash of their results, so that the writer can check them.
 */
import { assert } from "../../../base/errors/assert.ts";
import { entryChainText, nextEntryChain } from "../../../base/checksums/entry_chain.ts";
import { TRANSACTION_RESULT_BYTES_MAX } from "../../../base/limits.ts";
import type { Statement } from "../../../command/command.ts";
import {
  decodeResult,
  PAGE_BYTES,
  type Records,
  RECORDS_FORMAT,
  type Results,
} from "../../../command/hrana/result_records.ts";
import { FORMAT, type ResultFormat, type TransactionRequest } from "../../../command/request.ts";
import type { ReadSnapshot } from "../../ports/queries.ts";
import { sizeOf } from "./write_transaction.ts";

const REMEMBERED_BYTES_MAX = 1024 * 1024;
const LINE_BREAK = 0x0a;
const UTF8 = new TextEncoder();

export class SnapshotReads {
  /** The entry as of which the snapshot was taken; undefined before the first query. */
  index: number | undefined;
  /** Undefined if there were too many to remember, or a result was too large to compare. */
  queries: { readonly statement: Statement; readonly hash: string }[] | undefined = [];
  readonly #snapshot: ReadSnapshot;
  #sizeBytes = 0;

  constructor(snapshot: ReadSnapshot) {
    this.#snapshot = snapshot;
  }

  /** @returns undefined if the request turns out to write. */
  async run(request: TransactionRequest): Promise<Results | undefined> {
    const { body, access, describes } = request;
    const answer = await this.#snapshot.query({
      body,
      format: formatOf(request),
      isUnified: access === "either",
    });
    if (answer.kind === "write") return undefined;
    assert(typeof answer.results === "string", "SnapshotReads: a streamed result");
    const records = answer.records ?? answer.results;
    const results = resultsOf(records, request);
    const [statement] = body.statements;
    if (statement === undefined || describes) return results;
    this.index ??= answer.index;
    // A pragma that has changed the connection has read nothing.
    if (results.connection !== undefined) return results;
    this.#sizeBytes += sizeOf(statement);
    const isTooLarge = records.length > TRANSACTION_RESULT_BYTES_MAX;
    if (isTooLarge || this.#sizeBytes > REMEMBERED_BYTES_MAX) this.queries = undefined;
    this.queries?.push({ statement, hash: resultHash(records) });
    return results;
  }

  close(): void {
    this.#snapshot.close();
  }
}

export function resultHash(records: Records): string {
  const bytes = typeof records === "string" ? UTF8.encode(records) : records;
  const payload = bytes.subarray(0, bytes.findLastIndex((byte) => byte !== LINE_BREAK) + 1);
  return entryChainText(nextEntryChain({ high: 0, low: 0 }, { index: 0, term: 0, payload }));
}

export function formatOf({ describes, isPaged }: TransactionRequest): ResultFormat {
  return RECORDS_FORMAT | (describes ? FORMAT.description : 0) | (isPaged ? FORMAT.paged : 0);
}

/** Only rows in UTF-8 can be split into pages. */
export function resultsOf(records: Records, { isPaged }: TransactionRequest): Results {
  const mayExceedPage = isPaged && typeof records === "string" && records.length > PAGE_BYTES;
  return decodeResult(mayExceedPage ? UTF8.encode(records) : records);
}
