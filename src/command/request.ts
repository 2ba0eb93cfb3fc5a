/**
 * Database requests and responses, as plain data that can be posted between threads: from src/api/http
 * to the node, and from the node to the threads that run SQL.
 */
import type { DatabaseSettings } from "../base/names/named_database.ts";
import type { CatalogKey, Statement } from "./command.ts";
import type { ConnectionState } from "./connection_state.ts";
import type { Value } from "./value.ts";
import type { RequestId } from "./deduplication.ts";

/**
 * The text of a request body. A large body stays UTF-8 until it reaches the thread that parses it.
 * Its buffer is transferred, not copied, so the sender must not use the bytes afterward.
 */
export type BodyText = string | Uint8Array<ArrayBuffer>;

/**
 * A body of rqlite's API, which is parsed on the thread where that is cheapest. `json` is an array
 * of statements, and `sql` is one SQL string.
 */
export interface TextBody {
  readonly kind: "json" | "sql";
  readonly text: BodyText;
}

/** What both protocols parse their requests into. */
export interface ParsedRequest {
  readonly kind: "parsed";
  readonly statements: readonly Statement[];
  /** Only libSQL clients have one. */
  readonly connection: ConnectionState | undefined;
}

export type RequestBody = TextBody | ParsedRequest;

/** About the number of characters in a body. */
export function bodyLength(body: RequestBody): number {
  if (body.kind !== "parsed") return body.text.length;
  let length = 0;
  for (const { sql, positional, named } of body.statements) {
    length += sql.length;
    for (const value of positional) length += valueLength(value);
    for (const { value } of named) length += valueLength(value);
  }
  return length;
}

function valueLength(value: Value): number {
  return 8 + (typeof value === "string" || value instanceof Uint8Array ? value.length : 0);
}

/** Whether sending the body to another thread leaves it empty on this one. */
export function isTransferred(
  body: RequestBody,
): body is TextBody & { readonly text: Uint8Array<ArrayBuffer> } {
  return body.kind !== "parsed" && typeof body.text !== "string";
}

const UTF8 = new TextDecoder();

/** Decodes a body to a string. Invalid UTF-8 becomes U+FFFD. */
export function decodeBody(text: BodyText): string {
  return typeof text === "string" ? text : UTF8.decode(text);
}

/** Bits of `ResultFormat`. */
export const FORMAT = {
  /** Rows as objects. */
  associative: 1,
  /** A `time` member in each result. */
  timings: 2,
  /** BLOBs as arrays of byte values. */
  blobArray: 4,
  /** Column names prefixed with their table name. */
  qualifyColumns: 8,
  /** Errors as objects with SQLite's result codes, rather than as strings. */
  errorCodes: 16,
  /** Results in libSQL's Hrana protocol, with typed values. */
  hrana: 32,
  /** Describe a query's statements instead of running them. */
  description: 64,
  /** With `hrana`: records (hrana/result_records.ts) instead of a JSON array. */
  records: 128,
  /** With `records`: their content in Protobuf. Never sent to another node. */
  protobuf: 256,
  /** Values as up to apply version 7: see `ApplyRules.keepsValues`. Only the writer adds it. */
  lossy: 512,
  /** With `records`, in a transaction: the client fetches pages, so the result may be larger. */
  paged: 1024,
  /** Errors both as strings and as objects. A repeated request may differ in this bit alone. */
  bothErrors: 2048,
  /** Infinities as up to apply version 8: see `ApplyRules.namesInfinities`. Only the writer adds it. */
  infiniteNumbers: 4096,
} as const;

/**
 * How results are encoded as JSON: `FORMAT` bits. In the log only as part of a deduplication id.
 */
export type ResultFormat = number;

/** Who has sent a request, and to which database. */
export interface RequestClient {
  /** The id of a named database; absent for the default one. */
  readonly database?: number | undefined;
  /** The client's `Authorization` header, forwarded with the request. */
  readonly credentials?: string | undefined;
  /** The client's IP address. */
  readonly address?: string | undefined;
}

/** The id (X3) of a request that its client, a proxy or a node may repeat. */
export interface AttemptId extends Pick<RequestId, "id" | "sinceMs"> {
  /** Whether no other attempt can have been made, so that a refusal is final. */
  readonly isFirst?: boolean | undefined;
}

/** How much the time of an id may be ahead of the leader's. */
const TIME_ERROR_MS_MAX = 2_000;

/** The id of a request that was made at about this replicated time. */
export function attemptAt(timeMs: number, id: string, isFirst: boolean): AttemptId {
  return { id, sinceMs: Math.max(1, timeMs - TIME_ERROR_MS_MAX), isFirst };
}

/** A write: `POST /db/execute`. One log entry. */
export interface ExecuteRequest extends RequestClient {
  /** The client's idempotency key (X2), already validated by `checkIdempotencyKey`. */
  readonly idempotencyKey?: string | undefined;
  /** The user that the key belongs to, as sent; absent without credentials. */
  readonly idempotencyUser?: string | undefined;
  /** Never together with `idempotencyKey`. */
  readonly requestId?: AttemptId | undefined;
  /**
   * The client has already been sent a response and cannot retry. This node then retries the write
   * itself, under its own deduplication id, for up to `leaderTimeoutMs`.
   */
  readonly isAcknowledged?: boolean;
  readonly body: RequestBody;
  readonly transaction: boolean;
  /** Whether queries return their rows, as on /db/request. */
  readonly rows?: boolean;
  /** The body is the SQL of a load (`Statement.isScript`). */
  readonly isScript?: boolean;
  readonly format: ResultFormat;
  /** `db_timeout` in milliseconds; 0 for none. */
  readonly timeoutMs: number;
  /** `timeout` in milliseconds: the time limit for forwarding to the leader. */
  readonly leaderTimeoutMs?: number | undefined;
}

/** SQL strings of an interactive transaction. Only one that is writing may send several. */
export interface TransactionRequest {
  readonly body: ParsedRequest;
  /** Describe the statement instead of running it. */
  readonly describes: boolean;
  /** Whether the results, which are of one statement, may have a `rest`. */
  readonly isPaged?: boolean | undefined;
  /** Whether the statement is a COMMIT, which ends the transaction even if that has failed. */
  readonly isCommit?: boolean | undefined;
  /** The client's `Authorization` header. */
  readonly credentials?: string | undefined;
}

/** A request of a libSQL stream that another node must serve. */
export interface StreamCall extends Pick<ExecuteRequest, "database"> {
  /** A pipeline request in JSON. */
  readonly body: string;
  /** The client's `Authorization` header. */
  readonly credentials: string | undefined;
  /** The pipeline's wait for the write lock, which extends the call's deadline. */
  readonly lockWaitMs?: number | undefined;
  /** Whether it may be sent again if its response is lost. */
  readonly isRepeatable?: boolean | undefined;
  /** How often it has been forwarded already. */
  readonly hops: number;
  /** Aborted when the client disconnects. */
  readonly signal: AbortSignal | undefined;
}

/**
 * The consistency level of a read. One that names none has `default`: a local read (E8) on a node with
 * `--local-reads`, and otherwise `weak`. No node forwards that.
 */
export type ReadLevel = "none" | "weak" | "linearizable" | "strong" | "auto" | "default";

/** A read: `/db/query`. */
export interface QueryRequest extends RequestClient {
  /** For a mixed request, in case it writes. */
  readonly requestId?: AttemptId | undefined;
  /** Chosen by the caller, unique among requests in flight; identifies the request to `cancel`. */
  readonly id: number;
  readonly body: RequestBody;
  readonly transaction: boolean;
  readonly format: ResultFormat;
  /** `db_timeout` in milliseconds; 0 for none. Measured from the start of execution. */
  readonly timeoutMs: number;
  readonly level: ReadLevel;
  /** For level none: the maximum milliseconds since contact with the leader; 0 for no limit. */
  readonly freshnessMs: number;
  readonly freshnessStrict: boolean;
  /** How long a linearizable read may wait for apply. Milliseconds. */
  readonly linearizableTimeoutMs: number;
  /** The index that this node must have applied before reading, and how long to wait for it. */
  readonly minIndex?: { readonly index: number; readonly timeoutMs: number } | undefined;
  /** `timeout` in milliseconds: the time limit for forwarding to the leader. */
  readonly leaderTimeoutMs?: number | undefined;
}

/** Selects stored change events (readers/cdc_reader.ts). */
export type ChangesRequest = DeliveryRequest | StreamRequest | SizeRequest;

/** For the size of a database without its change events, which is what its quota counts. */
interface SizeRequest extends Pick<ExecuteRequest, "database"> {
  readonly kind: "size";
}

/** For subscribers. */
export interface StreamRequest extends Pick<ExecuteRequest, "database"> {
  readonly kind: "stream";
  /** Only events of entries after `afterIndex`, up to `untilIndex`. */
  readonly afterIndex: number;
  readonly untilIndex: number;
  /** Whether the node has applied `untilIndex`, which may be the entry of another database. */
  readonly isApplied?: boolean;
  /** In lower case; empty for all tables. */
  readonly tables: readonly string[];
}

/** For the endpoint of `--cdc-config`. */
export interface DeliveryRequest {
  readonly kind?: undefined;
  /** Only events of entries after this index. */
  readonly afterIndex: number;
  /** The maximum number of entries. */
  readonly countMax: number;
  /** A pattern for table names (table_filter.ts); "" for all tables. */
  readonly tableFilter: string;
  /** Return only rowids, without row contents. */
  readonly rowIdsOnly: boolean;
  /** Of `commit_timestamp`; microseconds by default. */
  readonly timestampUnit?: "us" | "ms";
}

/** `/db/request`: a write if any statement writes or there is an idempotency key, else a read. */
export interface MixedRequest
  extends QueryRequest, Pick<ExecuteRequest, "idempotencyKey" | "idempotencyUser"> {}

/** Options for an administrative request that may be forwarded to the leader. */
export interface AdminRequestOptions {
  /** How long to wait for the leader, in milliseconds. */
  readonly timeoutMs: number;
  /** The client's `Authorization`. */
  readonly credentials?: string | undefined;
}

/** The part of a query that is forwarded alongside its body and credentials. */
export type ForwardedQuery = Omit<QueryRequest, "body" | "credentials" | "address">;

/** The options of `GET /db/backup`. */
export interface BackupRequest extends Pick<ExecuteRequest, "database"> {
  /** A database file in WAL mode or in rollback journal mode, a SQL dump, or an archive. */
  readonly format: "binary" | "delete" | "sql" | "tar";
  /** For `binary`: omit free pages. The file is then in rollback journal mode. */
  readonly vacuum: boolean;
  /** Compress with gzip. */
  readonly compress: boolean;
  /** For `sql`: the tables to dump; empty for all. */
  readonly tables: readonly string[];
  /** Check for corruption, which takes a few seconds per GB, and fail if any is found. */
  readonly isChecked?: boolean;
  /** For `binary`: keep the system tables, so that a replay can continue from the copy. */
  readonly isReplica?: boolean;
  /** If the cluster has named databases: a checked archive of all, with their system tables. */
  readonly isWhole?: boolean;
}

/** A load that does not fit one log entry (S6). */
export interface LoadRequest extends
  Pick<
    ExecuteRequest,
    "database" | "format" | "timeoutMs" | "credentials" | "idempotencyKey" | "idempotencyUser"
  > {
  /** A database file, which replaces the database, or SQL in UTF-8, which runs on it. */
  readonly kind: "file" | "sql";
  /** Not compressed. It must throw an `OperatingError` if it is incomplete. */
  readonly content: AsyncIterable<Uint8Array>;
  /** The size of the content; 0 if unknown. */
  readonly expectedBytes: number;
  /** Aborted, with an `OperatingError`, when the client disconnects. */
  readonly signal: AbortSignal;
}

/** The sender of a create, a fork, a change of settings or a drop. */
export interface CatalogClient extends Pick<ExecuteRequest, "credentials"> {
  readonly key?: CatalogKey | undefined;
}

export interface CreateRequest extends CatalogClient {
  readonly name: string;
  readonly settings: DatabaseSettings;
}

/** The new database is a copy of `database`. */
export type ForkRequest = CreateRequest & Pick<LoadRequest, "database" | "signal">;

/** A backup file as a stream. The receiver must read the stream to its end or cancel it. */
export interface Backup {
  readonly content: ReadableStream<Uint8Array>;
  readonly sizeBytes: number;
  /** The index of the last entry included in the backup. */
  readonly stateIndex: number;
  /** For an archive: the named databases in its catalog, and those among them whose file it lacks. */
  readonly names?: readonly string[];
  readonly unavailable?: readonly string[];
}

/**
 * The response to a request. `results` is the JSON array of results: a string when small, and a
 * stream of UTF-8 when large. The receiver must read a stream to its end or cancel it.
 */
export interface DatabaseResponse {
  readonly results: string | ReadableStream<Uint8Array>;
  /** The index of the request's log entry; 0 if it did not go through the log. */
  readonly raftIndex: number;
  /** For a read, the index of the last entry that it reflects. Undefined for an entry's result. */
  readonly stateIndex?: number;
}

/** A long write (A4), as the operator sees it on one node. */
export interface RunningWrite {
  readonly index: number;
  /** Absent for the default database. */
  readonly database?: string;
  /** The beginning of its statements, without parameter values. */
  readonly sql: string;
  /**
   * `finished` and `blocked` wait for the leader's decision, after and before running. `decided`
   * has its decision, so this node is completing it or rolling it back.
   */
  readonly state: "running" | "finished" | "blocked" | "decided";
  readonly elapsedMs: number;
  /** Undefined if no time limit applies in this state. */
  readonly limitMs: number | undefined;
}

/** The result of canceling the write at `index`. */
export interface Cancellation {
  readonly index: number;
  /** `pending`: it cannot be aborted yet, and the leader aborts it as soon as it can. */
  readonly outcome: "aborted" | "finished" | "pending";
}

/** A request body that is parsed off the main thread. */
export interface LargeBody {
  readonly body: RequestBody;
  readonly transaction: boolean;
  readonly rows: boolean;
  readonly timeoutMs: number;
}
