/**
 * A leader whose disk stays full while other nodes have space (error classes, A3).
 */
import { deepStrictEqual } from "node:assert/strict";
import { logIndex, type NodeId, nodeId, term } from "../../base/ids.ts";
import { FakeClock } from "../../os/testing/fake_clock.ts";
import { productionConfig } from "../../raft/config.ts";
import { encodeConfiguration, votersOnly } from "../../raft/membership/configuration.ts";
import type { Message } from "../../raft/message.ts";
import { FULL_DISK_GRACE_MS, FULL_DISK_TRANSFER_INTERVAL_MS, FullDisk } from "./full_disk.ts";
import type { Node } from "../node.ts";
import type { PeersPort } from "../ports.ts";
import { makeTestNode, MemoryLog, MemoryStateMachine, settle } from "../testing/fakes.ts";

const SELF = nodeId(2);
const TICK_MS = 50;

/**
 * Node 2 as leader. The simulated peers grant every vote and are caught up, except for `behind`.
 */
class Leader {
  readonly told: string[] = [];
  readonly stateMachine: MemoryStateMachine;
  readonly behind = new Set<NodeId>();
  readonly #clock = new FakeClock();
  readonly #node: Node;
  #sent: Message[] = [];

  constructor(voters: readonly number[]) {
    const log = new MemoryLog();
    this.stateMachine = new MemoryStateMachine(log);
    const configuration = encodeConfiguration(votersOnly(voters.map(nodeId)));
    this.stateMachine.applied = { ...this.stateMachine.applied, configuration };
    const peers: Partial<PeersPort> = {
      send: (message) => void this.#sent.push(message),
      snapshotToSend: () => undefined,
    };
    this.#node = makeTestNode({
      config: productionConfig(SELF),
      log,
      stateMachine: this.stateMachine.port,
      clock: this.#clock,
      peers: peers as PeersPort,
    });
    this.#node.observe(
      new FullDisk({ node: this.#node, onChange: (change) => this.told.push(change) }),
    );
    this.#node.start();
  }

  /** Advances time. @returns the targets of leadership transfers during that time. */
  async pass(durationMs: number): Promise<readonly number[]> {
    const successors: number[] = [];
    for (let ms = 0; ms < durationMs; ms += TICK_MS) {
      this.#clock.advance(TICK_MS);
      await settle();
      for (const message of this.#sent.splice(0)) {
        if (message.kind === "timeout_now") successors.push(message.to);
        else this.#answer(message);
      }
      await settle();
    }
    return successors;
  }

  #answer(message: Message): void {
    const envelope = { from: message.to, to: SELF, term: message.term };
    const { loop } = this.#node;
    if (message.kind === "vote_request") {
      const unsaid = { commit: logIndex(0), commitTerm: term(0) };
      const { ballot } = message;
      loop.receive({ kind: "vote_response", ...envelope, ...unsaid, ballot, isGranted: true });
    } else if (message.kind === "append" && !this.behind.has(message.to)) {
      const index = logIndex(message.prevIndex + message.entries.length);
      loop.receive({ kind: "append_response", ...envelope, index, rejection: undefined });
    } else if (message.kind === "heartbeat") {
      const { readRound } = message;
      loop.receive({ kind: "heartbeat_response", ...envelope, readRound });
    }
  }
}

Deno.test("A leader whose disk stays full transfers leadership to the next caught-up node, and retries only after a pause", async () => {
  const leader = new Leader([1, 2, 3, 4, 5]);
  leader.behind.add(nodeId(3));
  deepStrictEqual(await leader.pass(5_000), []);
  leader.stateMachine.hasFreeSpace = false;
  deepStrictEqual(await leader.pass(FULL_DISK_GRACE_MS), [], "it may be over in a moment");
  deepStrictEqual(await leader.pass(1_000), [4]);
  // The target did not take over, so this node is still the leader.
  deepStrictEqual(await leader.pass(FULL_DISK_TRANSFER_INTERVAL_MS - 2_000), []);
  deepStrictEqual(await leader.pass(2_000), [4]);
  leader.stateMachine.hasFreeSpace = true;
  deepStrictEqual(await leader.pass(FULL_DISK_TRANSFER_INTERVAL_MS + 1_000), []);
  deepStrictEqual(leader.told, ["full", "has_space"]);
});

Deno.test("A leader keeps leadership if the others could not elect a leader without its vote", async () => {
  const leader = new Leader([1, 2]);
  await leader.pass(5_000);
  leader.stateMachine.hasFreeSpace = false;
  deepStrictEqual(await leader.pass(10_000), []);
  deepStrictEqual(leader.told, ["full"]);
});
