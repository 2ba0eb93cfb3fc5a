/** Damages the files of named databases, on different nodes, and takes one voter away for good. */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import type { NodeId } from "../../../../src/base/names/ids.ts";
import { Connection } from "../../../../src/sqlite/connection.ts";
import { testLibrary } from "../../../../src/sqlite/testing/fixtures.ts";
import type { Chance } from "../chance.ts";
import type { World } from "../world.ts";
import { OpenDatabases } from "./open_databases.ts";
import { runInBackground } from "../../../../src/base/async/background.ts";
import type { Tenants } from "./tenants.ts";

const LOAD_MS = 400;
const KINDS = ["deleted", "emptied", "halved", "header", "table"] as const;
const LOSS_POLL_MS = 300;

export class Damage {
  readonly #world: World;
  readonly #chance: Chance;
  /** By damaged database: the other nodes that had all its entries, each time that it was damaged. */
  readonly #holders = new Map<number, readonly NodeId[]>();
  #isOver = false;

  constructor(world: World) {
    this.#world = world;
    this.#chance = world.stream("damage");
  }

  begin(tenants: Tenants): void {
    const { options, timeline } = this.#world;
    if (options.hasDatabases !== true) return;
    const meanMs = this.#chance.pick([0, 1500, 5000]) ?? 0;
    this.#world.isHealingSlow = this.#chance.happens(0.4) && options.voters >= 3;
    this.#loadWhileSlow(tenants);
    timeline.after(options.stormMs * 0.7, () => void (this.#world.isHealingSlow = false));
    const repeat = () =>
      void timeline.after(this.#chance.waitMs(meanMs), () => {
        if (this.#isOver) return;
        this.#damage();
        repeat();
      });
    // Divergence can be told only while a majority has all its files.
    if (meanMs > 0 && options.divergenceMs === 0) repeat();
    timeline.after(
      this.#chance.within(options.stormMs / 4, options.stormMs * 0.6),
      () => this.#lose(),
    );
  }

  end(): void {
    this.#isOver = true;
    this.#world.isHealingSlow = false;
  }

  /** Whether these nodes may be without a good copy. A missed load or fork is no excuse. */
  mayLack(database: number, group: readonly NodeId[]): boolean {
    return this.#holders.get(database)?.some((id) => group.includes(id)) === false;
  }

  /** So many loads and forks that each follower misses one before the leader is lost. */
  #loadWhileSlow(tenants: Tenants): void {
    const world = this.#world;
    if (!world.isHealingSlow) return;
    const leader = world.leader();
    const database = parseInt(this.#chance.pick(["0", ...world.reference.listAt()]) ?? "");
    const kind = this.#chance.happens(database === 0 ? 0.8 : 0.3) ? "fork" : "sql";
    leader?.enter(() =>
      runInBackground(tenants.request(leader, kind, database), (error) => leader.failed(error))
    );
    world.timeline.after(this.#chance.waitMs(LOAD_MS), () => this.#loadWhileSlow(tenants));
  }

  /** The leader is the one node that has every file. */
  #lose(): void {
    const world = this.#world;
    const victim = world.leader()?.machine;
    if (this.#isOver) return;
    if (victim === undefined || !world.mayLose(victim)) {
      return void world.timeline.after(LOSS_POLL_MS, () => this.#lose());
    }
    world.count("leadersLost");
    world.trace.note("lost", victim.id);
    victim.isLost = true;
    world.isHealingSlow = false;
    world.kill(victim, "power");
  }

  /** The process ends first, or its caches would hide the damage. */
  #damage(): void {
    const world = this.#world;
    const victim = this.#chance.pick(world.running());
    const databases = victim?.process?.database;
    if (victim === undefined || !(databases instanceof OpenDatabases)) return;
    const [id = 0, path = ""] = this.#chance.pick([...databases.paths]) ?? [];
    if (id === 0 || !databases.isIntact(id)) return;
    world.kill(victim, "exit");
    const holders = world.running().filter(({ id: node, process }) =>
      process?.database instanceof OpenDatabases && process.database.isIntact(id) &&
      process.database.state.index >= databases.state.index &&
      this.#holders.get(id)?.includes(node) !== false
    );
    this.#holders.set(id, holders.map((each) => each.id));
    const kind = this.#chance.pick(KINDS) ?? "deleted";
    world.count("filesDamaged");
    world.trace.note(`damaged_${kind}`, victim.id, [id]);
    world.reference.damagedPaths.add(path);
    if (kind === "deleted") rmSync(path);
    else writeFileSync(path, damagedContent(path, kind));
  }
}

function damagedContent(path: string, kind: typeof KINDS[number]): Uint8Array {
  const connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
  const [[page = 1] = []] = connection.query(
    "SELECT rootpage FROM sqlite_schema WHERE name = 'tenant'",
  );
  connection.query("PRAGMA wal_checkpoint(TRUNCATE)");
  connection.close();
  const bytes = readFileSync(path);
  if (kind === "emptied" || kind === "halved") {
    return bytes.subarray(0, kind === "halved" ? bytes.length / 2 : 0);
  }
  const from = kind === "table" ? (Number(page) - 1) * 4096 : 0;
  return bytes.fill(0xab, from, from + 4096);
}
