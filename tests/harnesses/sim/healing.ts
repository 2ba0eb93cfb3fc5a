/**
 * Liveness checks after the faults end. First a random majority is healed and must commit within 30
 * seconds of simulated time, whatever the other nodes do. Then all nodes are healed and all members
 * must converge. A cluster that is safe only because it makes no progress fails here.
 */
import { checkSerialRun, SERIAL_TABLES } from "../../support/serial_run.ts";
import { runInBackground } from "../../../src/base/async/background.ts";
import type { NodeId } from "../../../src/base/names/ids.ts";
import { allMembers, isJoint } from "../../../src/raft/membership/configuration.ts";
import type { Clients } from "./clients.ts";
import { OpenDatabases } from "./databases/open_databases.ts";
import { isQuorum } from "./history.ts";
import { DISK_BYTES } from "./machine.ts";
import { doneTwice } from "./sql_commands.ts";
import { SqliteDatabase } from "./sqlite_database.ts";
import type { World } from "./world.ts";

/** Liveness (G1): a healed majority commits within this much simulated time. */
const COMMIT_MS_MAX = 30_000;

/** Deadline for all members to converge. Snapshots may have to be taken and sent one at a time. */
const CONVERGE_MS_MAX = 90_000;

const LOOK_MS = 100;

/** Advances simulated time. Returns false once there is a violation. */
export type Advance = (untilMs: number) => boolean;

/**
 * Heals the cluster and checks liveness. Returns on success or once a violation is recorded.
 * Without pre-vote, progress is not guaranteed while a removed node runs: it raises the other
 * nodes' terms as fast as they do, and, as in etcd, the Raft core then ignores candidates with
 * older terms.
 */
export function heal(
  world: World,
  clients: Clients,
  { advance, checkGroup }: { advance: Advance; checkGroup: (group: readonly NodeId[]) => void },
): void {
  const { judge } = world;
  if (world.options.raft.preVote === false) return;
  const majority = chooseMajority(world);
  calm(world, majority);
  world.trace.note("healed_majority", 0, majority ?? []);
  if (!commits(world, clients, { advance, withinMs: COMMIT_MS_MAX })) {
    judge.fail(`a healed majority (${majority ?? "all"}) does not commit: ${describe(world)}`);
  }
  if (majority !== undefined && !world.hasDiverged) checkGroup(majority);
  if (judge.violation !== undefined) return;
  calm(world, undefined);
  world.trace.note("healed_all", 0);
  if (!world.hasDiverged) checkGroup([...world.machines.keys()].filter((id) => !isGone(world, id)));
  // If the correct state cannot be determined, no snapshot is sent, and nodes that need one stay
  // behind.
  if (!converges(world, clients, advance) && isTold(world)) {
    judge.fail(`the healed cluster does not come to one state: ${describe(world)}`);
  }
  compareDatabases(world);
  compareTaints(world);
}

/** A majority that must commit on its own; undefined (all nodes) during a membership change. */
function chooseMajority(world: World): readonly NodeId[] | undefined {
  if (!world.isSettled) return undefined;
  const chance = world.stream("majority");
  const { voters, learners } = world.configuration;
  const sound = voters.filter((id) => !isGone(world, id));
  const chosen = new Set(sound);
  for (const id of sound) {
    const without = (other: NodeId): boolean => other !== id && chosen.has(other);
    if (chance.happens(0.6) && isQuorum(world.configuration, without)) chosen.delete(id);
  }
  return [...chosen, ...learners.filter(() => chance.happens(0.5))];
}

function isGone(world: World, id: NodeId): boolean {
  return world.machines.get(id)?.isLost !== false;
}

/** Ends all faults within `group`. All other nodes are partitioned away or killed. */
function calm(world: World, group: readonly NodeId[] | undefined): void {
  const { network, machines } = world;
  world.isCalm = true;
  network.isPerfect = true;
  network.healAll();
  const members = allMembers(world.configuration);
  for (const machine of machines.values()) {
    machine.ioErrorsUntilMs = 0;
    machine.slowUntilMs = 0;
    machine.stalledUntilMs = 0;
    machine.lagsUntilMs = 0;
    machine.sickness = undefined;
    machine.crashAtOperation = undefined;
    machine.disk.capacityBytes = DISK_BYTES;
    if (members.includes(machine.id)) machine.isRetired = false;
    const isIn = group === undefined || group.includes(machine.id);
    if (isIn) world.restart(machine);
    else {
      for (const other of machines.keys()) {
        network.cut(machine.id, other);
        network.cut(other, machine.id);
      }
    }
  }
}

/** Whether a write is acknowledged in time. */
export function commits(
  world: World,
  clients: Clients,
  { advance, withinMs }: { readonly advance: Advance; readonly withinMs: number },
): boolean {
  const endMs = world.timeline.nowMs + withinMs;
  let isAcked = false;
  let isTrying = false;
  while (!isAcked && world.timeline.nowMs < endMs) {
    const leader = world.leader();
    if (!isTrying && leader !== undefined) {
      isTrying = leader.enter((node) => {
        const write = clients.write(leader, node, { isProbe: true }).then((done) => {
          isAcked = isAcked || done;
          isTrying = false;
        });
        runInBackground(write, (error) => leader.failed(error));
      });
      // A leader that dies or is cut off never answers.
      if (isTrying) {
        world.timeline.after(3000, () => {
          isTrying = false;
        });
      }
    }
    if (!advance(world.timeline.nowMs + LOOK_MS)) return true;
  }
  return isAcked;
}

function converges(world: World, clients: Clients, advance: Advance): boolean {
  const endMs = world.timeline.nowMs + CONVERGE_MS_MAX;
  while (world.timeline.nowMs < endMs) {
    if (!commits(world, clients, { advance, withinMs: COMMIT_MS_MAX })) return false;
    if (!advance(world.timeline.nowMs + 500)) return true;
    if (isConverged(world) && areTaintsGone(world)) return true;
  }
  return false;
}

/**
 * Whether the states never diverged, or a majority of all voters holds the same state, so that
 * diverged replicas can be identified. A node that is quarantined or needs a snapshot does not
 * count, whatever its file holds: it never reaches an index at which states are compared, and the
 * consistency check (V1) allows no snapshot while the correct state is unknown. A majority that may be one
 * node and its copies proves nothing (V4).
 */
function isTold(world: World): boolean {
  if (!world.hasDiverged) return true;
  const { voters } = world.configuration;
  const firstIndex = firstIndexOfLeader(world);
  const comparable = allMembers(world.configuration).flatMap((id) => {
    const machine = world.machines.get(id);
    const state = machine?.process?.database?.state;
    if (isGone(world, id) || machine?.isQuarantined === true) return [];
    if (state === undefined || state.index + 1 < firstIndex) return [];
    const isCopy = machine?.process?.replicas?.isCopy === true;
    return [{ isVoter: voters.includes(id), taint: state.taint, isCopy }];
  });
  const groups = [...Map.groupBy(comparable, ({ taint }) => taint).values()];
  const majority = groups.find((group) =>
    group.filter(({ isVoter }) => isVoter).length * 2 > voters.length
  );
  const witnesses = (group: typeof comparable) =>
    Math.max(1, group.filter(({ isCopy }) => !isCopy).length);
  return majority !== undefined &&
    groups.every((group) => group === majority || witnesses(group) < witnesses(majority));
}

/** The first index from which the leader can replicate its log. */
function firstIndexOfLeader(world: World): number {
  const rafts = [...world.machines.values()].flatMap(({ process }) =>
    process?.node?.loop.raft ?? []
  );
  const leaders = rafts.filter(({ role }) => role === "leader");
  leaders.sort((left, right) => right.term - left.term);
  return leaders[0]?.state.log.firstIndex ?? 1;
}

/** Quarantine (V2): every member has the majority's state again and serves requests. */
function areTaintsGone(world: World): boolean {
  if (!isTold(world)) return true;
  const members = allMembers(world.configuration).filter((id) => !isGone(world, id));
  const taints = members.map((id) => world.machines.get(id)?.process?.database?.state.taint);
  return new Set(taints).size === 1 &&
    members.every((id) => world.machines.get(id)?.isQuarantined === false);
}

function compareTaints(world: World): void {
  if (world.judge.violation !== undefined || areTaintsGone(world)) return;
  world.judge.fail(`states differ and are not renewed: ${describe(world)}`);
}

/** Whether all members that are not lost have applied all committed entries. */
function isConverged(world: World): boolean {
  const { configuration } = world;
  if (isJoint(configuration)) return false;
  return allMembers(configuration).every((id) => {
    if (isGone(world, id)) return true;
    const { node, database } = world.machines.get(id)?.process ?? {};
    const lacksFile = database instanceof OpenDatabases &&
      database.paths.keys().some((each) => !database.isIntact(each));
    return (!lacksFile || world.hasDiverged) &&
      node?.loop.applyQueue.appliedIndex === world.judge.history.commitMax;
  });
}

/** Checks row by row that replicas at the same index hold the same data, that of a serial run. */
function compareDatabases(world: World): void {
  const texts = new Map<string, NodeId>();
  let first: number | undefined;
  for (const id of allMembers(world.configuration)) {
    const { database } = world.machines.get(id)?.process ?? {};
    if (!(database instanceof SqliteDatabase) || isGone(world, id)) continue;
    first ??= database.state.index;
    if (database.state.index === first) texts.set(database.text, id);
    const twice = doneTwice(database.text);
    if (twice.length > 0) world.judge.fail(`node ${id} has done more than once: ${twice}`);
    const hasAll = database.state.index === world.judge.history.commitMax;
    if (!hasAll || !world.transactions.some(({ outcome }) => outcome === "done")) continue;
    world.count("serialRuns");
    const [anomaly] = checkSerialRun(
      world.transactions,
      SERIAL_TABLES.map((sql) => database.rowsOf(sql)),
    );
    if (anomaly !== undefined) world.judge.fail(`node ${id}: ${anomaly}`);
  }
  if (texts.size > 0) world.count("databasesCompared");
  if (texts.size < 2) return;
  world.judge.fail(`databases differ:\n${[...texts].map(([text, id]) => `node ${id}: ${text}`)}`);
}

function describe(world: World): string {
  const lines = [...world.machines.values()].map((machine) => {
    const raft = machine.process?.node?.loop.raft;
    const flags = [
      machine.isLost ? "lost" : "",
      machine.isRetired ? "retired" : "",
      machine.isSuspect ? "suspect" : "",
      machine.isQuarantined ? "quarantined" : "",
      `taint ${machine.process?.database?.state.taint}`,
    ].join(" ");
    if (raft === undefined) return `${machine.id}: down ${flags}`;
    const { log } = raft.state;
    return `${machine.id}: ${raft.role} term ${raft.term} leader ${raft.leader} log ` +
      `${log.firstIndex}-${log.lastIndex} commit ${log.commit} applied ${log.applied} ` +
      `voters ${raft.configuration.voters}/${raft.configuration.votersOutgoing} ${flags}`;
  });
  return `\n  ${lines.join("\n  ")}`;
}
