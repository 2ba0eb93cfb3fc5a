/**
 * The queries of an interactive transaction (F2) before its first write. They run on a snapshot, and
 * are remembered with a hash of their results, so that the writer can check them. Until the next write,
 * the database equals the snapshot, and a short query runs on this thread.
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
import { OWN_READ } from "../../../command/hrana/own_statements.ts";
import {
  FORMAT,
  type RequestClient,
  type ResultFormat,
  type TransactionRequest,
} from "../../../command/request.ts";
import type {
  QueryOutcome,
  ReadersPort,
  ReadSnapshot,
  SnapshotQuery,
} from "../../ports/queries.ts";
import { sizeOf } from "./writer_steps.ts";

const REMEMBERED_BYTES_MAX = 1024 * 1024;
const LINE_BREAK = 0x0a;
const UTF8 = new TextEncoder();

interface Source extends Pick<RequestClient, "database"> {
  readonly readers: Pick<ReadersPort, "queryShort">;
}

export class SnapshotReads {
  /** The entry as of which the snapshot was taken; undefined before the first query. */
  index: number | undefined;
  /** Undefined if there were too many to remember, or a result was too large to compare. */
  queries: { readonly statement: Statement; readonly hash: string }[] | undefined = [];
  readonly #snapshot: ReadSnapshot;
  #sizeBytes = 0;
  /** False once a write has come after the snapshot. */
  #isLatest = true;
  readonly #source: Source;

  constructor(snapshot: ReadSnapshot, source: Source) {
    this.#snapshot = snapshot;
    this.#source = source;
  }

  /** @returns undefined if the request turns out to write. */
  async run(
    request: TransactionRequest,
    { mayWrite }: { readonly mayWrite: boolean },
  ): Promise<Results | undefined> {
    const { body, describes } = request;
    const query = { body, format: formatOf(request), isUnified: mayWrite };
    const mayBeShort = this.index !== undefined && this.#isLatest && !describes;
    const answer = (mayBeShort ? await this.#queryShort(query) : undefined) ??
      await this.#snapshot.query(query);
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

  async #queryShort({ body, format, isUnified }: SnapshotQuery): Promise<QueryOutcome | undefined> {
    const { readers, database } = this.#source;
    const request = { ...OWN_READ, body, format: format & ~FORMAT.paged, database };
    const outcome = await readers.queryShort(request, { unified: isUnified });
    if (outcome === undefined || outcome instanceof Error || outcome.kind === "write") {
      return undefined;
    }
    this.#isLatest = outcome.index === this.index;
    return this.#isLatest ? outcome : undefined;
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
