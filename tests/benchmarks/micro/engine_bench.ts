/**
 * Throughput of the Raft core: `deno bench -A tests/benchmarks/micro/engine_bench.ts`.
 * Each iteration takes a batch of 64 proposals through three in-memory nodes, from propose to
 * applied on all three. It uses production settings and asynchronous storage that completes
 * immediately, so it excludes encoding and disk I/O.
 * Target: at least 200,000 proposals per second, or under 320 us per iteration.
 */
import { assert } from "../../../src/base/errors/assert.ts";
import { nodeId } from "../../../src/base/names/ids.ts";
import { productionConfig } from "../../../src/raft/config.ts";
import { votersOnly } from "../../../src/raft/membership/configuration.ts";
import { MemoryStorage } from "../../../src/raft/testing/memory_storage.ts";
import type { Message } from "../../../src/raft/message.ts";
import { Raft } from "../../../src/raft/raft.ts";
import { EMPTY_HARD_STATE, NO_INDEX, type ProposedEntry } from "../../../src/raft/types.ts";

const BATCH = 64;
const KEPT_ENTRIES = 10_000;

class BenchNode {
  readonly storage = new MemoryStorage();
  readonly raft: Raft;
  applied = 0;

  constructor(id: number) {
    this.raft = new Raft({
      config: productionConfig(nodeId(id)),
      storage: this.storage,
      hardState: EMPTY_HARD_STATE,
      applied: NO_INDEX,
      configuration: votersOnly([1, 2, 3]),
      random: () => 0,
      trace: undefined,
    });
  }

  /** Handles one Ready immediately. */
  work(wire: Message[]): boolean {
    if (!this.raft.hasReady()) return false;
    const { messages, append, apply } = this.raft.ready();
    for (const message of messages) wire.push(message);
    if (append !== undefined) {
      this.storage.append(append.entries);
      for (const message of this.raft.appended(append)) wire.push(message);
    }
    if (apply !== undefined) {
      this.applied += apply.entries.length;
      this.raft.applied(apply);
    }
    return true;
  }
}

const nodes = [1, 2, 3].map((id) => new BenchNode(id));
const [leader] = nodes as [BenchNode, BenchNode, BenchNode];
const payload = new Uint8Array(100);
const batch: readonly ProposedEntry[] = Array.from({ length: BATCH }, () => ({
  kind: "normal",
  size: payload.length,
  payload,
}));

function settle(): void {
  let wire: Message[] = [];
  for (;;) {
    let isQuiet = true;
    for (const node of nodes) if (node.work(wire)) isQuiet = false;
    if (isQuiet && wire.length === 0) return;
    const received = wire;
    wire = [];
    for (const message of received) nodes[message.to - 1]?.raft.step(message);
  }
}

leader.raft.campaign();
settle();

Deno.bench({ name: "64 proposals through three engines", n: 20_000, warmup: 2_000 }, () => {
  assert(leader.raft.propose(batch).kind === "taken", "engine_bench: refused");
  settle();
  const done = leader.raft.hardState.commit;
  assert(nodes.every((node) => node.applied === done), "engine_bench: not applied everywhere");
  for (const { storage } of nodes) {
    const excess = storage.lastIndex - KEPT_ENTRIES;
    if (excess > storage.firstIndex + KEPT_ENTRIES) storage.compact(excess as typeof NO_INDEX);
  }
});
