/** Reports the write lock (F2) and the foreign key default of streams (F4). */
import { FEATURE_LEVEL_CONNECTIONS, FEATURE_LEVEL_FIRST } from "../../../command/feature_level.ts";
import { decodeGenesis } from "../../../command/genesis.ts";
import type { StatusTree } from "../../../base/telemetry/status_tree.ts";
import type { StateMachineStats } from "../../ports/queries.ts";
import type { WriteLock } from "../../member/lock/write_lock.ts";

type SharedSettings = Pick<StateMachineStats, "foreignKeys">;

/** One per node. */
export class StreamStatus {
  readonly #lock: WriteLock;
  readonly #wasFoundedWithConnections: boolean;

  constructor(options: { readonly lock: WriteLock; readonly genesis: Uint8Array }) {
    this.#lock = options.lock;
    const level = decodeGenesis(options.genesis)?.featureLevel ?? FEATURE_LEVEL_FIRST;
    this.#wasFoundedWithConnections = level >= FEATURE_LEVEL_CONNECTIONS;
  }

  /** Keys of the `store` section of /status. */
  status(shared: SharedSettings): { readonly [key: string]: StatusTree } {
    return {
      stream_foreign_keys: this.hasForeignKeys(shared),
      write_lock: { held: this.#lock.isGranted, waiting: this.#lock.waitingCount },
    };
  }

  /** Whether libSQL streams begin with foreign keys on. */
  hasForeignKeys({ foreignKeys }: SharedSettings): boolean {
    return foreignKeys || this.#wasFoundedWithConnections;
  }
}
