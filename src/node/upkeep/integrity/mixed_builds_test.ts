/** Tests what the leader, node 1, concludes from a consistency check (V1) during an upgrade. */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { logIndex, nodeId } from "../../../base/names/ids.ts";
import type { MemberDigest } from "../../../command/command.ts";
import { SimFileSystem } from "../../../../tests/harnesses/sim/sim_file_system.ts";
import { votersOnly } from "../../../raft/membership/configuration.ts";
import type { ConfState } from "../../../raft/types.ts";
import { endsUpgrade, evaluateDigests } from "../../member/health/consistency_result.ts";
import { HealthFile } from "./health_file.ts";
import { MixedBuilds, RESEED_PAUSE_MS } from "./mixed_builds.ts";
import { ReplicaHealth } from "../../member/health/replica_health.ts";

/** Builds and digests are one character per voter; a `-` is a missing report. */
class Leader {
  readonly health = new ReplicaHealth();
  readonly mixed: MixedBuilds;
  readonly configuration: ConfState;
  builds: string;
  nowMs = 0;

  constructor(builds: string, { mayBreakTies = true } = {}) {
    this.builds = builds;
    this.configuration = votersOnly([...builds].map((_, place) => nodeId(place + 1)));
    const { health } = this;
    this.mixed = new MixedBuilds({
      self: nodeId(1),
      configuration: () => this.configuration,
      health,
      buildOf: (member) => this.builds[member - 1],
      isAlive: () => true,
      mayBreakTies,
      setUpgrading: ({ isUpgrading }) =>
        health.setRecord({ ...health.record, isUpgrading: isUpgrading || undefined }),
    });
    this.mixed.poll();
  }

  /** Concludes a check, applies the result, and describes it. */
  check(contents: string | readonly string[], chains = contents): string {
    const digests = { contents: digestsOf(contents), chains: digestsOf(chains) };
    const conclusion = this.mixed.conclude(digests, this.nowMs);
    if (conclusion === undefined) return "nothing";
    const result = evaluateDigests(conclusion, this.configuration);
    this.health.recordResult(result, this.configuration);
    if (endsUpgrade(conclusion)) return "complete";
    if (result.kind === "tie_break") return `tie-break ${result.member}`;
    if (result.kind !== "decided") return result.kind;
    this.mixed.onDiverged(result.diverged, this.nowMs);
    return `diverged ${result.diverged.join(" ")}`;
  }
}

function digestsOf(each: string | readonly string[]): readonly MemberDigest[] {
  return [...each].map((digest, place) => ({ nodeId: place + 1, digest }))
    .filter(({ digest }) => digest !== "-");
}

Deno.test("MixedBuilds.poll() begins an upgrade only when builds differ, and it outlasts the mix", () => {
  const leader = new Leader("OOO");
  ok(!leader.mixed.isUpgrading && !leader.mixed.breaksTies);
  leader.builds = "OON";
  deepStrictEqual([leader.mixed.poll(), leader.mixed.poll()], [true, false]);
  leader.mixed.end();
  ok(leader.mixed.isUpgrading, "still mixed");
  leader.builds = "OOO";
  ok(leader.mixed.poll() && leader.mixed.isUpgrading);
  leader.mixed.end();
  ok(!leader.mixed.isUpgrading);
});

for (
  const [what, builds, contents, expected] of [
    ["equal replicas of mixed builds", "NNO", "aaa", "nothing"],
    ["equal replicas of one build", "NNN", "aaa", "complete"],
    ["equal replicas, but one is silent", "NNN", "aa-", "nothing"],
    ["a majority against the leader", "ONN", "abb", "diverged 1"],
    ["no majority", "NNN", "abc", "tie-break 2"],
    ["no majority, and one member of the leader's build", "NON", "abc", "tie-break 3"],
    ["no majority, and no member of the leader's build", "ONN", "abc", "nothing"],
    ["no majority, and a silent voter", "NNN", "ab-", "nothing"],
    ["two voters", "NN", "ab", "tie-break 2"],
    ["five voters", "NNNNN", "aabcd", "tie-break 3"],
    ["a leader that cannot read its database", "NNN", ["unreadable 1", "b", "c"], "undecided"],
  ] as const
) {
  Deno.test(`MixedBuilds.conclude() with ${what}: ${expected} (V1)`, () => {
    strictEqual(new Leader(builds).check(contents), expected);
  });
}

Deno.test("MixedBuilds.conclude() breaks no tie between contents under --on-divergence=stop", () => {
  strictEqual(new Leader("NNN", { mayBreakTies: false }).check("abc"), "undecided");
});

Deno.test("MixedBuilds.conclude() has result chains made equal once the builds are", () => {
  strictEqual(new Leader("NNO").check("aaa", "xxy"), "nothing");
  const leader = new Leader("NNN");
  const results = ["xyz", "xxz", "xxx"].map((chains) => leader.check("aaa", chains));
  deepStrictEqual(results, ["tie-break 2", "diverged 3", "complete"]);
});

Deno.test("MixedBuilds.conclude() pauses between re-seeds of a member whose build differs from the majority's", () => {
  const leader = new Leader("OON");
  deepStrictEqual([leader.check("aab"), leader.check("aab")], ["diverged 3", "nothing"]);
  leader.nowMs += RESEED_PAUSE_MS;
  strictEqual(leader.check("aab"), "diverged 3");
  deepStrictEqual([leader.check("aba"), leader.check("aba")], ["diverged 2", "diverged 2"]);
  const odd = new Leader("NOO");
  deepStrictEqual([odd.check("abb"), odd.check("abb")], ["diverged 1", "diverged 1"], "the leader");
});

Deno.test("A tie-break lets its member enter quarantine although another had diverged earlier", () => {
  const leader = new Leader("NNN");
  deepStrictEqual([leader.check("aab"), leader.check("abc")], ["diverged 3", "tie-break 2"]);
  ok(leader.health.mayQuarantine(nodeId(2), leader.configuration) && leader.health.maySendSnapshot);
});

Deno.test("An unfinished upgrade survives a re-seed and a power failure", async () => {
  const fileSystem = new SimFileSystem();
  const file = await HealthFile.open({ fileSystem, directory: "/" });
  await file.save(new Leader("NNO").health.replacedAt(logIndex(7)));
  const after = await HealthFile.open({
    fileSystem: fileSystem.afterPowerCut(() => 0),
    directory: "/",
  });
  deepStrictEqual(after.record, { cleanIndex: 7, quarantine: undefined, isUpgrading: true });
});
