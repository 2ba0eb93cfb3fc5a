/**
 * Planted bugs in the Raft driver: durability ordering, responses to clients, and what is trusted
 * at startup. Some were real bugs that the simulator found; these are marked.
 * Not covered: entries that were read back from disk and replaced since (see
 * node/loop/log/log_view_test.ts). Their newer versions stay in memory until applied, unless the
 * in-memory tail is full, which takes many megabytes. Also not covered: switching to an installed
 * state before its snapshot record is written, since no disk operation lies between the two.
 */
import { bug, type PlantedBug } from "./planted_bug.ts";

export const NODE_BUGS: readonly PlantedBug[] = [
  bug("impaired_leader_stays", "an impaired leader hands over (rule E7)", {
    in: "src/node/member/node.ts",
    find: "    this.#handover.onTick(nowMs);\n",
    replace: "",
  }),
  bug("stuck_transfer_never_ends", "a leader that cannot transfer steps down (rule E7)", {
    in: "src/node/member/health/handover.ts",
    find: "loop.stepDown(successor.id);",
    replace: "return;",
  }),
  bug("waits_not_compared", "disks that are equally slow raise no alarm (rule E7)", {
    in: "src/node/member/health/progress_watch.ts",
    find: " && waitOf(report) * BETTER_FACTOR <= ownMs",
    replace: "",
  }),
  bug("read_shares_a_round_under_way", "the round is asked behind the read (thesis 6.4)", {
    in: "src/node/member/read/read_confirmations.ts",
    find:
      "      this.#queued.push({ deadlineMs: nowMs + timeoutMs, round, indexToSee, resolve, reject });\n",
    replace:
      "      const read = { deadlineMs: nowMs + timeoutMs, round, indexToSee, resolve, reject };\n" +
      "      if (this.#lastRound === this.#endedRound) this.#queued.push(read);\n" +
      "      else this.#asked.push({ ...read, round: this.#lastRound });\n",
  }),
  bug("read_answered_before_confirmation", "a read that runs early waits for its round", {
    in: "src/node/requests/read_requests.ts",
    find: "      known = basis instanceof Promise ? await basis : basis;\n",
    replace: "      if (early !== undefined && basis instanceof Promise) basis.catch(() => {});\n" +
      "      known = early !== undefined ? CONFIRMED : await basis;\n",
  }),
  bug("early_read_never_repeated", "a read that runs early must have seen the confirmed index", {
    in: "src/node/member/read/read_confirmations.ts",
    find: "outcome.index >= (confirmedIndex ?? Infinity)",
    replace: "confirmedIndex !== undefined",
  }),
  bug(
    "early_entry_released_before_fsync",
    "an entry that runs early waits for the disk (rule D1)",
    {
      in: "src/node/loop/apply/apply_queue.ts",
      find: "    this.#stateMachine.pending.holdCommit();\n    this.#send();\n",
      replace:
        "    this.#stateMachine.pending.holdCommit();\n    this.#send();\n    this.onDurable();\n",
    },
  ),
  bug("acknowledged_before_fsync", "nothing is promised before it is on the disk", {
    in: "src/node/loop/log/append_queue.ts",
    find: "    await this.#log.sync({ mayBlock });\n",
    replace: "    for (const work of works) work.onDurable();\n    works = [];\n" +
      "    await this.#log.sync({ mayBlock });\n",
  }),
  bug("never_synced", "entries are synced, not only written", {
    in: "src/node/loop/log/append_queue.ts",
    find: "if (works.some((work) => work.mustSync))",
    replace: "if (works.some((work) => work.entries.length > 0))",
  }),
  bug("installed_configuration_ignored", "a snapshot's configuration is in force (section 7)", {
    in: "src/node/loop/membership/applied_members.ts",
    find: '"members">): void {\n    this.#configuration = configuration;\n',
    replace: '"members">): void {\n',
  }),
  bug("apply_stops_at_an_install", "entries behind a snapshot are applied (rule S2)", {
    in: "src/node/loop/event_loop.ts",
    find: "      this.applyQueue.resumeAt(snapshotPoint.index);\n",
    replace: "",
  }),
  bug("install_without_draining", "apply stands still while a snapshot is installed (rule S2)", {
    in: "src/node/loop/event_loop.ts",
    find: "      await this.applyQueue.drain();\n",
    replace: "",
  }),
  bug("writes_survive_leadership", "a lost leadership ends the waits of its writes", {
    in: "src/node/loop/event_loop.ts",
    find: 'if (wasLeader && state.role !== "leader") {',
    replace: 'if (wasLeader && state.role !== "leader" && state.leader < 0) {',
  }),
  bug("unknown_said_to_be_refused", "refused means that nothing happened", {
    in: "src/node/loop/write/proposals.ts",
    find: 'this.#remove(index)?.reject(new OperatingError("outcome_unknown", text));',
    replace: 'this.#remove(index)?.reject(new OperatingError("not_leader", text));',
  }),
  bug("write_proposed_twice", "a write stands once in the log", {
    in: "src/node/loop/event_loop.ts",
    find: "    batch.forEach((proposal, place) => {\n      this.proposals.place",
    replace: "    const again = this.#entropy.below(50) === 0 ? batch.slice(0, 1) : [];\n" +
      "    for (const { payload } of again) {\n" +
      '      this.#raft.propose([{ kind: "normal", size: payload.length, payload }]);\n    }\n' +
      "    batch.forEach((proposal, place) => {\n      this.proposals.place",
  }),
  bug("answered_before_applied", "a write is answered with its own result", {
    in: "src/node/loop/write/proposals.ts",
    find: "    const proposal = this.#remove(index);\n    if (proposal === undefined) return;",
    replace: "    const proposal = this.#remove(index + 1) ?? this.#remove(index);\n" +
      "    if (proposal === undefined) return;",
  }),
  bug("read_does_not_wait_for_apply", "a read runs once its index is applied (thesis 6.4)", {
    in: "src/node/member/read/member_reads.ts",
    find: "index <= this.#loop.applyQueue.readableIndex\n",
    replace: "index >= 0\n",
  }),
  bug("ready_before_own_term", "a leader serves once an entry of its term is applied (rule E4)", {
    in: "src/node/member/status/node_status.ts",
    find: "this.leaderId !== NO_NODE && this.isOfOwnTerm(this.appliedIndex) &&",
    replace: "this.leaderId !== NO_NODE &&",
  }),
  bug("tail_keeps_replaced_entries", "replaced entries are never applied (figure 7)", {
    in: "src/node/loop/log/entry_tail.ts",
    find: "if (first.index < this.to) this.#truncateFrom(first.index);",
    replace: "if (first.index < this.to) return;",
  }),
  bug("batches_joined_without_replacing", "a later batch replaces what it overlaps (figure 7)", {
    in: "src/node/loop/log/append_queue.ts",
    find:
      "      joined.length = Math.max(0, Math.min(joined.length, first.index - begin.index));\n",
    replace: "      if (first.index < begin.index) joined.length = 0;\n",
  }),
  bug("purged_before_the_marker", "state, marker, purge: in this order", {
    in: "src/node/upkeep/log/compaction.ts",
    find: "    if (!(await this.#saveSnapshotRecord(snapshotPoint))) return false;\n",
    replace: "    await this.#stateMachine.releaseGenerations(snapshotPoint.generation);\n" +
      "    if (!(await this.#saveSnapshotRecord(snapshotPoint))) return false;\n",
  }),
  bug("log_purged_before_the_marker", "state, marker, purge: in this order", {
    in: "src/node/upkeep/log/compaction.ts",
    find: "    if (!(await this.#saveSnapshotRecord(snapshotPoint))) return false;\n" +
      "    await this.#purge",
    replace: "    await this.#log.purge(snapshotPoint.index);\n" +
      "    if (!(await this.#saveSnapshotRecord(snapshotPoint))) return false;\n    await this.#purge",
  }),
  bug("install_forgets_the_vote", "the marker carries the vote record (rule S2)", {
    in: "src/node/loop/event_loop.ts",
    find: "const hardState = { term, vote, commit: snapshot.index };",
    replace: "const hardState = { term, vote: 0 as typeof vote, commit: snapshot.index };",
  }),
  bug("compaction_without_overtaking_check", "an installed snapshot is not taken back (seed 171)", {
    in: "src/node/upkeep/log/compaction.ts",
    find: "      if (isOvertaken) return;\n",
    replace: "",
  }),
  {
    name: "commit_behind_the_state",
    breaks: "a snapshot record's commit index covers its database (rule D2; seed 4)",
    edits: [{
      path: "src/node/loop/event_loop.ts",
      find: "const commit = logIndex(Math.max(log.hardState.commit, stateMachine.applied.index));",
      replace: "const { commit } = log.hardState;",
    }, {
      path: "src/node/loop/log/database_switch.ts",
      find: "commit: logIndex(Math.max(hardState.commit, index))",
      replace: "commit: hardState.commit",
    }],
  },
  bug("change_behind_a_parked_entry", "no change behind what wants a verdict (seed 29)", {
    in: "src/node/loop/membership/membership_gate.ts",
    find: '    if (role === "leader" && log.applied < log.lastIndex) return;\n',
    replace: "",
  }),
  bug("leaving_behind_a_parked_entry", "no change behind what wants a verdict (seed 97)", {
    in: "src/node/loop/event_loop.ts",
    find: "    if (this.#membershipGate.isClosed && !this.proposals.hasUrgent) return;\n",
    replace: "",
  }),
  bug("full_disk_counts_as_written", "what met a full disk is promised to nobody", {
    in: "src/node/loop/log/append_queue.ts",
    find: "      await this.#retryLater();\n",
    replace: "      this.#waiting.splice(0, works.length);\n" +
      "      for (const work of works) work.onDurable();\n      await this.#retryLater();\n",
  }),
  bug("data_is_as_old_as_its_log", "a read that must be fresh is refused where much is missing", {
    in: "src/node/loop/read/data_age.ts",
    find: "{ commit: leaderCommit ?? commit, receivedMs: now.ms }",
    replace: "{ commit: leaderCommit === undefined ? 0 : commit, receivedMs: now.ms }",
  }),
  bug("ready_is_asked_once", "whoever can serve says so", {
    in: "src/node/member/status/missed_entries.ts",
    find: "    } finally {\n      this.#isAsking = false;\n",
    replace: "    } finally {\n      this.#isAsking = !this.isCaughtUp;\n",
  }),
  bug("late_reads_wait_on", "whoever asks has an answer in time", {
    in: "src/node/member/read/member_reads.ts",
    find: "    this.#confirmedWaits.expire(nowMs);\n",
    replace: "",
  }),
  {
    name: "answer_to_an_old_term_is_a_position",
    breaks: "a connected majority commits",
    edits: [{
      path: "src/raft/replication/append_response.ts",
      find: "  if (message.index === NO_INDEX && message.rejection === undefined) return;\n",
      replace: "",
    }, {
      path: "src/node/loop/event_loop.ts",
      find: 'this.receive({ kind: "append", from, to, term, ...position, entries: [] });',
      replace: "",
    }],
  },
  bug("barriers_pass_the_lock_queue", "a transaction gets the lock beside strong reads (A5)", {
    in: "src/node/member/write/member_writes.ts",
    find: "    if (this.lock.isClosed) {\n",
    replace: "    if (this.lock.isGranted) {\n",
  }),
  bug("writes_pass_the_lock", "nothing is written while a transaction has the lock (F2)", {
    in: "src/node/member/write/member_writes.ts",
    find: "if (!lock.holdsWrites) return this.#proposePlain(proposal, waitMs);",
    replace: "if (waitMs > 0) return this.#propose(proposal, waitMs);",
  }),
  bug("weak_reads_ask_nobody", "a leader must be followed to answer weak reads alone (rule E4)", {
    in: "src/node/member/read/member_reads.ts",
    find: "? this.#loop.leaseEndMs : -Infinity;",
    replace: "&& this.#loop.leaseEndMs > 0 ? Infinity : -Infinity;",
  }),
  {
    name: "weak_reads_trust_election_timeout",
    breaks: "a weak read needs a lease, and Dust 0.7.0 had none (rule E4)",
    edits: [{
      path: "src/node/loop/read/leader_lease.ts",
      find: "nowMs + leaseMs * RELIED_SHARE",
      replace: "nowMs + 800",
    }, {
      path: "src/node/loop/read/lease_promise.ts",
      find: "if (leftMs <= 0) return false;",
      replace: "if (leftMs < Infinity) return false;",
    }],
  },
  bug("candidate_ignores_its_promise", "a candidate's own vote waits for its promise (rule E3)", {
    in: "src/node/loop/event_loop.ts",
    find: "    if (this.#promise.maybeHold(message)) return;\n",
    replace: "",
  }),
  bug("votes_ignore_promises", "no election ends during a lease (rule E3)", {
    in: "src/node/loop/read/lease_promise.ts",
    find: "if (leftMs <= 0) return false;",
    replace: "if (leftMs < Infinity) return false;",
  }),
];
