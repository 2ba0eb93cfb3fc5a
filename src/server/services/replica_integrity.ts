/**
 * Wires up the consistency check (V1), which compares this node's database with the other replicas,
 * and quarantine (V2), which replaces a diverged one. Also holds their log messages and status.
 */
import { FatalError, notLeader, OperatingError } from "../../base/errors.ts";
import { logIndex, type NodeId } from "../../base/ids.ts";
import type { MemberRow } from "../../command/member_table.ts";
import type { StatusTree } from "../../telemetry/status_tree.ts";
import type { HealthFile } from "../../node/integrity/health_file.ts";
import { MixedBuilds } from "../../node/integrity/mixed_builds.ts";
import type { Node } from "../../node/node.ts";
import { replicaMetricsText } from "../../node/status/node_metrics.ts";
import type { Peers } from "../../node/peers.ts";
import type { LogPort, StateDigest, StateMachinePort } from "../../node/ports.ts";
import { Quarantine, type QuarantineChange } from "../../node/integrity/quarantine.ts";
import {
  QUARANTINE_REASONS,
  type QuarantineCause,
  type ReplicaHealth,
} from "../../node/integrity/replica_health.ts";
import { NO_HEALTHY_REPLICA_ADVICE } from "../../node/integrity/quarantine_census.ts";
import { type ReplicaAlarm, ReplicaWatch } from "../../node/integrity/replica_watch.ts";
import type { Clock } from "../../os/clock.ts";
import type { Logger } from "../../telemetry/logger.ts";
import { fingerprintOf } from "../../transport/fingerprint.ts";
import type { ReportDigestRequest } from "../../transport/rpc/peer_calls.ts";
import type { PeerPort } from "../peer_port.ts";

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

export interface ReplicaIntegrityOptions {
  readonly node: Node;
  readonly peers: Peers;
  readonly port: PeerPort;
  readonly log: LogPort;
  readonly stateMachine: StateMachinePort;
  readonly health: ReplicaHealth;
  readonly store: HealthFile;
  readonly clock: Clock;
  readonly logger: Logger;
  /** What a node does when replicas diverge and no majority agrees. */
  readonly onDivergence: "serve" | "stop";
  readonly onFatal: (error: unknown) => void;
}

/** One per node. Must be created before the node starts. */
export class ReplicaIntegrity {
  readonly watch: ReplicaWatch;
  readonly quarantine: Quarantine;
  readonly #builds: MixedBuilds;
  readonly #options: ReplicaIntegrityOptions;

  constructor(options: ReplicaIntegrityOptions) {
    this.#options = options;
    const { node, stateMachine, health, clock, onFatal } = options;
    this.quarantine = new Quarantine({
      ...options,
      isMemberQuarantined: (member) => this.#isOut(member),
      requestDatabaseCopy: (leader, indexMin) =>
        this.#call(leader, { kind: "send_state", indexMin }),
      onChanged: (change) => this.#logQuarantineChange(change),
    });
    this.#builds = this.#makeBuilds();
    this.watch = new ReplicaWatch({
      node,
      stateMachine,
      health,
      clock,
      times: TIMES,
      builds: this.#builds,
      isAlive: (member) => options.port.isConnected(member),
      report: (leader, digest) => {
        const { isUpgrading } = this.#builds;
        return this.#call(leader, { kind: "report_digest", ...digest, isUpgrading });
      },
      onAlarm: (alarm) => this.#logAlarm(alarm),
      onMissed: (count) => options.logger.error(MISSED, { comparisons: String(count) }),
      onDiverged: (found) => this.quarantine.begin(found),
      onUndecided: () => {
        if (options.onDivergence === "stop") onFatal(new FatalError(65, UNDECIDED_STOP));
      },
      onFatal,
    });
    node.observe(this.watch);
    node.observe(this.quarantine);
    if (health.isQuarantined) {
      this.#logQuarantineChange({ kind: "entered", index: logIndex(this.#markIndex) });
    }
  }

  #makeBuilds(): MixedBuilds {
    const { node, health, port, logger, onDivergence } = this.#options;
    return new MixedBuilds({
      self: node.id,
      configuration: () => node.loop.configuration,
      health,
      buildOf: (member) =>
        member === node.id
          ? fingerprintOf(port.identity)
          : port.peers().find(({ nodeId }) => nodeId === member)?.fingerprint,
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
  onReport(from: NodeId, { index, resultChain, content, isUpgrading }: ReportDigestRequest): void {
    if (!this.#options.node.isLeader) throw notLeader();
    if (isUpgrading === true) this.#builds.begin();
    this.watch.onReport(
      from,
      { index: logIndex(index), resultChain, content } satisfies StateDigest,
    );
  }

  /**
   * Handles a member's request to be re-seeded from this leader's database.
   * @throws {OperatingError} `not_leader`, `not_ready`, `conflict`.
   */
  async sendState(to: NodeId, indexMin: number): Promise<void> {
    const { node, peers } = this.#options;
    if (!node.isLeader) throw notLeader();
    // On an idle cluster, add an entry: the snapshot would not be ahead of the member otherwise.
    if (node.appliedIndex < indexMin) await node.barrier();
    const { term } = node.loop.raft;
    const isSent = peers.maybeSendState({ from: node.id, to, term, indexMin: logIndex(indexMin) });
    if (!isSent) throw new OperatingError("not_ready", "The snapshot is still being created");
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
      missed_comparisons: this.watch.missedCount,
      state: isQuarantined ? "quarantined" : health.isUndecided ? "undecided" : "ok",
      upgrade: this.#builds.isMixed ? "mixed" : this.#builds.isUpgrading ? "comparing" : "none",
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
    const { health } = this.#options;
    return replicaMetricsText({
      alarmCount: this.watch.alarmCount,
      comparedIndex: this.watch.last?.index ?? 0,
      missedCount: this.watch.missedCount,
      divergedCount: health.diverged.size,
      isQuarantined: health.isQuarantined,
      isUndecided: health.isUndecided,
    });
  }

  get #markIndex(): number {
    return this.#options.health.record.quarantine?.index ?? 0;
  }

  async #call(
    leader: NodeId,
    request: Parameters<PeerPort["call"]>[1],
  ): Promise<void> {
    const row = this.#row(leader);
    if (row === undefined) throw notLeader();
    await this.#options.port.call(this.#options.port.addressOf(row), request, REPORT_TIMEOUT);
  }

  async #isOut(member: NodeId): Promise<boolean> {
    const address = this.#row(member)?.raftAddress;
    if (address === undefined) throw new OperatingError("not_ready", "no such member");
    const { port } = this.#options;
    const response = await port.call<"identify">(
      address,
      { kind: "identify" },
      QUARANTINE_POLL_TIMEOUT,
    );
    return response.isQuarantined === true;
  }

  #row(id: NodeId): MemberRow | undefined {
    return this.#options.node.loop.members.members.find(({ nodeId }) => nodeId === id);
  }

  #namesOf(ids: readonly NodeId[]): readonly string[] {
    return ids.map((id) => this.#row(id)?.name ?? String(id)).sort();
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
