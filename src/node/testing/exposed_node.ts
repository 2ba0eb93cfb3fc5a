/** A node for tests and the simulator, with the components that it needs, and its event loop in reach. */
import { assert } from "../../base/errors/assert.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import { EventLoop } from "../loop/event_loop.ts";
import type { ReplicaHealth } from "../member/health/replica_health.ts";
import {
  Compaction,
  type CompactionPolicy,
  type CompactionSource,
} from "../upkeep/log/compaction.ts";
import { Node, type NodeObserver, type NodeOptions } from "../member/node.ts";
import { Decisions, type DecisionsOptions } from "../upkeep/runaway/decisions.ts";

export interface ExposedNodeOptions
  extends NodeOptions, Partial<Pick<DecisionsOptions, "askEntryStatus" | "othersMemoryBytes">> {
  readonly stateMachine: NodeOptions["stateMachine"] & CompactionSource;
  readonly policy: CompactionPolicy;
}

export class ExposedNode extends Node {
  readonly loop: EventLoop;
  readonly health: ReplicaHealth;
  readonly compaction: Compaction;
  readonly decisions: Decisions;
  /** Those that `start` passes on. */
  readonly observers: NodeObserver[];

  constructor(options: ExposedNodeOptions) {
    super(options);
    assert(this.inbox instanceof EventLoop, "ExposedNode: the inbox is not the event loop");
    this.loop = this.inbox;
    this.health = options.health;
    const isTrusted = (): boolean => !options.health.isQuarantined;
    this.compaction = new Compaction({ ...options, ...this, history: undefined, isTrusted });
    this.decisions = new Decisions({
      askEntryStatus: failCall,
      othersMemoryBytes: () => Infinity,
      onDecision: () => {},
      ...options,
      ...this,
    });
    this.observers = [this.compaction, this.decisions];
  }

  override start(): void {
    super.start(this.decisions, this.observers);
  }
}

/** Lets one object stand in for every part of a node. It needs only the members that a test uses. */
export function asNodeParts(fake: object): Omit<Node, "start" | "stop"> {
  const names = ["status", "writes", "reads", "members", "leadership", "apply", "gauges", "links"];
  return Object.fromEntries(names.map((name) => [name, fake])) as unknown as Node;
}

function failCall(): Promise<never> {
  return Promise.reject(new OperatingError("not_ready", "no connection to other members"));
}
