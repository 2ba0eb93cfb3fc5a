/**
 * Encodes RPC requests and responses between nodes. Each is a JSON document (json_document.ts).
 * Forwarded work also has a body of arbitrary size, which is sent in pieces. A new kind of request
 * does not compile until it has a reader here.
 */
import { receivedError } from "../../base/errors/error_reasons.ts";
import type { ErrorCode, OperatingError } from "../../base/errors/errors.ts";
import { nodeId } from "../../base/names/ids.ts";
import type { DatabaseSettings } from "../../base/names/named_database.ts";
import { parseStagedName } from "../../command/load_name.ts";
import { LABEL_BYTES_MAX } from "../../command/member_table.ts";
import type { DatabaseResponse } from "../../command/request.ts";
import type { ForwardedWork } from "../../node/requests/forwarding/forwarding.ts";
import type { LoadCall } from "../../node/ports/load_calls.ts";
import { WireError } from "../raft_stream/wire_error.ts";
import {
  bytes,
  count,
  duration,
  flag,
  list,
  object,
  oneOf,
  optional,
  readDocument,
  type Reader,
  tagged,
  text,
  writeDocument,
} from "./json_document.ts";
import type { ForwardResponse, PeerRequest, PeerResponses } from "./peer_calls.ts";
import { type Build, UNKNOWN_BUILD } from "../fingerprint.ts";

const NO_BYTES = new Uint8Array(0);
const UTF8 = new TextEncoder();
const identifier = bytes(16);
const node: Reader<ReturnType<typeof nodeId>> = (value) => nodeId(count(value));
/** A name or address that will be stored in the membership. */
const label: Reader<string> = (value) => {
  const found = text(value);
  if (UTF8.encode(found).length > LABEL_BYTES_MAX) {
    throw new WireError("Member name or address is too long");
  }
  return found;
};
const knownBuild = object({ fingerprint: text, predecessors: list(text) });
const build: Reader<Build> = (value) => value === undefined ? UNKNOWN_BUILD : knownBuild(value);
/** A release before 0.8 omits the flag. Its request is decoded, so that the refusal names the release (F1). */
const isOpenByDefault: Reader<boolean> = (value) => value !== undefined && flag(value);
const identity: Reader<PeerResponses["identify"]["identity"]> = object({
  clusterId: optional(identifier),
  nodeId: node,
  incarnation: identifier,
  bootNonce: bytes(8),
  name: text,
  raftAddress: text,
  apiUrl: text,
  build,
  featureLevel: count,
  version: text,
});

const keyOf = <Key extends string>(table: Readonly<Record<Key, unknown>>): Reader<Key> =>
  oneOf(...Object.keys(table) as Key[]);

type QueryWork = Extract<ForwardedWork, { readonly kind: "query" | "request" }>;

function queryWork<Kind extends "query" | "request">(
  kind: Kind,
): Reader<QueryWork & { readonly kind: Kind }> {
  return object<QueryWork & { readonly kind: Kind }>({
    kind: oneOf(kind),
    bodyKind: oneOf("json", "sql", "hrana"),
    request: object<QueryWork["request"]>({
      id: count,
      database: optional(count),
      transaction: flag,
      format: count,
      timeoutMs: duration,
      level: oneOf("none", "weak", "linearizable", "strong", "auto"),
      freshnessMs: duration,
      freshnessStrict: flag,
      linearizableTimeoutMs: duration,
      minIndex: optional(object({ index: count, timeoutMs: duration })),
      leaderTimeoutMs: optional(duration),
      requestId: optional(object({ id: text, sinceMs: count, isFirst: optional(flag) })),
    }),
  });
}

const fileName: Reader<string> = (value) => {
  if (parseStagedName(text(value)) === undefined) throw new WireError("Invalid name of a load");
  return text(value);
};

const settings = object<DatabaseSettings>({
  sizeBytesMax: count,
  writeMsMax: count,
  epoch: text,
  acceptsNameTokens: flag,
  blocksReads: flag,
  blocksWrites: flag,
  blockReason: text,
  isProtected: optional(flag),
});

type LoadStep<Step> = Extract<LoadCall, { readonly step: Step }>;

const LOAD_CALLS: { readonly [Step in LoadCall["step"]]: Reader<LoadStep<Step>> } = {
  run: object<LoadStep<"run">>({
    step: oneOf("run"),
    source: count,
    uploadId: (value) => fileName(`0-${text(value)}`).slice(2),
    sizeBytes: count,
    freeBytes: optional(count),
    content: oneOf("file", "sql"),
    database: optional(count),
    creates: optional(
      object({
        name: text,
        foreignKeys: flag,
        settings,
        request: optional(object({ id: text, hash: text })),
      }),
    ),
    format: count,
    timeoutMs: duration,
    idempotency: optional(object({ user: text, key: text, checksum: text })),
  }),
  stage: object({ step: oneOf("stage"), name: fileName, source: count, sizeBytes: count }),
  read: object({ step: oneOf("read"), name: fileName }),
  find: object({ step: oneOf("find"), database: count, index: count, name: optional(fileName) }),
  copy: object({ step: oneOf("copy"), database: count, index: count, fileIndex: count }),
  status: object({ step: oneOf("status"), name: fileName }),
};

const loadStep = object({ step: keyOf(LOAD_CALLS) });
const loadCall: Reader<LoadCall> = (value) => LOAD_CALLS[loadStep(value).step](value);

const work = tagged<ForwardedWork>({
  executes: object({
    kind: oneOf("executes"),
    writes: list(object({ format: count, sizeBytes: count, credentials: optional(text) })),
  }),
  stream: object({
    kind: oneOf("stream"),
    database: optional(count),
    hops: count,
  }),
  load: object({
    kind: oneOf("load"),
    call: loadCall,
  }),
  find_database: object({ kind: oneOf("find_database") }),
  query: queryWork("query"),
  request: queryWork("request"),
});

const REQUESTS: {
  readonly [Kind in PeerRequest["kind"]]: Reader<Extract<PeerRequest, { readonly kind: Kind }>>;
} = {
  identify: object({ kind: oneOf("identify") }),
  join: object({
    kind: oneOf("join"),
    name: label,
    incarnation: identifier,
    raftAddress: label,
    apiUrl: label,
    isReadOnly: flag,
    build,
    featureLevel: count,
    extensions: text,
    isOpenByDefault,
    credentials: optional(text),
  }),
  remove: object({ kind: oneOf("remove"), name: text, credentials: optional(text) }),
  promote: object({ kind: oneOf("promote"), name: text, credentials: optional(text) }),
  demote: object({ kind: oneOf("demote"), name: text, credentials: optional(text) }),
  pledge: object({
    kind: oneOf("pledge"),
    clusterId: identifier,
    members: list(
      object({ name: label, incarnation: identifier, raftAddress: label, apiUrl: label }),
    ),
    credentials: optional(text),
  }),
  abort_pledge: object({ kind: oneOf("abort_pledge"), clusterId: identifier }),
  form: object({ kind: oneOf("form"), clusterId: identifier, genesis: bytes(), nodeId: node }),
  transfer_leader: object({
    kind: oneOf("transfer_leader"),
    to: optional(node),
    credentials: optional(text),
  }),
  set_time: object({ kind: oneOf("set_time"), credentials: optional(text) }),
  cancel_write: object({
    kind: oneOf("cancel_write"),
    index: optional(count),
    credentials: optional(text),
  }),
  activity: object({ kind: oneOf("activity"), credentials: optional(text) }),
  cancel_activity: object({
    kind: oneOf("cancel_activity"),
    id: text,
    credentials: optional(text),
  }),
  withdraw: object({
    kind: oneOf("withdraw"),
    database: count,
    checksum: count,
    credentials: optional(text),
  }),
  snapshot_now: object({ kind: oneOf("snapshot_now"), credentials: optional(text) }),
  report_digest: object({
    kind: oneOf("report_digest"),
    index: count,
    resultChain: text,
    content: text,
    isUpgrading: optional(flag),
    isCopy: optional(flag),
  }),
  send_state: object({ kind: oneOf("send_state"), indexMin: count }),
  entry_status: object({ kind: oneOf("entry_status"), index: count, abortReason: optional(text) }),
  // The body is sent separately.
  forward: object({
    kind: oneOf("forward"),
    work,
    body: () => NO_BYTES,
    credentials: optional(text),
    hops: count,
  }),
};

const done = object({ kind: oneOf("done") });
const cancellation = oneOf("aborted", "finished", "pending");

const RESPONSES: { readonly [Kind in PeerRequest["kind"]]: Reader<PeerResponses[Kind]> } = {
  identify: object({
    kind: oneOf("identify"),
    identity,
    leader: optional(object({ nodeId: node, raftAddress: text, apiUrl: text })),
    hasData: flag,
    isQuarantined: optional(flag),
    hasAccessControl: optional(flag),
    health: optional(object({
      appliedIndex: count,
      commitIndex: count,
      reads: count,
      requests: count,
      requestMicroseconds: count,
      alarms: list(text),
      isReady: flag,
      damagedCount: count,
      isDefaultDamaged: optional(flag),
      leaderPriority: count,
      forkAgeMs: optional(count),
      backup: optional(
        object({ destination: text, interval: text, lastTime: text, lastError: text }),
      ),
      history: optional(object({
        ...{ destination: text, lastError: text },
        ...{ storedIndex: count, lagMs: count, oldestMs: count, newestMs: count },
      })),
    })),
  }),
  join: object({ kind: oneOf("join"), clusterId: identifier, nodeId: node, genesis: bytes() }),
  remove: done,
  promote: done,
  demote: done,
  pledge: object({
    kind: oneOf("pledge"),
    outcome: tagged<PeerResponses["pledge"]["outcome"]>({
      pledged: object({ kind: oneOf("pledged") }),
      taken: object({ kind: oneOf("taken"), clusterId: identifier }),
      member: object({ kind: oneOf("member"), clusterId: identifier }),
    }),
  }),
  abort_pledge: done,
  form: done,
  transfer_leader: done,
  set_time: done,
  cancel_write: object({ kind: oneOf("cancel_write"), index: count, outcome: cancellation }),
  activity: object({
    kind: oneOf("activity"),
    activity: list(object({
      ...{ id: text, node: text, database: text, user: optional(text), address: optional(text) },
      kind: oneOf("query", "write", "transaction"),
      state: oneOf("running", "waiting", "idle", "committing"),
      ...{ ageMs: count, sql: text, sqlChecksum: count, hasLock: flag, index: optional(count) },
    })),
    omittedCount: count,
  }),
  cancel_activity: object({ kind: oneOf("cancel_activity"), outcome: cancellation }),
  withdraw: done,
  snapshot_now: done,
  report_digest: done,
  send_state: done,
  entry_status: object({
    kind: oneOf("entry_status"),
    state: oneOf("unapplied", "uncertain", "applied", "running", "blocked", "behind"),
    ledTerms: list(count),
  }),
  // The results are sent separately.
  forward: object<ForwardResponse>({
    kind: oneOf("forward"),
    answer: object<DatabaseResponse>({
      results: () => "",
      raftIndex: count,
      stateIndex: optional(count),
    }),
  }),
};

/** Splits a request into its document and its body. */
export function encodeRequest(
  request: PeerRequest,
): { readonly document: string; readonly body: Uint8Array } {
  if (request.kind !== "forward") return { document: writeDocument(request), body: NO_BYTES };
  const { body, ...rest } = request;
  return { document: writeDocument(rest), body };
}

/** Decodes a request. @throws {WireError} if it is malformed or its kind is unknown. */
export function decodeRequest(
  { kind, document, body }: {
    readonly kind: string;
    readonly document: string;
    readonly body: Uint8Array;
  },
): PeerRequest {
  const read: Reader<PeerRequest> = REQUESTS[keyOf(REQUESTS)(kind)];
  const request = readDocument(document, read);
  return request.kind === "forward" ? { ...request, body } : request;
}

/** Splits a response into its document and its body. */
export function encodeResponse(
  answer: PeerResponses[PeerRequest["kind"]],
): { readonly document: string; readonly body: DatabaseResponse["results"] } {
  if (answer.kind !== "forward") return { document: writeDocument(answer), body: "" };
  const { results, ...rest } = answer.answer;
  return { document: writeDocument({ kind: "forward", answer: rest }), body: results };
}

/** Decodes the response to a request of `kind`. @throws {WireError} */
export function decodeResponse<Kind extends PeerRequest["kind"]>(
  kind: Kind,
  { document, body }: { readonly document: string; readonly body: DatabaseResponse["results"] },
): PeerResponses[Kind] {
  const answer = readDocument<PeerResponses[Kind]>(document, RESPONSES[kind]);
  if (answer.kind !== "forward") return answer;
  return { ...answer, answer: { ...answer.answer, results: body } };
}

const CODES: Readonly<Record<ErrorCode, true>> = {
  bad_request: true,
  too_large: true,
  not_leader: true,
  not_ready: true,
  overloaded: true,
  disk_full: true,
  timeout: true,
  canceled: true,
  stale_read: true,
  outcome_unknown: true,
  unauthorized: true,
  conflict: true,
  key_reused: true,
  keys_full: true,
  session_refused: true,
  index_not_reached: true,
  quarantined: true,
  server_error: true,
  internal: true,
};

function isErrorCode(code: string): code is ErrorCode {
  return Object.hasOwn(CODES, code);
}

/** Decodes an error from another node. A code unknown to this build becomes `internal`. */
export function decodeError(code: string, text: string): OperatingError {
  return receivedError(isErrorCode(code) ? code : "internal", text);
}
