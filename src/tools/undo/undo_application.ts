/**
 * Applies an undo while clients go on writing. No lock is held between its plan and its write, so a script
 * that fails its checks gets a new plan, and one that passes is reviewed against the writes before it.
 */
import { AssertionError } from "../../base/errors/assert.ts";
import { messageOf } from "../../base/errors/errors.ts";
import { BODY_BYTES_DEFAULT } from "../../base/limits.ts";
import { ClientError } from "../client/client_error.ts";
import { undoKey } from "../../services/history/undo_mark.ts";
import type { UndoPlan } from "./plan/undo_plan.ts";
import type { UndoSession } from "./undo_session.ts";
import { rangeOf } from "./undone_writes.ts";

const PLANS_MAX = 8;

/** Together longer than an election. */
const REVIEW_ATTEMPTS_MAX = 6;
const RETRY_MS = 1_000;

const OVERTAKEN =
  "a write since the preview conflicts with the undo; nothing was changed. Run the command again";

/** Sends the file with this idempotency key. @returns the index of its write; undefined if a check has failed. */
export type Submit = (
  script: { readonly path: string; readonly key: string },
) => Promise<number | undefined>;

export interface AppliedUndo {
  readonly index: number;
  /** What it has done. */
  readonly plan: UndoPlan;
  /** Why the review has failed, if it has. */
  readonly failure?: string;
}

export interface UndoTotals {
  /** Rows, columns and objects of the schema. */
  readonly changeCount: number;
  readonly conflictCount: number;
  readonly isDone: boolean;
}

export function totalsOf({ tables, created, dropped, addedColumns }: UndoPlan): UndoTotals {
  const sum = (numbers: readonly number[]): number =>
    numbers.reduce((total, each) => total + each, 0);
  const changeCount = created.length + dropped.length + addedColumns.length +
    sum(tables.flatMap(({ counts }) => Object.values(counts)));
  const conflictCount = sum(tables.flatMap(({ reasons }) => [...reasons.values()]));
  return { changeCount, conflictCount, isDone: changeCount + conflictCount === 0 };
}

/** @param options.hasWaited whether `shown` may be much older than the time that a plan takes. @throws {ClientError} */
export async function applyUndo(
  session: UndoSession,
  shown: UndoPlan,
  { submit, hasWaited }: { readonly submit: Submit; readonly hasWaited: boolean },
): Promise<AppliedUndo> {
  let plan = hasWaited ? await updated(session, shown) : shown;
  for (let count = 1; count <= PLANS_MAX; count++) {
    const { path } = plan.script;
    const key = undoKey(rangeOf({ bad: new Set(session.indexes) }), crypto.randomUUID());
    const index = await submit({ path, key });
    if (index !== undefined) return await reviewed(session, plan, { index, key });
    // Each attempt of a load holds up all writes.
    if (Deno.statSync(path).size > BODY_BYTES_DEFAULT) break;
    const failed = plan;
    plan = await updated(session, failed);
    if (plan === failed) break;
  }
  throw new ClientError(`${OVERTAKEN}, and pause such writes if they keep coming`);
}

/** A plan for the current state, provided that it needs no new decision of the user. */
async function updated(session: UndoSession, earlier: UndoPlan): Promise<UndoPlan> {
  await session.catchUp();
  if (!session.isOutdated()) return earlier;
  const plan = await session.plan();
  const { conflictCount, changeCount } = totalsOf(plan);
  if (changeCount === 0 || plan.notes.some((note) => !earlier.notes.includes(note))) {
    throw new ClientError(OVERTAKEN);
  }
  if (conflictCount === 0 || session.options.choices.skipsLate) return plan;
  throw new ClientError(`${OVERTAKEN}, with --skip-conflicts if such writes keep coming`);
}

async function reviewed(
  session: UndoSession,
  plan: UndoPlan,
  write: { readonly index: number; readonly key: string },
): Promise<AppliedUndo> {
  const { index } = write;
  try {
    for (let attempt = 1; !await hasCaughtUp(session.catchUpTo(write), attempt); attempt++) {
      await session.options.replay.clock.sleep(RETRY_MS);
    }
    return { index, plan: session.isOutdated() ? await session.plan(plan.script) : plan };
  } catch (error) {
    // Whatever has failed, the user must learn that the undo is applied.
    return { index, plan, failure: messageOf(error) };
  }
}

function hasCaughtUp(catchingUp: Promise<void>, attempt: number): Promise<boolean> {
  return catchingUp.then(() => true, (error) => {
    if (attempt === REVIEW_ATTEMPTS_MAX || error instanceof AssertionError) throw error;
    return false;
  });
}
