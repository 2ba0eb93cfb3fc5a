/**
 * The genesis defines a cluster's initial state (index 1, term 1). Every database stores it, so
 * that a joining node can build an identical initial state and replay the log from there.
 *
 *   u8 version = 1 | u8 flags (1: foreign keys) | f64 soft limit in steps |
 *   u32 length, Raft configuration | the rest: the member table
 *
 * Little-endian. The format must not change: it is stored in databases and sent between nodes.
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
}

const VERSION = 1;
const HEAD_BYTES = 14;
const FLAG_FOREIGN_KEYS = 1;

export function encodeGenesis(genesis: Genesis): Uint8Array<ArrayBuffer> {
  const { configuration } = genesis;
  const members = encodeMemberTable(genesis.members);
  const bytes = new Uint8Array(HEAD_BYTES + configuration.length + members.length);
  const view = new DataView(bytes.buffer);
  bytes[0] = VERSION;
  bytes[1] = genesis.foreignKeys ? FLAG_FOREIGN_KEYS : 0;
  view.setFloat64(2, genesis.softLimitSteps, LITTLE_ENDIAN);
  view.setUint32(10, configuration.length, LITTLE_ENDIAN);
  bytes.set(configuration, HEAD_BYTES);
  bytes.set(members, HEAD_BYTES + configuration.length);
  return bytes;
}

/** Returns undefined if `bytes` is not a valid genesis of this version. */
export function decodeGenesis(bytes: Uint8Array): Genesis | undefined {
  if (bytes.length < HEAD_BYTES || bytes[0] !== VERSION) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const softLimitSteps = view.getFloat64(2, LITTLE_ENDIAN);
  const end = HEAD_BYTES + view.getUint32(10, LITTLE_ENDIAN);
  if (end > bytes.length || !Number.isSafeInteger(softLimitSteps)) return undefined;
  const members = decodeMemberTable(bytes.subarray(end));
  if (members === undefined) return undefined;
  const foreignKeys = bytes[1] === FLAG_FOREIGN_KEYS;
  return { configuration: bytes.slice(HEAD_BYTES, end), members, foreignKeys, softLimitSteps };
}
