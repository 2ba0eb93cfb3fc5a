/**
 * Who votes, who learns, and who they are, as of the last applied entry (rule M1). One kind of entry changes both: the
 * engine's configuration and the table of names and addresses beside it.
 */
import { assert } from "../../base/assert.ts";
import type { NodeId } from "../../base/ids.ts";
import {
  changeMembers,
  decodeMemberTable,
  encodeMemberTable,
  type MemberTable,
  NO_MEMBERS,
} from "../../command/member_table.ts";
import { type ConfChange, decodeConfChange } from "../../raft/membership/conf_change.ts";
import { changeConfiguration } from "../../raft/membership/configuration_changer.ts";
import {
  allMembers,
  decodeConfiguration,
  encodeConfiguration,
} from "../../raft/membership/configuration.ts";
import type { ConfState } from "../../raft/types.ts";
import type { AppliedState } from "../ports.ts";

/** See the file's header. One per node. */
export class AppliedMembers {
  #configuration: ConfState;
  /** Undefined where the state keeps none. */
  #table: MemberTable | undefined;

  /** Starts with what `state` keeps. */
  constructor(state: Pick<AppliedState, "configuration" | "members">) {
    const configuration = decodeConfiguration(state.configuration);
    assert(configuration !== undefined, "AppliedMembers: the state holds no configuration");
    this.#configuration = configuration;
    this.#table = tableOf(state);
  }

  get configuration(): ConfState {
    return this.#configuration;
  }

  get table(): MemberTable {
    return this.#table ?? NO_MEMBERS;
  }

  /** Whether `node` is its own quorum, and nobody learns from it. */
  isAlone(node: NodeId): boolean {
    const { voters, votersOutgoing, learners } = this.#configuration;
    return voters.length === 1 && votersOutgoing.length === 0 && learners.length === 0 &&
      voters[0] === node;
  }

  /** What the state is to keep behind an entry with the change `payload`, the next one of its kind. */
  behind(payload: Uint8Array): Pick<AppliedState, "configuration" | "members"> {
    const change = readChange(payload);
    const outcome = changeConfiguration(this.#configuration, change);
    const behind = outcome.kind === "changed" ? outcome.configuration : this.#configuration;
    const table = this.#tableBehind(change, behind);
    return {
      configuration: encodeConfiguration(behind),
      members: table && encodeMemberTable(table),
    };
  }

  /** The entry with `change` is applied, and the engine has made `configuration` of it. */
  change(change: ConfChange, configuration: ConfState): void {
    this.#table = this.#tableBehind(change, configuration);
    this.#configuration = configuration;
  }

  /** The state is another one. */
  replace(configuration: ConfState, state: Pick<AppliedState, "members">): void {
    this.#configuration = configuration;
    this.#table = tableOf(state);
  }

  /** Rows that the change brings, without those of who is no member behind it. */
  #tableBehind(change: ConfChange, behind: ConfState): MemberTable | undefined {
    if (this.#table === undefined) return undefined;
    const put = change.context.length === 0 ? NO_MEMBERS : decodeMemberTable(change.context);
    assert(put !== undefined, "AppliedMembers: a change whose members nobody can read");
    return changeMembers(this.#table, { put: put.members, memberIds: allMembers(behind) });
  }
}

/** Reads an entry's change of the configuration. */
export function readChange(payload: Uint8Array): ConfChange {
  const change = decodeConfChange(payload);
  assert(change !== undefined, "AppliedMembers: a configuration change that nobody can read");
  return change;
}

function tableOf({ members }: Pick<AppliedState, "members">): MemberTable | undefined {
  if (members === undefined) return undefined;
  const table = decodeMemberTable(members);
  assert(table !== undefined, "AppliedMembers: the state's members cannot be read");
  return table;
}
