/**
 * The cluster rules (loads, identity and membership, elections and reads, exactly-once writes,
 * time, transport and snapshots, formats), each with the tests that fail without it.
 * cluster_rules_test.ts checks that every rule is listed and that every cited test exists. `lacks`
 * describes any part of a rule that is not implemented.
 */

export interface ClusterRule {
  readonly what: string;
  readonly tests: readonly string[];
  readonly lacks?: string;
}

/** The rules, keyed by id. */
export const CLUSTER_RULES: Readonly<Record<string, ClusterRule>> = {
  S6: {
    what:
      "Loads: a majority stores the file before its entry, and each replica switches atomically",
    tests: [
      "LoadLeader proposes a load only once it and a majority of the voters have the file (S6)",
      "ApplyQueue stops before a load's entry, and continues after the switch (S6)",
      "LoadSwitch keeps the staged file until the log names the new database (S6)",
      "LoadSwitch deletes a staged file only once no entry can name it (S6)",
      "A load whose SQL ran on an outdated copy is an error, not a switch (S6)",
      "a paused voter and a paused read replica miss a load, and copy the leader's database (S6)",
    ],
  },
  S7: {
    what: "Page checksums: a damaged page is found when it is read",
    tests: [
      "plain SQLite opens and changes a backup, and a load gives any file checksums (S7)",
      "a single node refuses what needs a damaged page, names the database, and takes a restore (S7)",
      "a member with a damaged page gives right answers, and heals without an exit (S7)",
    ],
  },
  M1: {
    what: "Unique node ids: they come from a replicated counter and are never reused",
    tests: [
      "changeMembers() never reuses a node id, even that of a removed member (M1)",
      "a node that lost its directory replaces its old membership under a new Raft id (D16)",
      "joining with a live member's name or address is refused without disturbing the cluster (M4, M10)",
    ],
  },
  M2: {
    what: "Bootstrap: --bootstrap-expect cannot form two clusters",
    tests: [
      "ClusterBootstrap.promise() promises to only one of two simultaneous proposers (M2)",
      "ClusterBootstrap.promise() survives a power failure (M2)",
      "ClusterBootstrap.abort() durably releases only the promise for the given cluster (M2)",
      "ClusterBootstrap.form(): a node that has asked to join promises to no other proposer, even after a crash (M2)",
      "three empty nodes bootstrap one cluster and restart into it, and a fourth joins (M2, M12)",
      "a member that made a bootstrap promise and heard nothing more learns the bootstrap's outcome",
    ],
  },
  M3: {
    what:
      "Quorum recovery: the most up-to-date node in raft/peers.json starts a new cluster, and the others join it",
    tests: [
      "a single survivor continues alone, and the other nodes then belong to a different cluster",
      "two survivors agree on the more up-to-date one, and the other joins it",
    ],
  },
  M4: {
    what: "A removed node rejoins as a new member, with its old data archived",
    tests: [
      "a removed member leaves immediately, and rejoins as a new member with its old data archived (M4)",
    ],
  },
  M5: {
    what:
      "A joining voter is ready only once promoted; a node that restored a backup, once its peers are",
    tests: [
      "three nodes: writes and reads of every level on every node",
      "bootstrapping nodes initialize from a backup that one of them has downloaded (M5)",
    ],
  },
  M6: {
    what: "A shared etcd or Consul key cannot bootstrap two clusters",
    tests: [
      "Registration.shouldCreateCluster(): one of two empty nodes creates the cluster, also after a crash, but not after losing its disk (M6)",
      "Registration.shouldCreateCluster() gives a running cluster time to rewrite a key that the store lost (M6)",
      "Registration.keep() follows the leader and does not overwrite the key of another cluster or program (M6)",
      "three nodes form one cluster through an etcd key, which tracks the leader and lets them reconnect (M6)",
    ],
  },
  M7: {
    what: "A node that runs alone does not become a second database",
    tests: [
      "the first node, without its data and without --join, acknowledges no write and says how to rejoin (M7)",
    ],
  },
  E1: {
    what: "Timers: a loop iteration steps all messages before it ticks, and ticks at most once",
    tests: [
      "EventLoop after a stall steps the leader's messages first, and ticks only once (E1)",
      "a pre-candidate keeps its term and vote, and retries every preVoteRetryTicks (E1)",
      "election timeouts cover all of [electionTicks, electionTicksMax], and are redrawn for each term",
    ],
  },
  E2: {
    what: "Dead-leader detection: a dead process is detected through its connections",
    tests: [
      "LeaderWatch campaigns at once when the leader's process exits, and keeps retrying (E2)",
      "LeaderWatch waits according to its rank among the other voters (E2)",
      "LeaderWatch stops campaigning on a message from the leader, and ignores repeated false evidence (E2)",
      "LeaderWatch resolves a split vote without waiting for an election timeout (E2)",
      "PeerDeathDetector needs two refusals, PROBE_GAP_MS apart",
      "PeerNetwork: a killed process is detected long before an election timeout",
      "PeerNetwork: a suspended process is not reported dead, and continues when resumed",
      "PeerNetwork: a killed and restarted process is reported back, with a new boot nonce",
      "forgetLeader() lets followers elect a leader immediately despite leases (E2)",
      "a leader that shuts down transfers leadership, and no request fails meanwhile",
    ],
  },
  E3: {
    what: "No election ends during a lease, and linearizable reads rely on none",
    tests: [
      "LeaderLease counts from when the heartbeat was sent, and ends before the promise (E3)",
      "LeaderLease needs the promises of a quorum of the voters, in any order (E3)",
      "EventLoop sends no vote during its promise or after a start, even for a transfer (E3)",
      "EventLoop counts no vote during its promise, except that of the lease's holder (E3)",
      "a leader has no lease while it has not applied a change of the members (E3)",
      "An idle leader serves reads without a level on its lease, without a confirmation (E3)",
      "readIndex() on a leader completes only after a quorum has confirmed it",
      "late responses to an earlier round do not confirm newer reads (etcd 20418)",
      "ReadConfirmations never confirms a read with a round that started before it (thesis 6.4)",
    ],
  },
  E4: {
    what: "Weak reads need a lease or a confirmation, and an applied current-term entry",
    tests: [
      "Node is ready only once an entry of its own term is applied (E4)",
      "Node serves weak reads until its lease ends, or until it votes for its successor (E4)",
      "A leader whose proxy restarts serves no old value, in either protocol (E4)",
      "No HTTP thread of a leader whose proxy restarts serves an old value (E4)",
      "EventLoop does not count heartbeat responses from an older term (E4)",
    ],
  },
  E5: {
    what: "Proposals are held during a leadership transfer and forwarded to the new leader",
    tests: [
      "a leader that shuts down transfers leadership, and no request fails meanwhile",
      "transferLeadership() is aborted after one election timeout, and proposals are accepted again",
    ],
  },
  E6: {
    what: "A connected majority commits, whichever messages arrive late",
    tests: ["two of three nodes commit after a partition whose packets arrive a term late"],
  },
  E7: {
    what: "An impaired leader is replaced, whichever thread its disk blocks",
    tests: [
      "a leader with a stalled or slow disk is replaced, says why, and recovers (E7)",
      "a leader that loses packets, or all large ones, is replaced, says why, and recovers (E7)",
      "a node on a frozen file system keeps answering, as a follower and as the leader (E7)",
    ],
  },
  E8: {
    what: "Local reads see their node's writes, never go back, and end at the copy's maximum age",
    tests: [
      "local reads see their node's writes and never go back, under every fault (E8)",
      "a cut-off replica serves until its copy may be too old, also after a restart (E8)",
    ],
  },
  E9: {
    what: "Leader priority moves the leadership, but never against an impairment or an operator",
    tests: [
      "A leader keeps its place against a priority that is unfit, behind, stopping or silent (E9)",
      "priority neither prevents an election nor returns the leadership to an impaired voter (E9)",
    ],
  },
  V1: {
    what: "Consistency check: replicas are compared at one index, and the result goes in the log",
    tests: [
      "a diverged follower is detected, serves no reads and is re-seeded by the leader, in RAM mode (V1, V2)",
      "evaluateDigests() never finds a majority of the voters diverged, and ignores report order (V1)",
      "Comparison ignores reports for another entry, from non-members, and outdated ones (V1)",
      "A check result quarantines no node with the correct digest, and none when undecided (V1)",
      "ReplicaHealth allows no snapshots in quarantine or while a check is undecided (V1, V2)",
      "Simulated clusters detect, quarantine and re-seed diverged replicas (V1, V2)",
    ],
    lacks:
      "continuous comparison of hash chains: they are compared with the digests, every 20 seconds",
  },
  V2: {
    what: "Quarantine applies to the database, not the log, and never to a majority",
    tests: [
      "a diverged leader transfers leadership and is re-seeded; no acknowledged write is lost (V1, V2)",
      "A node that differs from the majority is quarantined durably and keeps acknowledging (V2)",
      "A node in quarantine re-seeds from the leader's database and replays its own log (V2, S2)",
      "A node in quarantine does not campaign for three election timeouts, then resumes apply (V2, D2)",
      "ReplicaHealth never lets half of the voters enter quarantine (V2)",
      "Peers sends no snapshot of a suspect database, not even an earlier export (V2)",
    ],
  },
  V3: {
    what: "Healing: a damaged, missing or missed file affects only its database",
    tests: [
      "members heal single databases (V3)",
      "a single node serves the other databases, names the damaged one, and restores or drops it (V3)",
      "apply waits at the entry of a missing database, and refuses a copy that lacks a passed entry (V3)",
      "of the databases that a snapshot lacks, the receiver keeps those that it has in full (V3, D10)",
    ],
  },
  V4: {
    what: "Witnesses: a node and its copies count once, until a full comparison confirms them",
    tests: [
      "A node and its copies outvote nobody, and independent members still do (V4)",
      "a leader with an outdated page and its copy do not outvote the good member (V4)",
    ],
  },
  X1: {
    what: "Forwarded-write deduplication: a forwarded write is applied once",
    tests: [
      "a forwarded write runs once; its result is stored until the sender no longer needs it (X1)",
      "a forwarded write from an unknown session or an exited process is rejected (X1)",
      "Simulated clusters stay safe and recover when healed",
    ],
  },
  X2: {
    what: "Idempotency keys: a write is applied once, and a retry returns the original response",
    tests: [
      "a write retried with its idempotency key returns the original response on any node after a failover (X2)",
      "Forwarding.write() reports no rejection if an earlier attempt may have succeeded (X1, X2)",
    ],
  },
  X3: {
    what: "Request ids: a repeated request has its effect once, or is refused as too old",
    tests: [
      "a request id is remembered for a minute, and a later repeat is refused (X3)",
      "a lookup with a note decides against a write that comes later, but not one that came before (X3)",
    ],
  },
  T1: {
    what: "Replicated time goes back only by a reset, and no single clock can move it",
    tests: [
      "Time never goes back, survives a restart, and ignores invalid values (T1, Q9)",
      "ProposedTime is the lower median, so one wrong clock has no effect (T1)",
      "ProposedTime finds an agreement only among the recent clocks of a majority (T1)",
      "TimeReset sets the time back once the clocks have agreed for some seconds (T1)",
      "TimeReset leaves a small step back of the clocks alone (T1)",
      "the time returns once a majority's clocks are right, and stays under an earlier leader (T1)",
    ],
  },
  N1: {
    what: "Control traffic never waits behind bulk traffic; any committed entry can be delivered",
    tests: [
      "PeerNetwork: a heartbeat overtakes entries that were sent before it",
      "PeerNetwork.send() delivers an entry above the gRPC size limit, and small ones around it",
      "OutboundQueue refuses messages beyond its byte or count limit, and accepts more once drained",
      "OutboundStream keeps at most one window in flight on a stalled connection",
      "OutboundStream closes a silent half-open connection, and keeps one that responds",
    ],
  },
  N2: {
    what: "The Raft core refers to index ranges, and the driver fetches the bytes",
    tests: [
      "entriesFetched() resumes sending and applying after storage returned `unavailable`",
      "LogView.fetchNext() reads one range at a time, and a repeated request only once",
      "LogView.fetchNext() alternates between two slow readers",
    ],
  },
  N3: {
    what: "An outgoing snapshot is a shared, resumable file, and the log after it is retained",
    tests: [
      "Peers makes one export for all receivers, and deletes it after an idle period (N3)",
      "Peers limits the retained log; after outrunning a receiver it retains more, then throttles writes (N3)",
      "a snapshot that is interrupted at any chunk resumes from there",
      "a chunk corrupted in transit ends the transfer, and is not written",
    ],
  },
  N4: {
    what: "RAM mode: --raft-snap and POST /snapshot override the amortized rule",
    tests: [
      "Compaction waits only for the entry count if the operator has set it (N4)",
      "Compaction.snapshot() writes the snapshot record before deleting the log and old generations",
    ],
    lacks: "a fresh snapshot for a follower that lags by more than the size of the database: it " +
      "receives log entries as long as the log still has them",
  },
  N5: {
    what: "An idle read replica costs little traffic, and serves as before",
    tests: [
      "an idle read replica gets few heartbeats, and still serves transactions and fresh reads (N5)",
    ],
  },
  F1: {
    what: "Feature levels: no newer format is written until every member can read it",
    tests: [
      "An entry from a newer build stops the node instead of producing a result",
      "RequestRouter.executeForwarded() rejects a command that this build cannot decode, which would stop every node (F1)",
      "checkCommand() refuses versions, kinds and flags of newer builds",
      "a log in a newer format is refused with an error that says so",
      "buildRefusal() refuses a release before 0.8, whatever the flags (F1)",
      "A leader takes no client's write until it has applied the lowest level, and the one that its peers announce (F1)",
    ],
  },
  F2: {
    what: "Interactive transactions: a lock prevents conflicts, and the commit's entry is verified",
    tests: [
      "A transaction's writes are visible only to itself, and the commit makes the same writes (F2)",
      "A write that bypasses the lock fails the transaction, before its commit or in its entry (F2)",
      "Without the lock, a commit takes effect only if nothing that the transaction read has changed (F2)",
      "WriteLock serves transactions in order of arrival, with all waiting writes between two of them (F2)",
      "a plain write waits for a write transaction, and reads of every level do not (F2, A5)",
      "a read transaction keeps its snapshot, and may go on to write only if its results still hold (F2)",
    ],
  },
  F3: {
    what: "Apply versions: every build applies an entry by the rules of the version stamped on it",
    tests: [
      "The leader stamps an entry with the apply version of the cluster's feature level (F3)",
      "CommandReader accepts apply versions 1 to 9, and refuses 0 and 10 (F3)",
    ],
  },
  F4: {
    what: "Connections: a stream's pragmas and counters travel with its requests and entries",
    tests: [
      "A connection's state is unchanged by its text and its command (F4)",
      "concurrent migrations do not turn on each other's foreign keys, which would delete rows (F4)",
      "a connection begins with foreign keys on, and turns them off for itself alone (F4)",
      "last_insert_rowid() and changes() carry over to the connection's next request (F4)",
    ],
  },
  F5: {
    what: "Relay leases: a transaction loses the lock with its client's node",
    tests: ["A transaction through a follower, and an admin call, when a node is lost"],
  },
  F6: {
    what:
      "Concurrent transactions are serializable without the lock, also in their rowids and times",
    tests: [
      "concurrent transactions allow no anomaly, and fail at the commit or at their next statement (F6)",
      "inserts of concurrent, locked and plain writers commit side by side, in a serial order (F6)",
      "random groups of transactions end as some serial order on plain SQLite (F6)",
    ],
  },
  F7: {
    what:
      "A transaction continues on the next leader if its results are the same, and commits once",
    tests: [
      "Transactions continue when the leader is lost",
      "A baton grants no permission, and belongs to its user and database",
      "a leadership transfer and a killed leader end a transaction with SQLITE_BUSY only if its results have changed (F7)",
      "A reserved WriteLock goes to an interrupted transaction first, or to the others after a moment (F7)",
    ],
  },
};
