/** The observers that tell the operator, in the log, what happens to a node and its cluster. */
import { formatDuration } from "../../base/formats/duration.ts";
import { isPoisonAbort, refusalReason } from "../../base/errors/error_reasons.ts";
import { nodeId } from "../../base/names/ids.ts";
import { type Impairment, IMPAIRMENTS } from "../../node/member/health/impairment.ts";
import type { Members } from "../../node/loop/membership/applied_members.ts";
import type { Node, NodeObserver } from "../../node/member/node.ts";
import type { LogPort } from "../../node/ports/log.ts";
import { CommitStall } from "../../node/upkeep/status/commit_stall.ts";
import { LeaderChanges } from "../../node/upkeep/status/leader_changes.ts";
import { LeaderlessAlarm } from "../../node/upkeep/status/leaderless_alarm.ts";
import { LongWrites } from "../../node/upkeep/status/long_writes.ts";
import { MemberAlarm, type MemberReachability } from "../../node/upkeep/status/member_alarm.ts";
import { TimeReset, type TimeResetOptions } from "../../node/upkeep/membership/time_reset.ts";
import type { PeerPort } from "../network/peer_port.ts";
import { crash } from "../process/crash.ts";
import type { ProcessParts } from "./process_parts.ts";
import { NO_NODE } from "../../raft/types.ts";

const NO_LEADER =
  "No leader, so writes are unavailable: a majority of the voters must be up and connected; if they are " +
  "permanently lost, run dust recover";

const BUILD_REFUSED =
  "No leader, because this node and other members refuse each other's builds; no data is lost: start this node with " +
  "the build that the others run, or a later release";

const NOT_CONTACTED =
  "No leader has contacted this node, although it can reach all other members: check that its advertised address is " +
  "reachable and matches its certificate, and see the other members' logs";

const TIME_AHEAD =
  "The time that writes see is ahead of the voters' clocks, and cannot be reset yet; check the clocks";

const CLOCKS_DISAGREE = "the clocks of a majority do not agree, or were never set";

const TIME_RESET =
  "The time that writes see was ahead of the voters' clocks, and has been reset; rows written meanwhile keep the wrong time";

interface Sources
  extends
    Pick<ProcessParts, "config" | "clock" | "logger" | "database">,
    Pick<Node, "status" | "members" | "leadership" | "links" | "gauges" | "apply"> {
  readonly log: LogPort;
  readonly port: PeerPort;
  readonly isRemoved: () => boolean;
}

/** All other members, each with the reason if it is not connected. */
export function otherMembers(port: PeerPort, members: Members): readonly MemberReachability[] {
  return members.others.map((row) => {
    const { name } = row;
    const address = port.addressOf(row);
    if (port.isConnected(nodeId(row.nodeId))) return { name, address, reason: undefined };
    return { name, address, reason: port.peer(row.nodeId)?.lastError || "no response" };
  });
}

export function makeAlarms(sources: Sources): readonly NodeObserver[] {
  const { status, members, port, clock, logger, isRemoved } = sources;
  const others = (): readonly MemberReachability[] => otherMembers(port, members);
  return [
    new MemberAlarm({
      members: others,
      warn: ({ name, address, reason }) => {
        if (reason === undefined) logger.warn("Member is reachable again", { name, address });
        else logger.warn("Member is unreachable", { name, address, reason });
      },
    }),
    impairmentLog(sources),
    new LeaderChanges({
      status,
      clock,
      onChange: ({ leaderId, previousId, leaderlessMs }) => {
        // Undefined on a node that has just joined and does not know the members yet.
        const leader = members.row(leaderId)?.name;
        const fields = { leader, term: status.term, leaderlessMs };
        if (previousId === NO_NODE || previousId === leaderId) {
          return logger.info("Cluster has a leader", fields);
        }
        logger.warn("The leader has changed", {
          ...fields,
          previous: members.row(previousId)?.name,
        });
      },
    }),
    new LeaderlessAlarm({
      status,
      isRemoved,
      warn: () => {
        const missing = others().filter(({ reason }) => reason !== undefined)
          .map(({ name, address, reason }) => `${name} at ${address}: ${reason}`).join("; ");
        // With an unrelated build, a wrong -raft-adv-addr or a certificate for another host no member
        // is lost, and suggesting dust recover would do harm.
        if (refusalReason(missing, status.id) === "build") logger.warn(BUILD_REFUSED, { missing });
        else if (missing !== "") logger.warn(NO_LEADER, { missing });
        else logger.warn(NOT_CONTACTED, { advertised: port.identity.raftAddress });
      },
    }),
  ];
}

export function makeTimeReset(
  sources: Sources & Pick<TimeResetOptions, "writes" | "onFatal">,
): TimeReset {
  const { status, gauges, writes, logger, onFatal } = sources;
  return new TimeReset({
    status,
    gauges,
    writes,
    onFatal,
    onReset: (aheadMs) => logger.warn(TIME_RESET, { aheadMs: `${aheadMs}` }),
    warn: (aheadMs, cause) =>
      logger.warn(TIME_AHEAD, { reason: cause?.message ?? CLOCKS_DISAGREE, aheadMs: `${aheadMs}` }),
  });
}

export function makeCommitStall(sources: Sources): CommitStall {
  const { status, members, leadership, gauges, links, logger } = sources;
  return new CommitStall({
    status,
    members,
    leadership,
    gauges,
    links,
    onStall: (reason) => logger.warn("The leader cannot commit, so writes wait", { reason }),
    onEnd: () => logger.warn("The leader commits again"),
  });
}

export function makeLongWrites(
  { config, apply, log, clock, logger, database: { named } }: Sources,
): LongWrites {
  return new LongWrites({
    applyQueue: apply,
    log,
    clock,
    maxWriteMs: config.raft.maxWriteMs,
    nameOf: (id) => named.nameOf(id),
    onFatal: crash,
    onSlow: ({ index, limitMs, database }) => {
      if (limitMs === undefined) {
        return logger.warn("A long write holds up other writes; it cannot be canceled", {
          index,
          database,
        });
      }
      const advice =
        `see it with GET /running-write, cancel it with DELETE /running-write?index=${index}`;
      logger.warn(`A long write holds up other writes; ${advice}`, {
        index,
        limit: formatDuration(limitMs),
        database,
      });
    },
    onAborted: ({ index, reason, database }) => {
      // The crash-loop breaker (A4b) logs its aborts itself.
      if (!isPoisonAbort(reason)) {
        logger.warn("Aborted a long write", { index, reason, database });
      }
    },
  });
}

function impairmentLog({ config, members, gauges, logger }: Sources): NodeObserver {
  const { mode, ramDirectory } = config.storage;
  const fields = {
    data: config.dataDirectory,
    ...(mode === "ram" && ramDirectory !== undefined ? { memory: ramDirectory } : {}),
  };
  let last: Impairment | undefined;
  return {
    onImpairment: (cause) => {
      if (last === "disk_full" && gauges.hasFreeSpace) {
        logger.warn("Disk space is available again; this node can accept writes", fields);
      } else if (cause === undefined) logger.warn("This node has recovered", { cause: last });
      last = cause;
      if (cause === undefined) return;
      const { isStall, text } = IMPAIRMENTS[cause];
      if (cause === "disk_full") {
        logger.error("Out of disk space; this node cannot accept writes", fields);
      } else if (isStall) logger.error(`This node is stalled: ${text}`, { cause });
      else logger.warn(`This node is slow: ${text}`, { cause });
    },
    onHandover: (member, cause) => {
      const to = members.row(member)?.name;
      const successor = cause === "priority" ? "a node with a higher priority" : "a healthier node";
      logger.warn(`Transferring leadership to ${successor}`, { to, cause });
    },
  };
}
