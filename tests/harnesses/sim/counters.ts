/**
 * Campaign totals: the faults that actually occurred and the work completed despite them. A counter
 * near zero means that the campaign tested less than it claims.
 */

/** Counts of one run, or of many. */
export interface Counters {
  starts: number;
  exits: number;
  powerCuts: number;
  tornWrites: number;
  diskCrashes: number;
  crashesInRecovery: number;
  kills: number;
  blackouts: number;
  gracefulStops: number;
  partitions: number;
  /** Partitions between the halves of a joint configuration that only one half knows about. */
  halvesSplit: number;
  oneWayPartitions: number;
  pauses: number;
  clockJumps: number;
  slowDisks: number;
  syncErrors: number;
  writeErrors: number;
  fullDisks: number;
  bitFlips: number;
  damageRefused: number;
  wipes: number;
  rollbacks: number;
  leadersForgotten: number;
  falseEvidence: number;
  coups: number;
  proxyRestarts: number;
  transfers: number;
  membershipChanges: number;
  snapshotsTaken: number;
  snapshotsInstalled: number;
  loadsAcked: number;
  databasesCreated: number;
  databasesForked: number;
  databasesDropped: number;
  databasesConfigured: number;
  filesAhead: number;
  walsCut: number;
  filesDamaged: number;
  leadersLost: number;
  databasesRestored: number;
  databasesHealed: number;
  partialTransfers: number;
  loadsMissed: number;
  snapshotsRequested: number;
  snapshotsDeclined: number;
  /** Partitions of a cluster that had no voter to spare. */
  bareMajorities: number;
  sicknesses: number;
  handovers: number;
  /** Requests that were sent again, and how the transactions of their clients have ended. */
  repeats: number;
  repeatsCommitted: number;
  repeatsRefused: number;
  repeatsUnknown: number;
  repeatsCanceled: number;
  /** Attempts whose id was too old to be looked up. */
  repeatsForgotten: number;
  locksGranted: number;
  /** Locks that ended with a change of leader. */
  locksLost: number;
  concurrentCommits: number;
  lockedCommits: number;
  plainCommits: number;
  conflicts: number;
  serialRuns: number;
  databasesCompared: number;
  divergences: number;
  alarms: number;
  undecided: number;
  quarantines: number;
  renewals: number;
  statesSent: number;
  elections: number;
  /** Elections won under a joint configuration (entered and not yet left). */
  jointElections: number;
  /** Elections won by a node whose configuration another node had already superseded. */
  outdatedElections: number;
  /** Entries that a sole voter has executed during their fsync. */
  earlyEntries: number;
  writesAcked: number;
  writesRefused: number;
  writesUnknown: number;
  writesPassedOn: number;
  decisions: number;
  longWrites: number;
  shortages: number;
  writesAborted: number;
  cancellations: number;
  readsDuringLongWrites: number;
  upgrades: number;
  downgrades: number;
  levelsRaised: number;
  /** Status requests from replicas that waited for a decision. */
  statusCalls: number;
  reads: number;
  followerReads: number;
  freshReads: number;
  localReads: number;
  /** Local reads on a node that has had no leader for seconds. */
  cutOffReads: number;
  /** Checks of a leader that would serve a weak read on its own. */
  weakReads: number;
  defaultReads: number;
  messages: number;
  messagesLost: number;
  messagesDoubled: number;
  /** Held back by a partition, and delivered after it. */
  messagesLate: number;
  committed: number;
}

/** All zero. */
export function noCounters(): Counters {
  return {
    starts: 0,
    exits: 0,
    powerCuts: 0,
    tornWrites: 0,
    diskCrashes: 0,
    crashesInRecovery: 0,
    kills: 0,
    blackouts: 0,
    gracefulStops: 0,
    partitions: 0,
    halvesSplit: 0,
    oneWayPartitions: 0,
    pauses: 0,
    clockJumps: 0,
    slowDisks: 0,
    syncErrors: 0,
    writeErrors: 0,
    fullDisks: 0,
    bitFlips: 0,
    damageRefused: 0,
    wipes: 0,
    rollbacks: 0,
    leadersForgotten: 0,
    falseEvidence: 0,
    coups: 0,
    proxyRestarts: 0,
    transfers: 0,
    membershipChanges: 0,
    snapshotsTaken: 0,
    snapshotsInstalled: 0,
    loadsAcked: 0,
    databasesCreated: 0,
    databasesForked: 0,
    databasesDropped: 0,
    databasesConfigured: 0,
    filesAhead: 0,
    walsCut: 0,
    filesDamaged: 0,
    leadersLost: 0,
    databasesRestored: 0,
    databasesHealed: 0,
    partialTransfers: 0,
    loadsMissed: 0,
    snapshotsRequested: 0,
    snapshotsDeclined: 0,
    bareMajorities: 0,
    sicknesses: 0,
    handovers: 0,
    repeats: 0,
    repeatsCommitted: 0,
    repeatsRefused: 0,
    repeatsUnknown: 0,
    repeatsCanceled: 0,
    repeatsForgotten: 0,
    locksGranted: 0,
    locksLost: 0,
    concurrentCommits: 0,
    lockedCommits: 0,
    plainCommits: 0,
    conflicts: 0,
    serialRuns: 0,
    databasesCompared: 0,
    divergences: 0,
    alarms: 0,
    undecided: 0,
    quarantines: 0,
    renewals: 0,
    statesSent: 0,
    elections: 0,
    jointElections: 0,
    outdatedElections: 0,
    earlyEntries: 0,
    writesAcked: 0,
    writesRefused: 0,
    writesUnknown: 0,
    writesPassedOn: 0,
    decisions: 0,
    longWrites: 0,
    shortages: 0,
    writesAborted: 0,
    cancellations: 0,
    readsDuringLongWrites: 0,
    upgrades: 0,
    downgrades: 0,
    levelsRaised: 0,
    statusCalls: 0,
    reads: 0,
    followerReads: 0,
    freshReads: 0,
    localReads: 0,
    cutOffReads: 0,
    weakReads: 0,
    defaultReads: 0,
    messages: 0,
    messagesLost: 0,
    messagesDoubled: 0,
    messagesLate: 0,
    committed: 0,
  };
}

/** Adds `more` to `sum`. */
export function addCounters(sum: Counters, more: Counters): void {
  for (const key of Object.keys(sum)) {
    const name = key as keyof Counters;
    sum[name] += more[name];
  }
}
