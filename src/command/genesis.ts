/**
 * The genesis defines a cluster's initial state (index 1, term 1). Every database stores it, so
 * that a joining node can build an identical initial state and replay the log from there.
 *
 *   u8 version | u8 flags (1: foreign keys) | f64 soft limit in steps |
 *   u32 length of the configuration | in version 2 only: u32 feature level |
 *   Raft configuration | the rest: the member table
 *
 * Little-endian. A version must not change: it is stored in databases and sent between nodes.
 */
import { LITTLE_ENDIAN } from "./command_format.ts";
import { decodeMemberTable, encodeMemberTable, type MemberTable } from "./member_table.ts";

/** Everything that defines the initial state, apart from the cluster id. */
export interface Genesis {
  /** The Raft configuration, in the Raft core's encoding. */
  readonly configuration: Uint8Array;
  readonly members: MemberTable;
  /** The replicated settings at the cluster's creation. */
  readonly foreignKeys: boolean;
  readonly softLimitSteps: number;
  /**
   * The feature level (F1) at which the cluster was founded: the lowest among its founders' builds.
   * The first level is left out, because builds of that level read only version 1.
   */
  readonly featureLevel?: number;
}

const HEAD_BYTES = 14;
const LEVEL_BYTES = 4;
const FLAG_FOREIGN_KEYS = 1;

export function encodeGenesis(genesis: Genesis): Uint8Array<ArrayBuffer> {
  const { configuration, featureLevel } = genesis;
  const members = encodeMemberTable(genesis.members);
  const from = HEAD_BYTES + (featureLevel === undefined ? 0 : LEVEL_BYTES);
  const bytes = new Uint8Array(from + configuration.length + members.length);
  const view = new DataView(bytes.buffer);
  bytes[0] = featureLevel === undefined ? 1 : 2;
  bytes[1] = genesis.foreignKeys ? FLAG_FOREIGN_KEYS : 0;
  view.setFloat64(2, genesis.softLimitSteps, LITTLE_ENDIAN);
  view.setUint32(10, configuration.length, LITTLE_ENDIAN);
  if (featureLevel !== undefined) view.setUint32(HEAD_BYTES, featureLevel, LITTLE_ENDIAN);
  bytes.set(configuration, from);
  bytes.set(members, from + configuration.length);
  return bytes;
}

/** Returns undefined if `bytes` is not a valid genesis of a known version. */
export function decodeGenesis(bytes: Uint8Array): Genesis | undefined {
  const hasLevel = bytes[0] === 2;
  const from = HEAD_BYTES + (hasLevel ? LEVEL_BYTES : 0);
  if (bytes.length < from || !(hasLevel || bytes[0] === 1)) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const softLimitSteps = view.getFloat64(2, LITTLE_ENDIAN);
  const end = from + view.getUint32(10, LITTLE_ENDIAN);
  if (end > bytes.length || !Number.isSafeInteger(softLimitSteps)) return undefined;
  const members = decodeMemberTable(bytes.subarray(end));
  if (members === undefined) return undefined;
  const foreignKeys = bytes[1] === FLAG_FOREIGN_KEYS;
  const level = hasLevel ? { featureLevel: view.getUint32(HEAD_BYTES, LITTLE_ENDIAN) } : {};
  return { configuration: bytes.slice(from, end), members, foreignKeys, softLimitSteps, ...level };
}
