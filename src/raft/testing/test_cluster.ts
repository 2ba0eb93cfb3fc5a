/**
 * A test cluster of connected Raft nodes with in-memory storage, run until no work remains. The
 * network is reliable unless links are cut, and disk writes are instant.
 * tests/harnesses/raft_chaos/raft_chaos_test.ts covers combinations of faults.
 */
import { assert, assertDefined } from "../../base/errors/assert.ts";
import {
  type LogIndex,
  logIndex,
  type NodeId,
  nodeId,
  term as toTerm,
} from "../../base/names/ids.ts";
import { assertRaft } from "../assert_raft.ts";
import { type ConfChange, decodeConfChange } from "../membership/conf_change.ts";
import { productionConfig, type RaftConfig } from "../config.ts";
import { votersOnly } from "../membership/configuration.ts";
import { MemoryStorage } from "./memory_storage.ts";
import type { Message } from "../message.ts";
import { Raft } from "../raft.ts";
import type { TraceEvent } from "../trace.ts";
import {
  type ConfState,
  EMPTY_HARD_STATE,
  type Entry,
  type HardState,
  type ProposedEntry,
  type ReadContext,
  type ReadState,
} from "../types.ts";

/** Settings for testing rules in isolation: no batching, pre-vote or check-quorum by default. */
export const PLAIN: Partial<RaftConfig> = {
  electionTicks: 10,
  electionTicksMax: 19,
  heartbeatTicks: 1,
  checkQuorumTicks: 10,
  preVote: false,
  preVoteRetryTicks: 0,
  checkQuorum: false,
  batchAppends: false,
  commitInVotes: false,
  minimalReadQuorum: false,
  minimalWriteQuorum: false,
  entryOverheadBytes: 0,
};

/** The initial state of one test node. Only `id` is required. */
export interface NodeSetup {
  readonly id: number;
  readonly voters?: readonly number[];
  readonly configuration?: ConfState;
  readonly config?: Partial<RaftConfig>;
  /** Terms of the entries held, from index 1. */
  readonly log?: readonly number[];
  readonly hardState?: Partial<HardState>;
  readonly applied?: number;
  readonly random?: () => number;
}

/** One Raft node, its storage and its recorded output. */
export class TestNode {
  readonly id: NodeId;
  readonly raft: Raft;
  readonly storage: MemoryStorage;
  readonly trace: TraceEvent[] = [];
  readonly applied: Entry[] = [];
  readonly reads: ReadState[] = [];
  readonly readsDropped: ReadContext[] = [];

  constructor(setup: NodeSetup, storage = new MemoryStorage()) {
    this.id = nodeId(setup.id);
    this.storage = storage;
    storage.append((setup.log ?? []).map((term, i) => entry(i + 1, term)));
    this.raft = new Raft({
      config: { ...productionConfig(this.id), ...PLAIN, ...setup.config },
      storage,
      hardState: { ...EMPTY_HARD_STATE, ...setup.hardState },
      applied: logIndex(setup.applied ?? 0),
      configuration: setup.configuration ?? votersOnly(setup.voters ?? [setup.id]),
      random: setup.random ?? (() => 0),
      trace: (event) => this.trace.push(event),
    });
  }

  /** Processes every Ready. @returns the outgoing messages, in order. */
  drain(): readonly Message[] {
    const messages: Message[] = [];
    while (this.raft.hasReady()) {
      const ready = this.raft.ready();
      messages.push(...ready.messages);
      this.reads.push(...ready.readStates);
      this.readsDropped.push(...ready.readsDropped);
      if (ready.append !== undefined) {
        const { hardState, entries, snapshot } = ready.append;
        if (hardState !== undefined) this.storage.hardState = hardState;
        if (snapshot !== undefined) this.storage.installSnapshot(snapshot);
        this.storage.append(entries);
        messages.push(...this.raft.appended(ready.append));
      }
      if (ready.apply !== undefined) {
        this.#apply(ready.apply.entries);
        this.raft.applied(ready.apply);
      }
      assertRaft(this.raft);
    }
    return messages;
  }

  #apply(entries: readonly Entry[]): void {
    for (const entry of entries) {
      this.applied.push(entry);
      let configuration = this.raft.configuration;
      if (entry.kind === "conf_change") {
        const payload = assertDefined(entry.payload, "TestNode: conf change without a payload");
        const change = assertDefined(decodeConfChange(payload), "TestNode: invalid conf change");
        configuration = this.raft.applyConfChange(change);
      }
      this.storage.latestSnapshot = { index: entry.index, term: entry.term, configuration };
    }
  }

  /** Steps one message and processes the resulting work. */
  step(message: Message): readonly Message[] {
    this.raft.step(message);
    assertRaft(this.raft);
    return this.drain();
  }

  /** Ticks `count` times. */
  tick(count: number): void {
    for (let i = 0; i < count; i++) {
      this.raft.tick();
      assertRaft(this.raft);
    }
  }

  /** The trace events of one kind, in order. */
  traced<K extends TraceEvent["kind"]>(kind: K): readonly (TraceEvent & { readonly kind: K })[] {
    return this.trace.filter((event): event is TraceEvent & { readonly kind: K } =>
      event.kind === kind
    );
  }
}

/** Several Raft nodes and the messages between them. */
export class TestCluster {
  readonly nodes = new Map<number, TestNode>();
  /** In flight, oldest first. */
  wire: Message[] = [];
  readonly #cut = new Set<string>();

  /** All nodes get the same configuration of `voters`. */
  constructor(options: {
    readonly voters: readonly number[];
    readonly config?: Partial<RaftConfig>;
    readonly setups?: readonly NodeSetup[];
  }) {
    const { voters, config = {} } = options;
    const setups = options.setups ?? voters.map((id) => ({ id }));
    for (const setup of setups) this.add({ voters, config, ...setup });
  }

  add(setup: NodeSetup): TestNode {
    const node = new TestNode(setup);
    this.nodes.set(setup.id, node);
    return node;
  }

  node(id: number): TestNode {
    return assertDefined(this.nodes.get(id), "TestCluster: no such node");
  }

  raft(id: number): Raft {
    return this.node(id).raft;
  }

  /** Drops all further messages between a node and the others, in both directions. */
  isolate(id: number): void {
    for (const other of this.nodes.keys()) {
      this.cutLink({ from: id, to: other });
      this.cutLink({ from: other, to: id });
    }
  }

  cutLink(link: { readonly from: number; readonly to: number }): void {
    this.#cut.add(`${link.from}>${link.to}`);
  }

  /** Repairs all links. */
  heal(): void {
    this.#cut.clear();
  }

  /** Collects outgoing messages without delivering them. */
  collect(): void {
    for (const node of this.nodes.values()) this.wire.push(...node.drain());
  }

  /** Delivers and processes messages until none remain. `isLost` selects messages to drop. */
  settle(isLost: (message: Message) => boolean = () => false): void {
    for (let round = 0; round < 10_000; round++) {
      this.collect();
      const message = this.wire.shift();
      if (message === undefined) return;
      const node = this.nodes.get(message.to);
      if (isLost(message) || node === undefined) continue;
      if (this.#cut.has(`${message.from}>${message.to}`)) continue;
      this.wire.push(...node.step(message));
    }
    throw new Error("TestCluster.settle: the cluster did not become idle");
  }

  /** Elects `id` and lets the cluster settle. */
  elect(id: number): void {
    this.raft(id).campaign();
    this.settle();
    assert(this.raft(id).role === "leader", "TestCluster.elect: not elected");
  }

  /** Runs one heartbeat round on the leader `id`. */
  heartbeat(id: number): void {
    const node = this.node(id);
    node.tick(node.raft.state.config.heartbeatTicks);
    this.settle();
  }
}

/** Builds an entry whose payload is the text `term/index`. */
export function entry(index: number, term: number): Entry {
  const payload = new TextEncoder().encode(`${term}/${index}`);
  return {
    index: logIndex(index),
    term: toTerm(term),
    kind: "normal",
    size: payload.length,
    payload,
  };
}

/** A normal proposal of `size` bytes. */
export function normal(size: number): ProposedEntry {
  return { kind: "normal", size, payload: new Uint8Array(size) };
}

const TYPES = { v: "add_voter", l: "add_learner", r: "remove", u: "update" } as const;

/** Builds a configuration change from tokens such as `v4 r1`. */
export function change(
  tokens: string,
  transition: ConfChange["transition"] = "auto",
): ConfChange {
  const changes = tokens.split(" ").filter((token) => token !== "").map((token) => {
    const type = Object.entries(TYPES).find(([letter]) => token.startsWith(letter));
    return {
      type: assertDefined(type, "change: unknown token")[1],
      nodeId: nodeId(Number(token.slice(1))),
    };
  });
  return { form: "joint", transition, changes, context: new Uint8Array(0) };
}

/** Shorthand for `logIndex`. */
export function at(index: number): LogIndex {
  return logIndex(index);
}
