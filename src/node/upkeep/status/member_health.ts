/** What a member tells the others about itself, for `/nodes?health` and the console. */

/** Counts start with the process. */
export interface Traffic {
  readonly reads: number;
  /** HTTP requests that ran SQL, and their total duration. */
  readonly requests: number;
  readonly requestMicroseconds: number;
}

export interface MemberHealth extends Traffic {
  readonly appliedIndex: number;
  readonly commitIndex: number;
  readonly isReady: boolean;
  /** The named databases that are damaged or missing (V3). */
  readonly damagedCount: number;
  readonly isDefaultDamaged?: boolean | undefined;
  /** `--leader-priority`. */
  readonly leaderPriority: number;
  /** @see DatabasesPort.forkAgeMs */
  readonly forkAgeMs?: number | undefined;
  /** What is wrong, in words for an operator. Each follows the node's name and a colon. */
  readonly alarms: readonly string[];
  /** Absent without automatic backups. */
  readonly backup?: BackupHealth | undefined;
  /** Absent without `--history`. */
  readonly history?: HistoryHealth | undefined;
}

/** A follower repeats the leader's index and times. */
export interface HistoryHealth {
  readonly destination: string;
  /** The history needs no entry up to here from the log. */
  readonly storedIndex: number;
  /** The age of the oldest write, load or fork that is not stored; 0 if there is none. */
  readonly lagMs: number;
  /** The first moment that can be restored and the last stored write, in Unix time; 0 for none. */
  readonly oldestMs: number;
  readonly newestMs: number;
  /** Empty if the last attempt succeeded. */
  readonly lastError: string;
}

export interface BackupHealth {
  readonly destination: string;
  readonly interval: string;
  /** These two are empty if there was none. */
  readonly lastTime: string;
  readonly lastError: string;
}
