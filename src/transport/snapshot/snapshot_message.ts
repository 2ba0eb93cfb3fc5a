/** Converts the Raft message of a snapshot offer to and from protobuf. */
import { logIndex, type NodeId, nodeId, term } from "../../base/names/ids.ts";
import type { SnapshotMessage } from "../../raft/message.ts";
import type { Message as WireMessage } from "../generated/dust.ts";
import { WireError } from "../raft_stream/wire_error.ts";

export function toWire({ from, to, term, snapshot }: SnapshotMessage): WireMessage {
  const { voters, votersOutgoing, learners, learnersNext, autoLeave } = snapshot.configuration;
  const configuration = {
    voters: [...voters],
    votersOutgoing: [...votersOutgoing],
    learners: [...learners],
    learnersNext: [...learnersNext],
    autoLeave,
  };
  const value = { index: snapshot.index, term: snapshot.term, configuration };
  return { from, to, term, kind: { $case: "snapshot", value } };
}

/** @throws {WireError} */
export function fromWire(wire: WireMessage): SnapshotMessage {
  if (wire.kind?.$case !== "snapshot") {
    throw new WireError(`Expected a snapshot message, got ${wire.kind?.$case}`);
  }
  const { index, configuration } = wire.kind.value;
  if (configuration === undefined || index === 0) {
    throw new WireError("Snapshot has no index or no configuration");
  }
  return {
    ...{ kind: "snapshot", from: nodeId(wire.from), to: nodeId(wire.to), term: term(wire.term) },
    snapshot: {
      index: logIndex(index),
      term: term(wire.kind.value.term),
      configuration: {
        voters: idsFromWire(configuration.voters),
        votersOutgoing: idsFromWire(configuration.votersOutgoing),
        learners: idsFromWire(configuration.learners),
        learnersNext: idsFromWire(configuration.learnersNext),
        autoLeave: configuration.autoLeave,
      },
    },
  };
}

function idsFromWire(ids: readonly number[]): readonly NodeId[] {
  const isAscending = ids.every((id, place) => id > (ids[place - 1] ?? 0));
  if (!isAscending) throw new WireError("Member ids are out of order");
  return ids.map(nodeId);
}
