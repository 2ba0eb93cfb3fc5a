/**
 * An endless write ends by a decision in the log (A4), on all replicas alike, and the nodes serve
 * reads and status until then.
 */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import {
  eventually,
  execute,
  get,
  type Member,
  ramDirectoryOf,
  values,
} from "../../support/cluster.ts";
import { newDustCommand, startNode, waitUntilReady } from "../../support/process.ts";
import { assertReplicas, cancel, ENDLESS, Scene, shownOn, untilRunning } from "./scene.ts";

const CANCELED =
  '{"results":[{"error":"statement aborted: an operator canceled it","error_v2":{"message":"statement aborted: an operator canceled it"}}]}';
const TIMED_OUT =
  '{"results":[{"error":"execute timeout","error_v2":{"message":"execute timeout"}}]}';
const READY_MS_MAX = 120_000;

/** Cancels the write, which on a busy machine may not be abortable at once. */
async function assertCanceled(member: Member, index: number): Promise<void> {
  let answer = await cancel(member, `?index=${index}`);
  for (let tries = 0; tries < 5 && answer[0] === 202; tries++) {
    answer = await cancel(member, `?index=${index}`);
  }
  deepStrictEqual(answer, [200, `{"index":${index},"outcome":"aborted"}`]);
}

async function shell({ node }: Member, line: string): Promise<string> {
  const args = [
    "shell",
    "-H",
    "127.0.0.1",
    "-p",
    new URL(node.url).port,
  ];
  const child = newDustCommand({ args, stdin: "piped", stdout: "piped" })
    .spawn();
  await new Blob([line]).stream().pipeTo(child.stdin);
  return new TextDecoder().decode((await child.output()).stdout);
}

/** Sends a write whose node is stopped before it can respond with a result. */
async function sendLost(member: Member): Promise<void> {
  try {
    doesNotMatch(await execute(member, ENDLESS), /rows_affected/);
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
  }
}

/** Kills the members, empties their memory as a reboot does, and starts them without waiting. */
async function reboot(members: readonly Member[]): Promise<void> {
  await Promise.all(members.map(({ node }) => node.stop("SIGKILL")));
  for (const member of members) {
    await Deno.remove(ramDirectoryOf(member), { recursive: true });
    await Deno.mkdir(ramDirectoryOf(member), { mode: 0o700 });
    await launch(member);
  }
}

/** Starts a stopped member, and waits only until it is open: it is not ready during the write. */
async function launch(member: Member): Promise<void> {
  const { name: nodeId, dataDirectory, flags, node: at } = member;
  member.node = await startNode({ nodeId, dataDirectory, flags, at, isNotAwaited: true });
  await eventually(async () => await get(member, "/status?key=store.open") === "true", nodeId);
}

async function untilReady(members: readonly Member[]): Promise<void> {
  await Promise.all(members.map(({ node }) => waitUntilReady(node, READY_MS_MAX)));
}

async function untilLeads(members: readonly Member[]): Promise<Member> {
  let leader: Member | undefined;
  await eventually(async () => {
    const states = await Promise.all(
      members.map((each) => get(each, "/status?key=store.raft.state")),
    );
    leader = members[states.indexOf('"Leader"')];
    return leader !== undefined;
  }, "a leader");
  return leader as Member;
}

Deno.test("an endless write is shown, lets reads pass, and ends on cancel or at its db_timeout", async (t) => {
  await using scene = await Scene.start(3);
  const { members } = scene.cluster;
  const [leader, follower, other] = await scene.roles();
  const answer = execute(follower, ENDLESS);
  const index = await untilRunning(members);

  await t.step("every node shows it, and only /running-write has its SQL", async () => {
    for (const member of members) {
      const shown = await shownOn(member);
      ok(shown !== null && shown.elapsed_seconds > 0);
      strictEqual(shown.sql, `INSERT INTO t VALUES(?); ${ENDLESS[1]}`);
      strictEqual(shown.limit_seconds, 300);
      const status = await get(member, "/status");
      strictEqual(JSON.parse(status).store.long_writes.running_index, index);
      doesNotMatch(status, /INSERT INTO|secret/);
      match(await get(member, "/metrics"), /^dust_running_write_seconds (?!0$)/m);
      match(await get(member, "/readyz"), /\[\+\]db ok/);
    }
  });

  await t.step("reads at every level return the data before it", async () => {
    for (const member of members) {
      for (const level of ["none", "weak", "auto", "linearizable", "strong"]) {
        strictEqual(
          await values(member, "SELECT a FROM t", level),
          '[["first"]]',
          `${level} on ${member.name}`,
        );
      }
    }
    strictEqual(await untilRunning(members), index);
  });

  await t.step("a cancellation through a follower aborts that write only", async () => {
    const wrong = `Cannot cancel the write at index ${index - 1}: it is not running\n`;
    deepStrictEqual(await cancel(other, `?index=${index - 1}`), [409, wrong]);
    await assertCanceled(other, index);
    strictEqual(await answer, CANCELED);
    await assertReplicas(members, ["first"], "second");
    deepStrictEqual(await cancel(other), [
      409,
      "Cannot cancel a write: no long write is running\n",
    ]);
    for (const member of members) {
      strictEqual(await shownOn(member), null);
      match(await get(member, "/metrics"), /^dust_writes_aborted_total 1$/m);
      match(member.node.log(), new RegExp(`Aborted a long write index=${index} .*canceled it`));
    }
  });

  await t.step("the shell shows and cancels it", async () => {
    const again = execute(leader, ENDLESS);
    const next = await untilRunning(members);
    match(await shell(other, ".running"), /sql: INSERT INTO t/);
    match(await shell(other, `.cancel ${next}`), /outcome: (aborted|pending)/);
    strictEqual(await again, CANCELED);
  });

  await t.step("db_timeout aborts it", async () => {
    strictEqual(await execute(follower, ENDLESS, "?db_timeout=300ms"), TIMED_OUT);
    await assertReplicas(members, ["first", "second"], "third");
  });

  await t.step("a replay aborts the same writes", async () => {
    await reboot(members);
    await untilReady(members);
    await assertReplicas(members, ["first", "second", "third"], "fourth");
    for (const member of members) {
      match(await get(member, "/metrics"), /^dust_writes_aborted_total 3$/m);
    }
  });
});

Deno.test("an endless write outlives its leader, and the next leader aborts it", async (t) => {
  await using scene = await Scene.start(3);
  const { members } = scene.cluster;

  await t.step("after a transfer of leadership", async () => {
    const [leader, heir] = await scene.roles();
    // The heir has forwarded the write, and must then get the result from itself.
    const answer = execute(heir, ENDLESS);
    const index = await untilRunning(members);
    const response = await fetch(`${leader.node.url}/leader`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ id: heir.name }),
    });
    deepStrictEqual([response.status, await response.text()], [200, ""]);
    await untilLeads([heir]);
    await assertCanceled(heir, index);
    strictEqual(await answer, CANCELED);
    await assertReplicas(members, ["first"], "second");
  });

  await t.step("after the leader is killed", async () => {
    const [leader, ...rest] = await scene.roles();
    const answer = execute(rest[0], ENDLESS, "?db_timeout=10s");
    await untilRunning(members);
    await leader.node.stop("SIGKILL");
    // The follower reports an unknown outcome if the election outlasts its wait for a leader.
    const text = await answer;
    if (text !== TIMED_OUT) match(text, /}\],"error":"No response from a node/);
    await scene.cluster.restart(leader);
    await assertReplicas(members, ["first", "second"], "third");
    for (const { node } of members) match(node.log(), /Aborted a long write .*execute timeout/);
  });

  await t.step("after all nodes are killed before a decision", async () => {
    const lost = sendLost(await scene.cluster.leader());
    const index = await untilRunning(members);
    await reboot(members);
    await lost;
    const leader = await untilLeads(members);
    await eventually(async () => (await shownOn(leader))?.index === index, "the replay");
    await assertCanceled(scene.cluster.others(leader)[0] as Member, index);
    await untilReady(members);
    await assertReplicas(members, ["first", "second", "third"], "fourth");
  });
});

Deno.test("SIGTERM stops a node during an endless write, which --max-write-time aborts after the restart", async () => {
  await using scene = await Scene.start(1);
  const { cluster } = scene;
  const member = await cluster.leader();
  const lost = sendLost(member);
  const index = await untilRunning([member]);
  strictEqual((await member.node.stop("SIGTERM")).code, 0, member.node.log());
  await lost;
  await cluster.restart(member, ["--max-write-time=500ms"]);
  match(member.node.log(), new RegExp(`Aborted a long write index=${index} .*longer than 500ms`));
  match(await execute(member, ENDLESS), /it ran longer than 500ms \(--max-write-time\)/);
  // db_timeout replaces the flag, and may be longer.
  const longer = execute(member, ENDLESS, "?db_timeout=1h");
  await eventually(async () => ((await shownOn(member))?.elapsed_seconds ?? 0) > 2, "two seconds");
  await assertCanceled(member, await untilRunning([member]));
  strictEqual(await longer, CANCELED);
  await assertReplicas([member], ["first"], "second");
});
