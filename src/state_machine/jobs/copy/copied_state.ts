/** Describes a finished copy of the database by the content of its system tables. */
import type { AppliedState } from "../../../node/ports/apply.ts";
import type { CatalogRecord } from "../../catalog/catalog.ts";
import { appliedState, type readState } from "../../system_tables/state_record.ts";

export type CopiedState = AppliedState & {
  readonly timeMs: number;
  readonly needsCatalog?: true;
  /** Of a received archive. */
  readonly catalog?: CatalogRecord;
};

export function copiedState(state: ReturnType<typeof readState>): CopiedState {
  const { featureLevel, lastTimeMs: timeMs, needsCatalog } = state.record;
  return { ...appliedState(state), featureLevel, timeMs, ...needsCatalog && { needsCatalog } };
}
