/**
 * Fixed limits of the Raft core. Configurable settings are in config.ts.
 */

/** How far a message's term may be ahead of the local term. This many elections take years. */
export const TERM_LEAD_MAX = 2 ** 32;

/** Maximum reads awaiting confirmation, locally or at the leader. Further reads are rejected. */
export const READS_PENDING_MAX = 65_536;

/** Bytes of entries read per page when scanning for unapplied configuration changes. */
export const CONF_CHANGE_SCAN_BYTES = 1024 * 1024;
