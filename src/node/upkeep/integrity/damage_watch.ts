/**
 * Decides what follows when a request, a copy or a check has found the default database damaged. If another
 * member can re-seed it, the node enters quarantine (V2), after any other that is there already. Otherwise
 * the intact pages stay in service, and whatever needs a damaged one fails.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { NO_INDEX } from "../../../raft/types.ts";
import type { Node, NodeObserver } from "../../member/node.ts";
import type { DefaultDamagePort } from "../../ports/named_databases.ts";
import { CENSUS_INTERVAL_MS, type Quarantine } from "./quarantine.ts";
import type { ReplicaHealth } from "../../member/health/replica_health.ts";

/** A leader waits this long unless a request has failed, so that followers with the same damage go first. */
const LEADER_DELAY_MS = 5_000;

const TURN_POLL_MS = 500;

export interface DamageWatchOptions extends Pick<Node, "status" | "members"> {
  readonly damage: DefaultDamagePort;
  readonly health: Pick<ReplicaHealth, "isQuarantined">;
  readonly quarantine: Pick<Quarantine, "begin" | "mayDiscardState" | "awaitTurn">;
  /** `cause` is undefined once the damage is gone. */
  readonly onChanged: (cause: string | undefined) => void;
  readonly onFatal: (error: unknown) => void;
}

/** One per node. */
export class DamageWatch implements NodeObserver {
  readonly #options: DamageWatchOptions;
  #reported: string | undefined;
  #foundMs = 0;
  #nextMs = -Infinity;

  constructor(options: DamageWatchOptions) {
    this.#options = options;
  }

  onTick(nowMs: number): void {
    const { damage: { cause, hasFailedRequest }, status, health, onChanged, onFatal } =
      this.#options;
    if (cause !== this.#reported) {
      this.#foundMs = nowMs;
      onChanged(this.#reported = cause);
    }
    if (cause === undefined || health.isQuarantined || nowMs < this.#nextMs) return;
    if (status.isLeader && !hasFailedRequest && nowMs < this.#foundMs + LEADER_DELAY_MS) return;
    this.#nextMs = Infinity;
    const decided = this.#decide().then((pauseMs) => this.#nextMs = nowMs + pauseMs);
    runInBackground(decided, onFatal);
  }

  /** @returns the pause before the next decision. */
  async #decide(): Promise<number> {
    const { damage, members, quarantine } = this.#options;
    const hasSource = members.others.length > 0 && await quarantine.mayDiscardState();
    if (damage.cause === undefined || this.#options.health.isQuarantined) return 0;
    if (hasSource) {
      damage.onSourceFound();
      quarantine.begin({ index: NO_INDEX, verdictIndex: NO_INDEX });
      return 0;
    }
    if (members.others.length > 0 && quarantine.awaitTurn()) {
      damage.onSourceFound();
      return TURN_POLL_MS;
    }
    damage.onNoSource(members);
    return members.isAlone ? 0 : CENSUS_INTERVAL_MS;
  }
}
