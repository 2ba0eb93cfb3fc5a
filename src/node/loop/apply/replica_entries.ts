/**
 * Recognizes the log entries of the consistency check (V1). Every applied entry passes through
 * here, so other entries are filtered out by one byte, without decoding.
 */
import type { CheckResultCommand, CompareCommand } from "../../../command/command.ts";
import { decodeCommand } from "../../../command/command_decoder.ts";
import { KIND, kindByteOf } from "../../../command/command_format.ts";
import type { LogIndex } from "../../../base/names/ids.ts";
import type { ApplyEntry } from "../../ports/apply.ts";

/** A command that starts a consistency check or records its result. */
export type ReplicaCommand = CompareCommand | CheckResultCommand;

/** Receives the events that affect this replica's consistency with the others. */
export interface ReplicaListener {
  /** Called when an entry of the consistency check (V1) is applied. */
  onReplicaCommand?(index: LogIndex, command: ReplicaCommand): void;
  /** Called when the database was replaced by another node's copy at `index`. */
  onStateReplaced?(index: LogIndex): void;
}

/** Notifies the listener if an applied entry belongs to the consistency check. */
export function notifyReplicaListener(listener: ReplicaListener, entry: ApplyEntry): void {
  const command = readReplicaCommand(entry);
  if (command !== undefined) listener.onReplicaCommand?.(entry.index, command);
}

/** Decodes a consistency check command; undefined for any other entry. */
export function readReplicaCommand(
  { kind, payload }: Pick<ApplyEntry, "kind" | "payload">,
): ReplicaCommand | undefined {
  if (kind !== "normal") return undefined;
  const byte = kindByteOf(payload);
  if (byte !== KIND.compare && byte !== KIND.checkResult) return undefined;
  const command = decodeCommand(payload);
  return command.kind === "compare" || command.kind === "check_result" ? command : undefined;
}
