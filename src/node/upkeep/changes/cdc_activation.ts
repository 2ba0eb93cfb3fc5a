/**
 * With `--cdc-config`, a new leader turns on the recording of change events before it accepts its
 * first write, whose events would otherwise be lost. If that fails, the CDC sender retries it.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { NodeObserver } from "../../member/node.ts";
import type { NodeStatus } from "../../member/status/node_status.ts";
import type { MemberWrites } from "../../member/write/member_writes.ts";

export interface CdcActivationOptions {
  readonly status: Pick<NodeStatus, "isLeader">;
  readonly writes: Pick<MemberWrites, "writeCommand">;
  readonly onFatal: (error: unknown) => void;
}

/** One per node. */
export class CdcActivation implements NodeObserver {
  readonly #options: CdcActivationOptions;
  #wasLeader = false;

  constructor(options: CdcActivationOptions) {
    this.#options = options;
  }

  onRoleChanged(): void {
    const { status: { isLeader }, writes, onFatal } = this.#options;
    const isNew = isLeader && !this.#wasLeader;
    this.#wasLeader = isLeader;
    if (!isNew) return;
    runInBackground(writes.writeCommand({ kind: "keep_changes", deliveredIndex: 0 }), (error) => {
      if (!(error instanceof OperatingError)) onFatal(error);
    });
  }
}
