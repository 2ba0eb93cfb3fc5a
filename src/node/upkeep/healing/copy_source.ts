/** Answers a member that lacks the file of a database (healing, V3). */
import { OperatingError } from "../../../base/errors/errors.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { DatabaseResponse } from "../../../command/request.ts";
import type { ReplicaHealth } from "../../member/health/replica_health.ts";
import type { HealingCall, Need } from "../../ports/load_calls.ts";
import type { LoadPort } from "../../ports/load_port.ts";
import type { Node } from "../../member/node.ts";
import type { QueryPort } from "../../ports/queries.ts";
import type { DatabaseCopiesPort } from "../../ports/copies_port.ts";

/** How long a copy waits for this node to apply the entry that it must have. */
const APPLY_WAIT_MS_MAX = 2_000;

/** What a member can give. */
export type Offer =
  /** A copy of the database. `faultCount` counts the others that it lacks itself. */
  | { readonly kind: "copy"; readonly fileIndex: number; readonly faultCount: number }
  /** The file of the load or fork, which it has not applied yet. */
  | { readonly kind: "staged"; readonly sizeBytes: number }
  /** No file is needed: an entry up to `index` drops the database. */
  | { readonly kind: "dropped"; readonly index: number }
  /** `later`: it expects to have a copy soon. `lost`: it has passed the entry without a good file. */
  | { readonly kind: "later" | "lost" | "none" };

export interface CopySourceOptions extends Pick<Node, "status" | "reads"> {
  readonly health: Pick<ReplicaHealth, "mayKeepFiles" | "mustRetainLog">;
  readonly files: LoadPort;
  readonly stateMachine: Pick<QueryPort, "applied" | "named"> & {
    readonly copies: DatabaseCopiesPort;
  };
}

/** @throws {OperatingError} */
export async function serveHealing(
  parts: CopySourceOptions,
  call: HealingCall,
): Promise<DatabaseResponse> {
  if (call.step === "find") return { results: JSON.stringify(offerFor(parts, call)), raftIndex: 0 };
  const { named, copies } = parts.stateMachine;
  await parts.reads.untilApplied(logIndex(call.index), APPLY_WAIT_MS_MAX);
  const database = named.find(call.database);
  if (offerFor(parts, call).kind !== "copy" || database?.fileIndex !== call.fileIndex) {
    throw new OperatingError("conflict", "The member no longer has that copy");
  }
  return { results: await copies.send(database), raftIndex: 0 };
}

function offerFor(
  { health, files, stateMachine: { applied, named } }: CopySourceOptions,
  { database: id, index, name }: Need,
): Offer {
  if (applied.index < index) {
    if (name === undefined) {
      return { kind: health.mayKeepFiles && !named.hasFault(id) ? "later" : "none" };
    }
    if (!files.stagedNames.includes(name)) return { kind: "none" };
    const sizeBytes = files.readableBytes(name);
    return sizeBytes > 0 ? { kind: "staged", sizeBytes } : { kind: "later" };
  }
  // The default database travels only in a snapshot.
  if (id === DEFAULT_DATABASE) return { kind: "none" };
  const database = named.find(id);
  if (database === undefined) return { kind: "dropped", index: applied.index };
  const faults = named.faults();
  if (faults.some((fault) => fault.id === id)) return { kind: "lost" };
  // Data that may have diverged must not spread (V2).
  if (!health.mayKeepFiles) return { kind: "none" };
  if (named.hasFault(id) || health.mustRetainLog) return { kind: "later" };
  return { kind: "copy", fileIndex: database.fileIndex, faultCount: faults.length };
}
