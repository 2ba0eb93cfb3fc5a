/** Wires up loads (S6): the calls between nodes, and the switch to a loaded file. */
import type { NodeId } from "../../base/ids.ts";
import type { LeaderCalls } from "../../node/forwarding/forwarding.ts";
import { type CallMember, SILENCE_MS_MAX } from "../../node/load/load_calls.ts";
import type { LoadProgress } from "../../node/load/load_progress.ts";
import { LoadSwitch } from "../../node/load/load_switch.ts";
import { Loads } from "../../node/load/loads.ts";
import type { Node } from "../../node/node.ts";
import type { Peers } from "../../node/peers.ts";
import type { HistoryPort } from "../../node/ports.ts";
import type { Entropy } from "../../os/entropy.ts";
import type { Logger } from "../../telemetry/logger.ts";
import type { OpenedData } from "../data_directory/data_directory.ts";
import type { ReplicaIntegrity } from "./replica_integrity.ts";

const NO_BYTES = new Uint8Array(0);

export function makeLoads(
  { data: { log, stateMachine }, history, entropy, logger, onFatal }: {
    readonly data: OpenedData;
    readonly history: HistoryPort | undefined;
    readonly entropy: Entropy;
    readonly logger: Logger;
    readonly onFatal: (error: unknown) => void;
  },
  { node, peers, replicas, calls, loadProgress: progress }: {
    readonly node: Node;
    readonly peers: Peers;
    readonly replicas: ReplicaIntegrity;
    readonly calls: LeaderCalls;
    readonly loadProgress: LoadProgress;
  },
): Loads {
  const files = stateMachine.loads;
  const call: CallMember = (member, call, { credentials, ...options }) =>
    calls.forward(member, { work: { kind: "load", call }, body: NO_BYTES, credentials }, options);
  const loads = new Loads({ node, files, entropy, call, progress });
  const endIndexOf = async (name: string, leader: NodeId): Promise<number> => {
    const status = { step: "status", name } as const;
    const { signal } = new AbortController();
    const response = leader === node.id
      ? loads.serve(status, signal)
      : call(leader, status, { timeoutMs: SILENCE_MS_MAX, signal });
    return (await response).raftIndex;
  };
  let isFull = false;
  node.observe(
    new LoadSwitch({
      ...{ node, files, log, stateMachine, peers, progress, onFatal },
      endIndexOf: (name) => endIndexOf(name, node.leaderId),
      dropLog: () => {
        log.cut();
        return node.compaction.dropApplied();
      },
      onSwitched: (index) => {
        isFull = false;
        logger.warn("The database was replaced by a load", { index });
        return history?.onLoaded();
      },
      onMissing: (index) =>
        replicas.quarantine.begin({ index, verdictIndex: index }, "missed_load"),
      onFull: (reason) => {
        if (!isFull) {
          logger.error("Cannot switch to a loaded database until space is freed", { reason });
        }
        isFull = true;
      },
    }),
  );
  return loads;
}
