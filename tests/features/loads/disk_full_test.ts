/** A disk fills during a load (S6, A3). Requires permission to mount. */
import { match, ok, strictEqual } from "node:assert/strict";
import { readdirSync } from "node:fs";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { LoopDisk, reasonAgainstLoopDisk } from "../../harnesses/crash/loop_disk.ts";
import {
  eventually,
  execute,
  get,
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
  untilFacts,
  values,
} from "../../support/cluster.ts";
import { handOverTo, replicaFacts } from "../../support/diverging.ts";
import { SEGMENT_SIZE_BYTES } from "../../../src/log/limits.ts";
import { fileBytes, spaceOf } from "../../../src/base/os/files/deno_disk_space.ts";
import { availableBackupBytes } from "../../../src/state_machine/shared/files/backup_space.ts";
import {
  assertEqualReplicas,
  halting,
  leftovers,
  load,
  MISSED,
  MODES,
  mustLoad,
  newFile,
  newScript,
  roles,
  settledVersion,
  whilePaused,
} from "./scene.ts";

const reason = await reasonAgainstLoopDisk();

/** Enough for the log, but not for a copy of the database. */
const LEFT_BYTES = 3_000_000;

async function moveTo(disk: LoopDisk, cluster: TestCluster, member: Member): Promise<void> {
  await member.node.stop("SIGTERM");
  const { success } = await new Deno.Command("mv", { args: [member.dataDirectory, disk.path] })
    .output();
  ok(success);
  await Deno.symlink(`${disk.path}/${member.name}`, member.dataDirectory);
  await cluster.restart(member);
}

/** Leaves a leader its reserve. Without that, it would refuse all writes and then hand over (E7). */
async function fillToReserve(disk: LoopDisk, member: Member): Promise<void> {
  const insert = ["INSERT INTO w DEFAULT VALUES"];
  await untilFacts(() => execute(member, insert), (text) => text.includes('"rows_affected":1'));
  // In the background, the log prepares its next segment and deletes those from before a load.
  const log = `${member.dataDirectory}/log`;
  await untilFacts(
    () => Promise.resolve(readdirSync(log)),
    (names) =>
      names.filter((name) => name.endsWith(".log")).length === 1 &&
      fileBytes(`${log}/prepared.tmp`) % SEGMENT_SIZE_BYTES === 0,
  );
  await disk.sync();
  disk.fill(availableBackupBytes(disk.path) - LEFT_BYTES);
}

for (const [mode, flags] of Object.entries(MODES)) {
  Deno.test({
    ...testUnless(
      reason,
      `a full disk refuses a load or delays one replica, and loses nothing, ${mode} (S6, A3)`,
    ),
    async fn(test): Promise<void> {
      await using disk = await LoopDisk.make(128);
      await using cluster = await TestCluster.start(3, { flags: [...flags, ...STEADY_LEADER] });
      const { leader, follower: small, other } = await roles(cluster);
      await moveTo(disk, cluster, small);
      let current = await mustLoad(leader);
      await settledVersion(cluster.members);
      const nearlyFill = (): void => disk.fill(spaceOf(disk.path).freeBytes - LEFT_BYTES);
      const assertUnchanged = async (): Promise<void> => {
        match(await execute(other, ["INSERT INTO w DEFAULT VALUES"]), /"rows_affected":1/);
        strictEqual(await settledVersion(cluster.members), current);
        disk.empty();
      };

      await test.step("on the client's node, during the upload", async () => {
        const filled = Promise.withResolvers<void>();
        const file = newFile();
        const answered = load(small, halting(file, filled.promise));
        // What is still arriving would take the space that is left for the log.
        await untilFacts(
          () => get(small, "/status?key=store.load"),
          (text) => text.includes(`"done_bytes":${file.content.length / 2},`),
        );
        nearlyFill();
        filled.resolve();
        const { status, text } = await answered;
        match(`${status} ${text}`, /^507 .*bytes of disk space/);
        await assertUnchanged();
      });

      await test.step("on a follower, before it copies the file", async () => {
        nearlyFill();
        current = await mustLoad(other);
        await eventually(() => Promise.resolve(small.node.log().includes(MISSED)), "quarantine");
        disk.empty();
        strictEqual(await settledVersion(cluster.members), current);
      });

      await test.step("on a follower, between staging and switching", async () => {
        const file = newFile();
        // The leader waits for the paused member before it proposes the entry.
        const { answered } = await whilePaused(other, async () => {
          const answered = mustLoad(leader, file);
          const isStaged = (): boolean => leftovers(small).some((name) => name.includes("/loads/"));
          await eventually(() => Promise.resolve(isStaged()), "the staged file");
          disk.fill();
          return { answered };
        });
        current = await answered;
        disk.empty();
        strictEqual(await settledVersion(cluster.members), current);
      });

      await test.step("on the leader, for a file and for SQL", async () => {
        await fillToReserve(disk, small);
        // Only now, because a leader whose syncs the filling has delayed would hand over (E7).
        await disk.sync();
        await handOverTo(await cluster.leader(), small);
        await mustExecute(small, ["INSERT INTO w DEFAULT VALUES"]);
        const { status, text } = await load(other, newFile().content);
        match(`${status} ${text}`, new RegExp(`^507 .*nothing was changed.*${small.name}: `));
        match((await load(other, newScript().content)).text, /disk space/);
        await assertUnchanged();
      });

      await test.step("on the only member that can be elected afterward", async () => {
        await handOverTo(small, leader);
        const logged = small.node.log().length;
        nearlyFill();
        current = await mustLoad(leader);
        const hasMissed = (): boolean => small.node.log().includes(MISSED, logged);
        await eventually(() => Promise.resolve(hasMissed()), "quarantine");
        await other.node.stop("SIGKILL");
        match(await execute(leader, ["INSERT INTO w VALUES(1)"]), /"rows_affected":1/);
        await leader.node.stop("SIGKILL");
        strictEqual((await replicaFacts(small)).state, "quarantined");
        disk.empty();
        await cluster.restart(other);
        strictEqual(await settledVersion([small, other]), current);
        strictEqual(await values(small, "SELECT id FROM w", "none"), "[[1]]");
        await cluster.restart(leader);
      });

      await assertEqualReplicas(cluster);
    },
  });
}
