/**
 * The consistency check (V1) and quarantine (V2) in the simulation. The production components are
 * composed as in server/node/replica_integrity.ts, with peer calls that take time, get lost and
 * end with the process. A state diverges when its taint changes: no entry's result depends on the
 * taint, so only a digest of the whole state reveals it.
 */
import { OperatingError } from "../../../src/base/errors/errors.ts";
import type { LogIndex, NodeId } from "../../../src/base/names/ids.ts";
import type { HealthFile } from "../../../src/node/upkeep/integrity/health_file.ts";
import type { Peers } from "../../../src/node/member/peers.ts";
import type { LogPort } from "../../../src/node/ports/log.ts";
import type { StateMachinePort } from "../../../src/node/ports/state_machine.ts";
import { Quarantine } from "../../../src/node/upkeep/integrity/quarantine.ts";
import type { ReplicaHealth } from "../../../src/node/member/health/replica_health.ts";
import { sendDatabaseCopy } from "../../../src/node/upkeep/integrity/reseed_source.ts";
import { ReplicaWatch } from "../../../src/node/upkeep/integrity/replica_watch.ts";
import type { ExposedNode } from "../../../src/node/testing/exposed_node.ts";
import { allMembers } from "../../../src/raft/membership/configuration.ts";
import { callProcess } from "./process_call.ts";
import type { SimProcess } from "./sim_process.ts";
import type { World } from "./world.ts";

const TIMES = { intervalMs: 2_000, waitMs: 1_000 };

/** The components that the process provides. */
export interface SimReplicasParts {
  readonly world: World;
  readonly process: SimProcess;
  readonly node: ExposedNode;
  readonly peers: Peers;
  readonly log: LogPort;
  readonly stateMachine: StateMachinePort;
  readonly health: ReplicaHealth;
  readonly store: HealthFile;
  readonly onFatal: (error: unknown) => void;
}

/** One per process, in runs with divergence or loads. */
export class SimReplicas {
  readonly watch: ReplicaWatch;
  readonly quarantine: Quarantine;
  readonly #parts: SimReplicasParts;

  constructor(parts: SimReplicasParts) {
    this.#parts = parts;
    const { world, process, node, stateMachine, health, onFatal } = parts;
    const { clock } = process;
    const own = process.machine.id;
    this.quarantine = new Quarantine({
      ...parts,
      ...node,
      clock,
      requestDatabaseCopy: (source, indexMin) =>
        this.#call(source, (there) => there.#sendState(own, indexMin)),
      isMemberQuarantined: async (member) => {
        let isOut = false;
        await this.#call(member, (there) => {
          isOut = there.#parts.health.isQuarantined;
        });
        return isOut;
      },
      onChanged: ({ kind, index }) => {
        world.trace.note(`quarantine_${kind}`, own, [index]);
        if (kind === "missed_load" && parts.log.snapshotPoint.index >= index) {
          world.judge.fail(`node ${own} misses the load at ${index}, which it has`);
        }
        if (kind === "missed_load") world.count("loadsMissed");
        else if (kind !== "stranded") world.count(kind === "entered" ? "quarantines" : "renewals");
        if (kind === "entered") this.#inspectQuarantined();
      },
    });
    this.watch = new ReplicaWatch({
      ...node,
      stateMachine,
      health,
      clock,
      times: TIMES,
      isAlive: (member) => world.machines.get(member)?.process !== undefined,
      report: (leader, digest) =>
        this.#call(leader, (there) => {
          if (!there.#parts.node.status.isLeader) {
            throw new OperatingError("not_leader", "not leader");
          }
          there.watch.onReport(own, digest);
        }),
      onAlarm: (alarm) => {
        world.trace.note(`alarm_${alarm.kind}`, own, [alarm.index]);
        world.count("alarms");
        if (!world.hasDiverged) world.judge.fail(`node ${own}: a false alarm (${alarm.kind})`);
      },
      onDiverged: (found) => this.quarantine.begin(found),
      onMissed: (count) => world.trace.note("not_compared", own, [count]),
      onCopyConfirmed: (index) => {
        world.isTaintConfirmed ||= process.database?.state.taint !== 0;
        this.quarantine.onCopyConfirmed(index);
      },
      onUndecided: () => world.count("undecided"),
      onFatal,
    });
    if (world.options.divergenceMs > 0 || world.options.hasDatabases) {
      node.observers.push(this.watch);
    }
    node.observers.push(this.quarantine);
  }

  get isCopy(): boolean {
    return this.#parts.health.record.copyIndex !== undefined;
  }

  /**
   * Quarantine (V2) must never cover a majority of the voters that this node knows of. Nor may copies of a
   * wrong state outvote the right one (V4), unless all voters have agreed on that state before.
   */
  #inspectQuarantined(): void {
    const { world, node, process, health } = this.#parts;
    const { voters, votersOutgoing } = node.loop.members.configuration;
    const wasTainted =
      process.machine.taintedIndex >= (health.record.quarantine?.index || Infinity);
    const isRight = process.database?.state.taint === 0 && !wasTainted && !world.isTaintConfirmed;
    if (isRight && voters.includes(process.machine.id)) {
      world.judge.fail(`node ${process.machine.id} has the right state, and is outvoted`);
    }
    for (const set of [voters, votersOutgoing]) {
      const out = set.filter((id) => world.machines.get(id)?.isQuarantined === true);
      if (set.length === 0 || out.length * 2 < set.length) continue;
      world.judge.fail(`nodes ${out} of ${set} are in quarantine`);
    }
  }

  #sendState(to: NodeId, indexMin: LogIndex): void {
    const { node, peers, world } = this.#parts;
    if (world.isHealingSlow) throw new OperatingError("not_ready", "the copy takes long");
    // A node that does not know its members yet may be called by a former member.
    if (!allMembers(node.loop.members.configuration).includes(to)) return;
    if (node.status.isLeader && node.status.appliedIndex < indexMin) {
      void node.writes.barrier().catch(() => undefined);
      throw new OperatingError("not_ready", "nothing to send yet");
    }
    sendDatabaseCopy({ status: node.status, peers }, { to, indexMin });
    world.count("statesSent");
  }

  #call(to: NodeId, run: (there: SimReplicas) => void): Promise<void> {
    const { world, process } = this.#parts;
    return callProcess({ world, from: process, to }, ({ replicas }) => {
      if (replicas === undefined) throw new OperatingError("not_ready", "store not open");
      run(replicas);
    });
  }
}
