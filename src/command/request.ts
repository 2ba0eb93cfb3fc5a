/**
 * Requests to the database and their answers, as plain data that can be posted between threads: from src/http to
 * the node, and from there to the threads that run SQL.
 */

/**
 * The text of a body. A large one stays UTF-8 until the thread that parses it has it: it goes there
 * without a copy, so whoever passes it on must not look at its bytes again.
 */
export type BodyText = string | Uint8Array<ArrayBuffer>;

/**
 * A client's body, not parsed yet: parsing happens where it costs least. `json` is an array of
 * statements, `sql` is one string of SQL.
 */
export type RequestBody =
  | { readonly kind: "json"; readonly text: BodyText }
  | { readonly kind: "sql"; readonly text: BodyText }
  /** Of libSQL's clients (parsing/hrana_statements.ts). */
  | { readonly kind: "hrana"; readonly text: BodyText };

const UTF8 = new TextDecoder();

/** A body's text as a string; what is not UTF-8 becomes U+FFFD. */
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
  /** Column names with their table in front. */
  qualifyColumns: 8,
  /** Errors as objects that have SQLite's codes, not as text. */
  errorCodes: 16,
  /** Results as libSQL's protocol has them, each value with its type. */
  hrana: 32,
  /** Of a query: what its statements are, which are not run. */
  description: 64,
} as const;

/** How results are written as JSON: a sum of `FORMAT` bits. Never part of the log entry. */
export type ResultFormat = number;

/** A write: `POST /db/execute`. One log entry. */
export interface ExecuteRequest {
  /** The client's own name for this write (rule X2), checked (`checkIdempotencyKey`). */
  readonly idempotencyKey?: string | undefined;
  /** Whose name it is: that of the user, as it was sent; absent without credentials. */
  readonly idempotencyUser?: string | undefined;
  /**
   * Whether its client has an answer already, and cannot send it again: then this node does, under a name of its own, for as
   * long as `leaderTimeoutMs` says.
   */
  readonly isPromised?: boolean;
  readonly body: RequestBody;
  readonly transaction: boolean;
  /** The commit of an interactive transaction: `body` has all of its statements, and `conflict` says that it did not happen. */
  readonly replay?: TransactionMark | undefined;
  readonly format: ResultFormat;
  /** `db_timeout` in milliseconds; 0 for none. */
  readonly timeoutMs: number;
  /** `timeout` in milliseconds: how long another node may be asked, when it is the leader. */
  readonly leaderTimeoutMs?: number | undefined;
  /** The client's `Authorization`, which goes along when that node is asked. */
  readonly credentials?: string | undefined;
}

/** How far an interactive transaction has come (rule F2). */
export interface TransactionMark {
  /** So many of its statements were answered. */
  readonly answeredCount: number;
  /** When it began, in milliseconds since 1970: its statements take that for now. */
  readonly nowMs: number;
  /** What it draws random values from: two words of 32 bits. */
  readonly seed: readonly [low: number, high: number];
  /** Of what they have answered; empty before the first. */
  readonly digest: string;
}

/** What a write on the query path gets. */
export const WRITE_REFUSED = "attempt to change database via query operation";

/** What a client is told whose transaction would not answer what it has seen. */
export const CHANGED_MESSAGE =
  "the data that this transaction has seen was changed meanwhile: begin it again";

/** A statement of an interactive transaction, behind those before it: they are run, and undone. */
export interface SpeculateRequest {
  /** All of them, the first a BEGIN. */
  readonly body: RequestBody;
  readonly format: ResultFormat;
  readonly mark: TransactionMark;
  /** How long another node may be asked whether this one has all that was acknowledged. Milliseconds. */
  readonly leaderTimeoutMs: number;
}

/** What came of it. */
export interface Speculation {
  /** Of the statements that were not answered before, as the text of a JSON array. */
  readonly results: string;
  readonly mark: TransactionMark;
  /** False when a statement has ended the transaction. */
  readonly isOpen: boolean;
  /** Whether there is anything to commit. */
  readonly hasWritten: boolean;
}

/** How fresh a read must be. */
export type ReadLevel = "none" | "weak" | "linearizable" | "strong" | "auto";

/** A read: `/db/query`. */
export interface QueryRequest {
  /** Chosen by the caller, unique among the requests in flight; names the request to `cancel`. */
  readonly id: number;
  readonly body: RequestBody;
  readonly transaction: boolean;
  readonly format: ResultFormat;
  /** `db_timeout` in milliseconds; 0 for none. Measured from the start of execution. */
  readonly timeoutMs: number;
  readonly level: ReadLevel;
  /** Limit on the age of the leader's last contact, level none only; 0 for no limit. Milliseconds. */
  readonly freshnessMs: number;
  readonly freshnessStrict: boolean;
  /** How long a linearizable read may wait for apply. Milliseconds. */
  readonly linearizableTimeoutMs: number;
  /** What this node must have applied before it reads, and how long the read waits for that. */
  readonly minIndex?: { readonly index: number; readonly timeoutMs: number } | undefined;
  /** `timeout` in milliseconds: how long another node may be asked, when it is the leader. */
  readonly leaderTimeoutMs?: number | undefined;
  /** The client's `Authorization`, which goes along when that node is asked. */
  readonly credentials?: string | undefined;
}

/** For change data capture: which of the changes that are kept to read. */
export interface ChangesRequest {
  /** Those of entries behind this one. */
  readonly afterIndex: number;
  /** Entries at most. */
  readonly countMax: number;
  /** Which tables (table_filter.ts); "" for all. */
  readonly tableFilter: string;
  /** Whether rows are left out, but for their rowids. */
  readonly rowIdsOnly: boolean;
}

/** `/db/request`: a read, or a write when any statement is one; with a key one log entry whatever they do. */
export interface MixedRequest
  extends QueryRequest, Pick<ExecuteRequest, "idempotencyKey" | "idempotencyUser"> {}

/** How the leader is given an order by way of another node. */
export interface OrderOptions {
  /** How long it is waited for. Milliseconds. */
  readonly timeoutMs: number;
  /** The client's `Authorization`. */
  readonly credentials?: string | undefined;
}

/** What goes to another node of a read, besides its body and who asks. */
export type ForwardedQuery = Omit<QueryRequest, "body" | "credentials">;

/** What a backup is to be: `GET /db/backup`. */
export interface BackupRequest {
  /** A database file in WAL mode, one in rollback mode, or SQL text that makes it anew. */
  readonly format: "binary" | "delete" | "sql";
  /** Without free pages, in rollback mode. For `binary`. */
  readonly vacuum: boolean;
  /** Whether it is in gzip. */
  readonly compress: boolean;
  /** What `sql` is to hold; empty for everything. */
  readonly tables: readonly string[];
  /** Whether damage is looked for, which takes some seconds for each GB: then there is no backup. */
  readonly isChecked?: boolean;
}

/** What is loaded besides plain SQL; whoever passes it on must not look at its bytes again. */
export interface LoadSource {
  /** A database file, to take the place of what is there; or a dump that writes to the schema itself. */
  readonly kind: "file" | "dump";
  readonly content: Uint8Array<ArrayBuffer>;
}

/** A backup as the bytes of a file. Whoever takes the stream reads it to its end or cancels it. */
export interface Backup {
  readonly content: ReadableStream<Uint8Array>;
  readonly sizeBytes: number;
  /** The last entry whose effects it holds. */
  readonly stateIndex: number;
}

/**
 * What came of a request. `results` is the text of the JSON array of results: whole when small,
 * a stream of its UTF-8 bytes when large. Whoever takes a stream reads it to its end or cancels it.
 */
export interface Answer {
  readonly results: string | ReadableStream<Uint8Array>;
  /** Index of the log entry behind the answer; 0 when it did not go through the log. */
  readonly raftIndex: number;
  /** A read: the last entry whose effects it shows; undefined where the answer is an entry's own. */
  readonly stateIndex?: number;
}
