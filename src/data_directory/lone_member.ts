/** What a stopped node's data says of a cluster in which the node is the only member. */
import { logIndex } from "../base/names/ids.ts";
import { APPLY_BATCH_BYTES_MAX } from "../base/limits.ts";
import { changesCatalog, KIND, kindByteOf } from "../command/command_format.ts";
import { decodeMemberTable, type MemberTable } from "../command/member_table.ts";
import { Connection } from "../sqlite/connection.ts";
import { findLibrary } from "../sqlite/loader.ts";
import type { OpenedData } from "./data_directory.ts";

export interface LoneMember {
  /** Whether no other node has ever been a member. */
  readonly isOnlyEver: boolean;
  /** False only if there is certainly no table, view or named database. */
  readonly mayHaveUserData: boolean;
}

/** Whether `nodeId` is the only member that the cluster has ever had. Ids are never reused (M1). */
export function isOnlyMemberEver(table: MemberTable, nodeId: number): boolean {
  return nodeId === 1 && table.nextNodeId === 2;
}

/** Call before the node starts. @returns undefined if there may be other members. */
export async function inspectLoneMember(
  { log, stateMachine, health }: OpenedData,
  sqliteLibrary: string | undefined,
): Promise<LoneMember | undefined> {
  const { index, members } = stateMachine.applied;
  const table = members && decodeMemberTable(members);
  const { nodeId } = log.identity;
  if (table?.members.length !== 1 || table.members[0]?.nodeId !== nodeId) return undefined;
  if (health.record.quarantine !== undefined) return undefined;
  let mayHaveUserData = stateMachine.named.list().length > 0;
  for (let from = index + 1; from <= log.lastIndex;) {
    const range = { from: logIndex(from), to: logIndex(log.lastIndex + 1) };
    const entries = await log.read({ ...range, sizeBytesMax: APPLY_BATCH_BYTES_MAX });
    if (entries.some(({ kind }) => kind === "conf_change")) return undefined;
    const kinds = entries.map(({ payload }) => kindByteOf(payload));
    mayHaveUserData ||= kinds.some((kind) => kind === KIND.execute || changesCatalog(kind));
    from += entries.length;
  }
  mayHaveUserData ||= hasSchema((await stateMachine.stats()).path, sqliteLibrary);
  return { isOnlyEver: isOnlyMemberEver(table, nodeId), mayHaveUserData };
}

function hasSchema(path: string, sqliteLibrary: string | undefined): boolean {
  const { library } = findLibrary({ path: sqliteLibrary });
  using connection = Connection.open(library, { path, mode: "readonly", noFollow: true });
  return connection.query("SELECT 1 FROM sqlite_schema WHERE name NOT GLOB 'sqlite_*'").length > 0;
}
