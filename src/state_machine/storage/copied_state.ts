/** Describes a finished copy of the database by the content of its system tables. */
import { entryChainText } from "../../base/entry_chain.ts";
import { encodeMemberTable } from "../../command/member_table.ts";
import type { readState } from "../system_tables/state_record.ts";

export interface CopiedState {
  readonly index: number;
  readonly term: number;
  readonly entryChain: string;
  readonly configuration: Uint8Array;
  readonly members: Uint8Array;
  readonly featureLevel: number;
  readonly timeMs: number;
  readonly clusterId: Uint8Array;
}

export function copiedState({ record, identity }: ReturnType<typeof readState>): CopiedState {
  return {
    index: record.appliedIndex,
    term: record.appliedTerm,
    entryChain: entryChainText(record.entryChain),
    configuration: identity.configuration,
    members: encodeMemberTable(identity.members),
    featureLevel: record.featureLevel,
    timeMs: record.lastTimeMs,
    clusterId: identity.clusterId,
  };
}
