/**
 * The voters and learners and their identities (unique node ids, M1), as of the applied index. One
 * kind of entry changes both the Raft configuration and the table of names and addresses.
 */
import { assert } from "../../../base/errors/assert.ts";
import type { NodeId } from "../../../base/names/ids.ts";
import {
  changeMembers,
  decodeMemberTable,
  encodeMemberTable,
  type MemberRow,
  type MemberTable,
  NO_MEMBERS,
} from "../../../command/member_table.ts";
import { type ConfChange, decodeConfChange } from "../../../raft/membership/conf_change.ts";
import { changeConfiguration } from "../../../raft/membership/configuration_changer.ts";
import {
  allMembers,
  decodeConfiguration,
  encodeConfiguration,
  isVoter,
} from "../../../raft/membership/configuration.ts";
import type { ConfState } from "../../../raft/types.ts";
import type { AppliedState } from "../../ports/apply.ts";

export interface Members {
  readonly self: NodeId;
  readonly configuration: ConfState;
  readonly table: MemberTable;
  row(id: number): MemberRow | undefined;
  readonly others: readonly MemberRow[];
  readonly isVoter: boolean;
  /** Whether this node is the only voter and there are no learners. */
  readonly isAlone: boolean;
}

/** One per node. Only the event loop changes it. */
export class AppliedMembers implements Members {
  readonly self: NodeId;
  #configuration: ConfState;
  /** Undefined if the database stores no member table. */
  #table: MemberTable | undefined;

  constructor(self: NodeId, state: Pick<AppliedState, "configuration" | "members">) {
    const configuration = decodeConfiguration(state.configuration);
    assert(configuration !== undefined, "AppliedMembers: the database has no configuration");
    this.self = self;
    this.#configuration = configuration;
    this.#table = tableOf(state);
  }

  get configuration(): ConfState {
    return this.#configuration;
  }

  get table(): MemberTable {
    return this.#table ?? NO_MEMBERS;
  }

  row(id: number): MemberRow | undefined {
    return this.table.members.find(({ nodeId }) => nodeId === id);
  }

  get others(): readonly MemberRow[] {
    return this.table.members.filter(({ nodeId }) => nodeId !== this.self);
  }

  get isVoter(): boolean {
    return isVoter(this.#configuration, this.self);
  }

  get isAlone(): boolean {
    const { voters, votersOutgoing, learners } = this.#configuration;
    return voters.length === 1 && votersOutgoing.length === 0 && learners.length === 0 &&
      voters[0] === this.self;
  }

  /**
   * Computes the configuration and member table to store with `payload`, which must be the next
   * configuration change.
   */
  after(payload: Uint8Array): Pick<AppliedState, "configuration" | "members"> {
    const change = readChange(payload);
    const outcome = changeConfiguration(this.#configuration, change);
    const after = outcome.kind === "changed" ? outcome.configuration : this.#configuration;
    const table = this.#tableAfter(change, after);
    return {
      configuration: encodeConfiguration(after),
      members: table && encodeMemberTable(table),
    };
  }

  /** Records that `change` was applied, and that the Raft core derived `configuration` from it. */
  change(change: ConfChange, configuration: ConfState): void {
    this.#table = this.#tableAfter(change, configuration);
    this.#configuration = configuration;
  }

  /** Adopts the membership of an installed snapshot. */
  replace(configuration: ConfState, state: Pick<AppliedState, "members">): void {
    this.#configuration = configuration;
    this.#table = tableOf(state);
  }

  /**
   * A node that started with a placeholder database has an empty member table, and adopts the table
   * of the copy that replaces the placeholder. Applying the changes up to that copy then leads to
   * the same table again.
   * @returns whether a table was adopted.
   */
  fillTable(state: Pick<AppliedState, "members">): boolean {
    if (this.#table?.members.length !== 0) return false;
    this.#table = tableOf(state) ?? this.#table;
    return this.#table.members.length > 0;
  }

  /** The table with the change's rows added, and the rows of non-members removed. */
  #tableAfter(change: ConfChange, after: ConfState): MemberTable | undefined {
    if (this.#table === undefined) return undefined;
    const put = change.context.length === 0 ? NO_MEMBERS : decodeMemberTable(change.context);
    assert(put !== undefined, "AppliedMembers: invalid member rows in a change");
    return changeMembers(this.#table, { put: put.members, memberIds: allMembers(after) });
  }
}

/** Decodes the payload of a configuration change entry. */
export function readChange(payload: Uint8Array): ConfChange {
  const change = decodeConfChange(payload);
  assert(change !== undefined, "AppliedMembers: invalid configuration change");
  return change;
}

function tableOf({ members }: Pick<AppliedState, "members">): MemberTable | undefined {
  if (members === undefined) return undefined;
  const table = decodeMemberTable(members);
  assert(table !== undefined, "AppliedMembers: invalid member table in the database");
  return table;
}
