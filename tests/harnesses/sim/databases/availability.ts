/**
 * Checks healing (V3) on a connected majority: every database takes a write. One that may have no good
 * copy there must instead be refused by its name, and take a restore.
 */
import { runInBackground } from "../../../../src/base/async/background.ts";
import type { NodeId } from "../../../../src/base/names/ids.ts";
import { allMembers } from "../../../../src/raft/membership/configuration.ts";
import type { Advance } from "../healing.ts";
import type { SimProcess } from "../sim_process.ts";
import type { World } from "../world.ts";
import type { Damage } from "./damage.ts";
import type { Tenants } from "./tenants.ts";

const SERVED_MS_MAX = 60_000;
const POLL_MS = 200;

export function checkAvailability(
  { world, tenants, damage, advance }: {
    world: World;
    tenants: Tenants;
    damage: Damage;
    advance: Advance;
  },
  group: readonly NodeId[],
): void {
  const { reference, timeline, judge } = world;
  const chance = world.stream("availability");
  for (const [number = "", name] of reference.listAt().map((each) => each.split(" "))) {
    const database = Number(number);
    const probe = { isServed: false, waitsFor: undefined as SimProcess | undefined, refusal: "" };
    const endMs = timeline.nowMs + SERVED_MS_MAX;
    // A drop from before may still take effect.
    while (!probe.isServed && reference.rowsAt(database) !== undefined) {
      if (timeline.nowMs > endMs) {
        return judge.fail(`nodes ${group} do not serve database ${database}: ${probe.refusal}`);
      }
      const members = group.filter((id) => allMembers(world.configuration).includes(id));
      const process = chance.pick(world.running().filter(({ id }) => members.includes(id)))
        ?.process;
      const isLost = probe.refusal.includes(`dust restore --db ${name} `) &&
        damage.mayLack(database, members);
      process?.enter(() => {
        if (probe.waitsFor?.isAlive) return;
        probe.waitsFor = process;
        const answered = tenants.request(process, isLost ? "file" : "write", database).then(
          (refusal) => {
            if (isLost && !refusal) world.count("databasesRestored");
            Object.assign(probe, {
              isServed: !isLost && !refusal,
              waitsFor: undefined,
              refusal: `${refusal}`,
            });
          },
        );
        runInBackground(answered, (error) => process.failed(error));
      });
      if (!advance(timeline.nowMs + POLL_MS)) return;
    }
  }
}
