/**
 * Dead-leader detection (E2) with real processes: killed, shut down cleanly, suspended and resumed,
 * and restarted.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { logIndex, nodeId, term } from "../base/names/ids.ts";
import { DenoClock } from "../base/os/deno_clock.ts";
import type { Message } from "../raft/message.ts";
import { startTalkingProcess, type TalkingProcess } from "./testing/talking_process.ts";
import {
  identityOf,
  TestNetworks,
  type TestNode,
  until,
  untilConnected,
} from "./testing/fixtures.ts";

/** A dead leader must be detected well within the shortest election timeout (Raft timers, E1). */
const EVIDENCE_MS_MAX = 700;
/** The read round of heartbeats that are sent to a process while it is suspended. */
const WHILE_STOPPED = 1_000_000;

function heartbeat(readRound: number): Message {
  const envelope = { from: nodeId(1), to: nodeId(2), term: term(1) };
  return { kind: "heartbeat", ...envelope, commit: logIndex(0), readRound };
}

function introduce(one: TestNode, two: TalkingProcess): void {
  const { incarnation } = identityOf(2);
  const peer = { nodeId: nodeId(2), incarnation, address: two.address };
  one.network.setPeers({ peers: [peer], nextNodeId: 9 });
}

async function start(one: TestNode, port = 0): Promise<TalkingProcess> {
  const two = await startTalkingProcess({ port, folder: "/nowhere" });
  introduce(one, two);
  await two.connect(one.peer.address);
  await untilConnected(one);
  // Check that the process has dialed too: its responses arrive on its own outbound stream.
  const before = one.recorded.messages.length;
  await until(() => {
    one.network.send(heartbeat(1));
    return one.recorded.messages.length > before;
  }, "an answer");
  return two;
}

function evidence({ recorded }: TestNode): string[] {
  return recorded.events.filter((each) => /^(gone|back)/.test(each));
}

Deno.test("PeerNetwork: a killed process is detected long before an election timeout", async () => {
  await using networks = new TestNetworks();
  const one = await networks.open(identityOf(1));
  await using two = await start(one);
  deepStrictEqual(evidence(one), []);
  const startMs = performance.now();
  two.child.kill("SIGKILL");
  await until(() => evidence(one).length > 0, "evidence");
  const elapsedMs = performance.now() - startMs;
  match(evidence(one)[0] ?? "", /^gone 2 [0-9a-f]{16}$/);
  ok(elapsedMs < EVIDENCE_MS_MAX, `after ${elapsedMs} ms`);
});

Deno.test("PeerNetwork: a killed and restarted process is reported back, with a new boot nonce", async () => {
  await using networks = new TestNetworks();
  const one = await networks.open(identityOf(1));
  let port: number;
  {
    await using two = await start(one);
    port = Number(two.address.split(":").at(-1));
    two.child.kill("SIGKILL");
    await until(() => evidence(one).length > 0, "evidence");
  }
  await using _again = await start(one, port);
  const [gone, back] = evidence(one);
  match(back ?? "", /^back 2 [0-9a-f]{16}$/);
  ok(back?.slice(-16) !== gone?.slice(-16));
  strictEqual(evidence(one).length, 2);
});

Deno.test("PeerNetwork: a process that shuts down cleanly is reported dead", async () => {
  await using networks = new TestNetworks();
  const one = await networks.open(identityOf(1));
  {
    await using _two = await start(one);
  }
  await until(() => evidence(one).length > 0, "evidence");
  match(evidence(one)[0] ?? "", /^gone 2/);
});

Deno.test("PeerNetwork: a suspended process is not reported dead, and continues when resumed", async () => {
  await using networks = new TestNetworks();
  const one = await networks.open(identityOf(1));
  await using two = await start(one);
  const connects = one.network.peers()[0]?.control.connects;
  two.child.kill("SIGSTOP");
  const answered = (): number =>
    one.recorded.messages.filter((each) =>
      each.kind === "heartbeat_response" && each.readRound >= WHILE_STOPPED
    ).length;
  for (let round = 0; round < 10; round++) {
    one.network.send(heartbeat(WHILE_STOPPED + round));
    await new DenoClock().sleep(100);
  }
  strictEqual(answered(), 0);
  deepStrictEqual(evidence(one), []);
  two.child.kill("SIGCONT");
  await until(() => answered() === 10, "the answers");
  deepStrictEqual(evidence(one), []);
  strictEqual(one.network.peers()[0]?.control.connects, connects);
});
