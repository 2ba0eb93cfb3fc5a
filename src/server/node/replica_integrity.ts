/**
 * Wires up the consistency check (V1), which compares this node's database with the other replicas,
 * and quarantine (V2), which replaces a diverged one. Also holds their log messages and status.
 */
import { FatalError, notLeader, OperatingError } from "../../base/errors/errors.ts";
import { logIndex, type NodeId } from "../../base/names/ids.ts";
import { ageSeconds } from "../../node/upkeep/integrity/state_scrubber.ts";
import type { MemberWrites } from "../../node/member/write/member_writes.ts";
import { counter, gauge } from "../../base/telemetry/prometheus.ts";
import type { StatusTree } from "../../base/telemetry/status_tree.ts";
import { MixedBuilds } from "../../node/upkeep/integrity/mixed_builds.ts";
import type { Peers } from "../../node/member/peers.ts";
import type { StateDigest } from "../../node/ports/integrity.ts";
import type { StateMachinePort } from "../../node/ports/state_machine.ts";
import {
  Quarantine,
  type QuarantineChange,
  type QuarantineOptions,
} from "../../node/upkeep/integrity/quarantine.ts";
import {
  QUARANTINE_REASONS,
  type QuarantineCause,
} from "../../node/member/health/replica_health.ts";
import { NO_HEALTHY_REPLICA_ADVICE } from "../../node/upkeep/integrity/quarantine_census.ts";
import { type ReplicaAlarm, ReplicaWatch } from "../../node/upkeep/integrity/replica_watch.ts";
import { sendDatabaseCopy } from "../../node/upkeep/integrity/reseed_source.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import type { ReportDigestRequest } from "../../transport/rpc/peer_calls.ts";
import type { PeerPort } from "../network/peer_port.ts";

/** The interval between consistency checks (V1). */
const COMPARE_INTERVAL_MS = 20_000;

/** How long the leader waits for the members' digests once it has its own. */
const COMPARE_WAIT_MS = 15_000;

/** Timeout for reporting a digest or requesting a snapshot. */
const REPLICA_CALL_MS_MAX = 5_000;

/** Timeout for asking another voter whether it is quarantined. */
const QUARANTINE_POLL_MS_MAX = 1_000;

const TIMES = { intervalMs: COMPARE_INTERVAL_MS, waitMs: COMPARE_WAIT_MS };
const QUARANTINE_POLL_TIMEOUT = { timeoutMs: QUARANTINE_POLL_MS_MAX };
const REPORT_TIMEOUT = { timeoutMs: REPLICA_CALL_MS_MAX };

const UNDECIDED_STOP =
  "Stopping because of --on-divergence=stop: replicas have diverged and no majority agrees on the data; " +
  "start the nodes with --on-divergence=serve to read the data of each one";

const QUARANTINED: Readonly<Record<QuarantineCause, string>> = {
  diverged:
    "This node's database differs from the other replicas; it is quarantined and serves no reads until it is re-seeded",
  corrupt:
    "This node found a corrupt file; it is quarantined and serves no reads until it is re-seeded",
  missed_load:
    "This node did not receive the file of a load; it is catching up, and is quarantined until it has copied the leader's database",
};

const MISSED =
  "This node has missed consistency checks for minutes: its database is too large for the current write rate " +
  "and the available free space";

const GIVEN_UP =
  "This node is serving reads again although its database may be wrong: no healthy majority is left";

const UPGRADE_BEGUN =
  "A rolling upgrade is in progress; replicas are compared more often until all members run one build";

const UPGRADE_ENDED =
  "Rolling upgrade complete: all members run one build, and the replicas are equal";

const TIE_BREAK =
  "Replicas differ and no majority agrees on the data; during an upgrade the leader's database counts, and one " +
  "member at a time is re-seeded from it";

const UPGRADE_CAUSE = "probably different builds, which computed different results for a write";

export interface ReplicaIntegrityOptions
  extends Omit<QuarantineOptions, "requestDatabaseCopy" | "isMemberQuarantined" | "onChanged"> {
  readonly writes: MemberWrites;
  readonly peers: Peers;
  readonly port: PeerPort;
  readonly stateMachine: StateMachinePort;
  readonly logger: Logger;
  /** What a node does when replicas diverge and no majority agrees. */
  readonly onDivergence: "serve" | "stop";
}

/** One per node. Must be created before the node starts. */
export class ReplicaIntegrity {
  readonly watch: ReplicaWatch;
  readonly quarantine: Quarantine;
  readonly #builds: MixedBuilds;
  readonly #options: ReplicaIntegrityOptions;

  constructor(options: ReplicaIntegrityOptions) {
    this.#options = options;
    const { status, members, writes, leadership, apply, runExclusive, onHealthChanged } = options;
    const { health, store, log, stateMachine, peers, clock, onFatal } = options;
    this.quarantine = new Quarantine({
      status,
      members,
      leadership,
      apply,
      runExclusive,
      health,
      store,
      log,
      stateMachine,
      peers,
      clock,
      onHealthChanged,
      onFatal,
      isMemberQuarantined: (member) => this.#isOut(member),
      requestDatabaseCopy: (source, indexMin) =>
        this.#call(source, { kind: "send_state", indexMin }),
      onChanged: (change) => this.#logQuarantineChange(change),
    });
    this.#builds = this.#makeBuilds();
    this.watch = new ReplicaWatch({
      status,
      members,
      writes,
      stateMachine,
      health,
      clock,
      onFatal,
      times: TIMES,
      builds: this.#builds,
      isAlive: (member) => options.port.isConnected(member),
      report: (leader, { index, resultChain, content, isCopy }) => {
        const { isUpgrading } = this.#builds;
        return this.#call(leader, {
          kind: "report_digest",
          index,
          resultChain,
          content,
          isUpgrading,
          isCopy,
        });
      },
      onAlarm: (alarm) => this.#logAlarm(alarm),
      onMissed: (count) => options.logger.error(MISSED, { comparisons: String(count) }),
      onDiverged: (found) => this.quarantine.begin(found),
      onCopyConfirmed: (index) => this.quarantine.onCopyConfirmed(index),
      onUndecided: () => {
        if (options.onDivergence === "stop") onFatal(new FatalError(65, UNDECIDED_STOP));
      },
    });
    const { quarantine } = health.record;
    if (quarantine !== undefined) {
      this.#logQuarantineChange({ kind: "entered", index: logIndex(quarantine.index) });
    }
  }

  #makeBuilds(): MixedBuilds {
    const { status, members, health, port, logger, onDivergence } = this.#options;
    return new MixedBuilds({
      self: status.id,
      configuration: () => members.configuration,
      health,
      buildOf: (member) =>
        member === status.id ? port.identity.build.fingerprint : port.peer(member)?.fingerprint,
      isAlive: (member) => port.isConnected(member),
      mayBreakTies: onDivergence === "serve",
      setUpgrading: (state) => {
        this.quarantine.setUpgrading(state);
        logger.warn(state.isUpgrading ? UPGRADE_BEGUN : UPGRADE_ENDED, {
          builds: this.#buildsText(),
        });
      },
    });
  }

  /** Handles a member's digest report. @throws {OperatingError} `not_leader`. */
  onReport(from: NodeId, report: ReportDigestRequest): void {
    const { index, resultChain, content, isUpgrading, isCopy } = report;
    if (!this.#options.status.isLeader) throw notLeader();
    if (isUpgrading === true) this.#builds.begin();
    this.watch.onReport(
      from,
      { index: logIndex(index), resultChain, content, isCopy } satisfies StateDigest,
    );
  }

  /**
   * Handles a member's request to be re-seeded from this node's database.
   * @throws {OperatingError} `not_leader`, `not_ready`, `conflict`.
   */
  async sendState(to: NodeId, indexMin: number): Promise<void> {
    const { status, writes, peers } = this.#options;
    // On an idle cluster, add an entry: the snapshot would not be ahead of the member otherwise.
    if (status.isLeader && status.appliedIndex < indexMin) await writes.barrier();
    sendDatabaseCopy({ status, peers }, { to, indexMin: logIndex(indexMin) });
  }

  /** For /status. */
  status(): StatusTree {
    const { health } = this.#options;
    const { last, alarmCount } = this.watch;
    const { isQuarantined, quarantineCause: cause } = health;
    return {
      alarms: alarmCount,
      compared_at: last === undefined ? "" : new Date(last.wallMs).toISOString(),
      compared_index: last?.index ?? 0,
      compared_members: last?.reportCount ?? 0,
      diverged: this.#namesOf([...health.diverged]),
      is_unconfirmed_copy: health.record.copyIndex !== undefined,
      missed_comparisons: this.watch.missedCount,
      state: isQuarantined ? "quarantined" : health.isUndecided ? "undecided" : "ok",
      upgrade: this.#builds.isMixed ? "mixed" : this.#builds.isUpgrading ? "comparing" : "none",
      verified_age_seconds: ageSeconds(this.watch.verifiedAgeMs),
      ...(cause !== undefined
        ? {
          reason: QUARANTINE_REASONS[cause],
          renewal: this.quarantine.step,
          renewal_error: this.quarantine.lastError ?? "",
        }
        : {}),
      ...(health.hasNoHealthyReplica ? { advice: NO_HEALTHY_REPLICA_ADVICE } : {}),
    };
  }

  /** For /metrics. */
  metricsText(): string {
    const { isQuarantined, isUndecided, diverged } = this.#options.health;
    const { alarmCount, missedCount, last } = this.watch;
    return [
      counter("dust_replica_alarms_total", alarmCount, "Replica divergence alarms"),
      gauge(
        "dust_replica_compared_index",
        last?.index ?? 0,
        "Log index of the last consistency check",
      ),
      gauge(
        "dust_replica_comparisons_missed",
        missedCount,
        "Consecutive consistency checks that this node missed",
      ),
      gauge("dust_replica_diverged", diverged.size, "Members whose database has diverged"),
      gauge("dust_replica_quarantined", isQuarantined ? 1 : 0, "Whether this node is quarantined"),
      gauge(
        "dust_replica_undecided",
        isUndecided ? 1 : 0,
        "Whether replicas differ and no majority agrees",
      ),
      gauge(
        "dust_replica_verified_age_seconds",
        ageSeconds(this.watch.verifiedAgeMs),
        "Time since all rows were last found equal to the majority's; -1 if unknown",
      ),
    ].join("");
  }

  async #call(
    member: NodeId,
    request: Parameters<PeerPort["call"]>[1],
  ): Promise<void> {
    const { members, port } = this.#options;
    const row = members.row(member);
    const address = row === undefined ? port.addressOfLeader(member) : port.addressOf(row);
    if (address === undefined) throw notLeader();
    await port.call(address, request, REPORT_TIMEOUT);
  }

  async #isOut(member: NodeId): Promise<boolean | "damaged"> {
    const address = this.#options.members.row(member)?.raftAddress;
    if (address === undefined) throw new OperatingError("not_ready", "no such member");
    const { port } = this.#options;
    const response = await port.call<"identify">(
      address,
      { kind: "identify" },
      QUARANTINE_POLL_TIMEOUT,
    );
    return response.isQuarantined === true ||
      response.health?.isDefaultDamaged === true && "damaged";
  }

  #namesOf(ids: readonly NodeId[]): readonly string[] {
    return ids.map((id) => this.#options.members.row(id)?.name ?? String(id)).sort();
  }

  /** Such as `a b: FINGERPRINT | c: FINGERPRINT`. */
  #buildsText(): string {
    const groups = Map.groupBy(this.#builds.builds, ([, build]) => build);
    return [...groups].map(([build, members]) =>
      `${this.#namesOf(members.map(([id]) => id)).join(" ")}: ${build}`
    ).join(" | ");
  }

  #logQuarantineChange(change: QuarantineChange): void {
    const { logger, health: { quarantineCause: cause = "diverged" } } = this.#options;
    const status = { index: String(change.index) };
    if (change.kind === "left") {
      logger.warn("This node's database was re-seeded from a snapshot", status);
    } else if (change.kind === "file_found") {
      logger.warn("This node has received the file of the load, and has left quarantine", status);
    } else if (change.kind === "given_up") logger.error(GIVEN_UP, status);
    else if (change.kind === "stranded") logger.error(NO_HEALTHY_REPLICA_ADVICE, status);
    else if (cause === "missed_load") logger.warn(QUARANTINED[cause], status);
    else logger.error(QUARANTINED[cause], status);
  }

  #logAlarm(alarm: ReplicaAlarm): void {
    const { logger } = this.#options;
    const fields = {
      index: String(alarm.index),
      ...(this.#builds.isUpgrading ? { cause: UPGRADE_CAUSE, builds: this.#buildsText() } : {}),
    };
    switch (alarm.kind) {
      case "differs":
        return logger.error("Replicas differ", { ...fields, digests: textOf(alarm.digests) });
      case "results":
        return logger.error("Replicas have the same data but produced different write results", {
          ...fields,
          chains: textOf(alarm.chains),
        });
      case "diverged":
        return logger.error("Replicas differ from the majority", {
          ...fields,
          members: this.#namesOf(alarm.members).join(" "),
        });
      case "tie_break":
        return logger.error(TIE_BREAK, {
          ...fields,
          leader: this.#namesOf([alarm.leader]).join(),
          member: this.#namesOf([alarm.member]).join(),
        });
      case "undecided":
        return logger.error("Replicas differ, and no majority agrees on the data", fields);
    }
  }
}

function textOf(digests: Extract<ReplicaAlarm, { kind: "differs" }>["digests"]): string {
  return digests.map(({ nodeId, digest }) => `${nodeId}:${digest}`).join(" ");
}
