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
  /** What is wrong, in words for an operator. Each follows the node's name and a colon. */
  readonly alarms: readonly string[];
  /** Absent without automatic backups. */
  readonly backup?: BackupHealth | undefined;
}

export interface BackupHealth {
  readonly destination: string;
  readonly interval: string;
  /** These two are empty if there was none. */
  readonly lastTime: string;
  readonly lastError: string;
}
