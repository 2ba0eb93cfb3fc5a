/** Asks the members for a file that this node lacks, and fetches it from one (healing, V3). */
import { assert } from "../../../base/errors/assert.ts";
import { OperatingError, unlessFailed } from "../../../base/errors/errors.ts";
import type { NodeId } from "../../../base/names/ids.ts";
import { allMembers } from "../../../raft/membership/configuration.ts";
import { NO_NODE } from "../../../raft/types.ts";
import type { ReplicaHealth } from "../../member/health/replica_health.ts";
import { type CallMember, LONG_CALL_MS, type Need } from "../../ports/load_calls.ts";
import type { Loads } from "../../requests/load/loads.ts";
import type { Node } from "../../member/node.ts";
import type { LogPort } from "../../ports/log.ts";
import type { ReceivedCopy } from "../../ports/copies_port.ts";
import type { CopySourceOptions, Offer } from "./copy_source.ts";

const FIND_TIMEOUT_MS = 1_000;
/** A copy waits for the log to reach it, unless the log stands still for this long. */
const LOG_STALL_MS_MAX = 3_000;
const LOG_POLL_MS = 10;

export interface CopyFetchOptions
  extends
    Pick<Node, "status" | "members" | "runExclusive">,
    Pick<CopySourceOptions, "stateMachine"> {
  readonly log: Pick<LogPort, "lastIndex" | "entryChain" | "snapshotPoint">;
  readonly health: Pick<ReplicaHealth, "markCopy">;
  readonly call: CallMember;
  readonly loads: Pick<Loads, "serve">;
}

export interface Source {
  readonly member: NodeId;
  readonly offer: Offer & { readonly kind: "copy" | "staged" | "dropped" };
}

export interface Search {
  readonly source: Source | undefined;
  /** Without a source: what each member that was asked has answered, if anything. */
  readonly answers: ReadonlyMap<NodeId, Offer["kind"] | undefined>;
}

/** Ends at the first member that can help. `avoided` is taken only if no other can. */
export async function findSource(
  { status, members, call }: CopyFetchOptions,
  need: Need,
  { avoided, signal }: { readonly avoided: NodeId; readonly signal: AbortSignal },
): Promise<Search> {
  const answers = new Map<NodeId, Offer["kind"] | undefined>();
  const found = Promise.withResolvers<Source>();
  let fallback: Source | undefined;
  const ask = async (member: NodeId): Promise<Offer> => {
    const { results } = await call(
      member,
      { step: "find", ...need },
      { timeoutMs: FIND_TIMEOUT_MS, signal },
    );
    return JSON.parse(typeof results === "string" ? results : await new Response(results).text());
  };
  // A node that is far behind may not know the leader as a member yet.
  const others = new Set([...allMembers(members.configuration), status.leaderId]).difference(
    new Set([status.id, NO_NODE]),
  );
  const asked = Promise.all([...others].map(async (member) => {
    const offer = await unlessFailed(ask(member));
    answers.set(member, offer?.kind);
    if (offer?.kind !== "copy" && offer?.kind !== "staged" && offer?.kind !== "dropped") return;
    if (member === avoided) fallback = { member, offer };
    else found.resolve({ member, offer });
  }));
  return { source: await Promise.race([found.promise, asked.then(() => fallback)]), answers };
}

/** @throws {OperatingError} The database may then still be held (`Repair`). */
export async function fetchFrom(
  parts: CopyFetchOptions,
  { member, offer }: Source,
  { need: { database, index: neededIndex, name = "" }, signal }: {
    readonly need: Need;
    readonly signal: AbortSignal;
  },
): Promise<void> {
  const { loads, call, stateMachine: { copies, named } } = parts;
  if (offer.kind === "staged") {
    return void await loads.serve({
      step: "stage",
      name,
      source: member,
      sizeBytes: offer.sizeBytes,
    }, signal);
  }
  if (offer.kind === "dropped") return void await copies.repair(database, offer);
  await copies.repair(database, { kind: "hold" });
  const [{ fileIndex }, index] = [offer, Math.max(neededIndex, named.lastIndexOf(database) ?? 0)];
  const { results } = await call(
    member,
    { step: "copy", database, index, fileIndex },
    { timeoutMs: LONG_CALL_MS, signal },
  );
  assert(typeof results !== "string", "fetchFrom: a file was not streamed");
  const copy = await copies.receive(results, signal);
  try {
    await untilInLog(parts, copy, signal);
    await parts.health.markCopy(parts.stateMachine.applied.index);
    if (await copies.repair(database, { kind: "install", fileIndex, ...copy })) return;
    throw new OperatingError("conflict", "The copy was outdated before it could be installed");
  } finally {
    await copies.discard(copy);
  }
}

/** A file may be ahead of apply (D9), but never of the durable log (D1). An equal hash chain proves that its entries are committed. */
async function untilInLog(
  { status: { clock }, log, stateMachine, runExclusive }: CopyFetchOptions,
  { index, entryChain }: ReceivedCopy,
  signal: AbortSignal,
): Promise<void> {
  let seen = { index: log.lastIndex, atMs: clock.monotonicMs() };
  while (index > stateMachine.applied.index) {
    signal.throwIfAborted();
    let isDurable = false;
    if (index <= log.lastIndex) {
      await runExclusive(async () => void (isDurable = await log.entryChain(index) === entryChain));
    }
    if (isDurable) return;
    const nowMs = clock.monotonicMs();
    if (seen.index < Math.min(log.lastIndex, index)) seen = { index: log.lastIndex, atMs: nowMs };
    if (nowMs - seen.atMs > LOG_STALL_MS_MAX) {
      throw new OperatingError("timeout", `The log has not reached the copy's entry ${index}`);
    }
    await clock.sleep(LOG_POLL_MS);
  }
}
