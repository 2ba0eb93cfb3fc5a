/**
 * Makes `--fk` take effect on an existing database. A node that finds the shared foreign key
 * setting off turns it on when it becomes the leader, ahead of any client's write. It uses an
 * ordinary write, which builds of every feature level apply.
 *
 * Once the process has seen the setting on, it never touches it again: an operator may have turned it
 * off for a migration, in which a `DROP TABLE` would otherwise cascade after an election.
 */
import { assertDefined } from "../../base/errors/assert.ts";
import { runInBackground } from "../../base/async/background.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import { encodeExecuteBody } from "../../command/parsing/execute_body.ts";
import type { NodeObserver } from "../../node/member/node.ts";
import type { StateMachineStats } from "../../node/ports/queries.ts";
import type { NodeStatus } from "../../node/member/status/node_status.ts";
import type { MemberWrites } from "../../node/member/write/member_writes.ts";
import type { Logger } from "../../base/telemetry/logger.ts";

/** The pause before a leader repeats a write that failed, for example on a full disk. */
export const RETRY_MS = 5_000;

export interface ForeignKeyActivationOptions {
  readonly status: Pick<NodeStatus, "isLeader" | "appliedIndex" | "clock">;
  readonly writes: Pick<MemberWrites, "write">;
  readonly log: { readonly lastIndex: number };
  readonly stateMachine: { stats(): Promise<Pick<StateMachineStats, "foreignKeys">> };
  readonly logger: Pick<Logger, "warn">;
  readonly onFatal: (error: unknown) => void;
}

/** One per node with `--fk`. Create it, and await `check`, before the node starts. */
export class ForeignKeyActivation implements NodeObserver {
  readonly #options: ForeignKeyActivationOptions;
  /** The log's end at startup. Until it is applied, the database may show an outdated setting. */
  readonly #startIndex: number;
  /** The applied index at which the setting was last found off; 0 before that. */
  #checkedIndex = 0;
  #isDone = false;
  /** Whether the log says that foreign keys are off. */
  #isAnnounced = false;
  #isChecking = false;
  #isWriting = false;
  #retryMs = 0;

  constructor(options: ForeignKeyActivationOptions) {
    this.#options = options;
    this.#startIndex = options.log.lastIndex;
  }

  /** Reads the setting, if entries were applied since the last time. */
  async check(): Promise<void> {
    const { status, stateMachine, logger } = this.#options;
    const index = status.appliedIndex;
    if (this.#isChecking || index < this.#startIndex || index === this.#checkedIndex) return;
    this.#isChecking = true;
    const { foreignKeys } = await stateMachine.stats().finally(() => this.#isChecking = false);
    if (foreignKeys) this.#finish();
    else if (this.#checkedIndex === 0 && !this.#isWriting && !this.#isDone) {
      this.#isAnnounced = true;
      logger.warn("Foreign keys are off; -fk turns them on when this node becomes the leader");
    }
    this.#checkedIndex = index;
  }

  onRoleChanged(): void {
    this.#maybeWrite();
  }

  onTick(nowMs: number): void {
    if (this.#isDone) return;
    runInBackground(this.check(), (error) => {
      // The node is stopping.
      if (!(error instanceof OperatingError)) this.#options.onFatal(error);
    });
    if (nowMs >= this.#retryMs) this.#maybeWrite();
  }

  #finish(): void {
    if (this.#isAnnounced && !this.#isDone) this.#options.logger.warn("Foreign keys are on now");
    this.#isDone = true;
  }

  #maybeWrite(): void {
    if (this.#isDone || this.#isWriting || !this.#options.status.isLeader) return;
    runInBackground(this.#write(), this.#options.onFatal);
  }

  /** Queues the write before its first `await`, and thus before that of any client. */
  async #write(): Promise<void> {
    const { status, writes, logger } = this.#options;
    this.#isWriting = true;
    try {
      await writes.write(activationCommand(), 0);
      this.#finish();
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      this.#retryMs = status.clock.monotonicMs() + RETRY_MS;
      logger.warn("Cannot turn foreign keys on for -fk yet", { reason: error.message });
    } finally {
      this.#isWriting = false;
    }
  }
}

function activationCommand(): Uint8Array {
  // The first acts up to apply version 7, and the second from then on.
  const text = '["PRAGMA foreign_keys=ON", "PRAGMA default_foreign_keys=ON"]';
  const body = { kind: "json", text } as const;
  const payload = encodeExecuteBody({ body, transaction: false, rows: false, timeoutMs: 0 });
  return assertDefined(payload, "ForeignKeyActivation: the command is empty");
}
