/** Wires up loads (S6) and healing (V3): the calls between nodes, and the switch to a loaded file. */
import type { NodeId } from "../../base/names/ids.ts";
import type { LeaderCalls } from "../../node/requests/forwarding/forwarding.ts";
import { serveHealing } from "../../node/upkeep/healing/copy_source.ts";
import { Healer, type HealerOptions } from "../../node/upkeep/healing/healer.ts";
import { logHealing } from "../../node/upkeep/healing/healing_status.ts";
import type { ReplicaHealth } from "../../node/member/health/replica_health.ts";
import { type CallMember, SILENCE_MS_MAX } from "../../node/ports/load_calls.ts";
import { LoadSwitch, type LoadSwitchOptions } from "../../node/requests/load/load_switch.ts";
import { Loads, type LoadsOptions } from "../../node/requests/load/loads.ts";
import type { HistoryPort } from "../../node/ports/history.ts";
import type { MemberReads } from "../../node/member/read/member_reads.ts";
import type { StateMachine } from "../../state_machine/main/state_machine.ts";
import type { Logger } from "../../base/telemetry/logger.ts";

const NO_BYTES = new Uint8Array(0);

interface LoadParts
  extends
    Pick<LoadSwitchOptions, "status" | "writes" | "leadership" | "apply" | "runExclusive">,
    Pick<LoadSwitchOptions, "isTrusted" | "log" | "onFatal">,
    Pick<LoadsOptions, "members" | "gauges" | "entropy"> {
  readonly stateMachine: StateMachine;
  readonly history: HistoryPort | undefined;
  readonly reads: MemberReads;
  readonly health: ReplicaHealth;
  readonly logger: Logger;
}

export function makeLoads(
  parts: LoadParts,
  { quarantine, calls, progress, dropLog }: Pick<LoadSwitchOptions, "progress" | "dropLog"> & {
    readonly quarantine: HealerOptions["quarantine"];
    readonly calls: LeaderCalls;
  },
): { loads: Loads; loadSwitch: LoadSwitch; healer: Healer } {
  const { status, members, writes, reads, health, gauges, leadership, apply, runExclusive } = parts;
  const { log, stateMachine, history, isTrusted, entropy, logger, onFatal } = parts;
  const files = stateMachine.loads;
  const call: CallMember = (member, call, { credentials, ...options }) =>
    calls.forward(member, { work: { kind: "load", call }, body: NO_BYTES, credentials }, options);
  const loads = new Loads({
    status,
    members,
    writes,
    reads,
    gauges,
    entropy,
    progress,
    files,
    call,
    history,
    named: stateMachine.named,
    defaultForeignKeys: async () => (await stateMachine.stats()).foreignKeys,
    serveHealing: (asked) => serveHealing({ status, reads, health, files, stateMachine }, asked),
  });
  const healer = new Healer({
    ...{ status, members, leadership, apply, runExclusive, health, quarantine },
    ...{ log, stateMachine, files, loads, call, onFatal },
    silentMs: (member) => calls.silentMs(member),
    onEvent: (event) => logHealing(logger, event),
  });
  const endIndexOf = async (name: string, leader: NodeId): Promise<number> => {
    const question = { step: "status", name } as const;
    const { signal } = new AbortController();
    const response = leader === status.id
      ? loads.serve(question, signal)
      : call(leader, question, { timeoutMs: SILENCE_MS_MAX, signal });
    return (await response).raftIndex;
  };
  let isFull = false;
  const loadSwitch = new LoadSwitch({
    status,
    writes,
    leadership,
    apply,
    runExclusive,
    isTrusted,
    log,
    stateMachine,
    progress,
    dropLog,
    onFatal,
    files,
    endIndexOf: (name) => endIndexOf(name, status.leaderId),
    onSwitched: (index) => {
      isFull = false;
      logger.warn("The database was replaced by a load", { index });
      return history?.onLoaded();
    },
    onFull: (reason) => {
      if (!isFull) {
        logger.error("Cannot switch to a loaded database until space is freed", { reason });
      }
      isFull = true;
    },
  });
  return { loads, loadSwitch, healer };
}
