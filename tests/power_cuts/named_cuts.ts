/**
 * A node that loses power while it creates, forks, loads, writes and drops named databases, and takes
 * snapshots (D9). With the activity `transfers` it is a replica, which receives them from its leader (D10).
 */
import { deepStrictEqual, doesNotMatch, ok } from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { call, list, PROGRAM, run, untilCaughtUp } from "../databases/named_client.ts";
import type { Call } from "../databases/named_main.ts";
import { clearMemory, MODES } from "../loads/scene.ts";
import { SimEntropy } from "../sim/sim_entropy.ts";
import { eventually, type Member, TestCluster } from "../support/cluster.ts";
import { post } from "./activities.ts";
import { chooseLoss, type CutOptions, pick } from "./cut_cluster.ts";
import { PowerSupply } from "./power_supply.ts";

const OPERATIONS_MAX = 40;
const STEPS_MAX = {
  "*": 400,
  "state/databases": 12,
  "state/databases/*.new": 40,
  "state/databases/catalog*": 8,
  "state/loads/*": 120,
  "state/*/databases*": 20,
};
const TRANSFER_STEPS_MAX = {
  "state/*": 200,
  "state/databases*": 40,
  "state/*/databases*": 60,
  never: 1,
};
const INSERT = "CREATE TABLE IF NOT EXISTS t(a); INSERT INTO t VALUES(randomblob(3000))";

/** The number of rows by database. */
type Counts = Readonly<Record<string, number>>;

class Client {
  /** The acknowledged state, and that after the request without an answer. */
  states: readonly Counts[] = [{ default: 0 }];
  readonly #member: Member;

  constructor(member: Member) {
    this.#member = member;
  }

  async work(entropy: SimEntropy, operations = OPERATIONS_MAX): Promise<void> {
    for (let count = 0; count < operations; count++) {
      const [before = {}] = this.states;
      const [name, from] = [
        pick(entropy, ["default", "a", "b", "c", "d"]),
        pick(entropy, Object.keys(before)),
      ];
      const { [name]: rows, ...others } = before;
      const { [name]: database = 0, [from]: source = 0 } = await list(this.#member);
      const choice = entropy.below(20);
      const change = (count = 0, request: Call) =>
        this.#change({ ...others, [name]: count }, request);
      if (choice < 2) await post(this.#member, "/snapshot");
      else if (rows === undefined && choice < 10) await change(0, { kind: "create", name });
      else if (rows === undefined) {
        await change(before[from], { kind: "fork", database: source, name });
      } else if (choice < 4 && database > 0) await this.#change(others, { kind: "drop", database });
      else await change(rows + 1, { kind: choice === 4 ? "script" : "sql", database, sql: INSERT });
    }
  }

  /** An absent replica then needs a transfer: it lacks the file, or for the default database the log too. */
  async load(entropy: SimEntropy): Promise<void> {
    const database = pick(entropy, [0, ...Object.values(await list(this.#member)).slice(0, 1)]);
    await call(this.#member, { kind: "script", database, sql: "PRAGMA user_version = 1" });
  }

  async check(member: Member): Promise<void> {
    const found: Record<string, number> = {};
    for (const [name, id] of Object.entries({ default: 0, ...await untilCaughtUp(member) })) {
      const rows = await run(member, id, "SELECT count(*) FROM t");
      found[name] = rows === "no such table: t" ? 0 : rows[0][0];
      deepStrictEqual(await run(member, id, "PRAGMA integrity_check"), [["ok"]]);
    }
    ok(
      this.states.some((state) => isDeepStrictEqual(state, found)),
      JSON.stringify({ found, expected: this.states }),
    );
    this.states = [found];
  }

  async #change(after: Counts, request: Call): Promise<void> {
    this.states = [...this.states, after];
    await call(this.#member, request);
    this.states = [after];
  }
}

/** The replica has unsynced writes, also in files that the next transfer leaves out. */
async function leaveBehind(
  replica: Member,
  client: Client,
  { entropy, power }: { entropy: SimEntropy; power: PowerSupply },
): Promise<void> {
  await client.work(entropy, 8);
  await untilCaughtUp(replica);
  // A signal could fall between a change and its record.
  power.arm({ nodes: [0], pattern: "", step: 0, stallMs: 0 });
  power.switchOff();
  await eventually(
    () => Promise.resolve(replica.node.ended() !== undefined),
    "the end of the process",
  );
  power.switchOn();
  doesNotMatch(replica.node.log(), /\bERROR\b/);
  await client.work(entropy, 3);
  await client.load(entropy);
}

/** Like `runCuts`, on one node. */
export async function runNamedCuts({ seed, mode, activities, onCut }: CutOptions): Promise<void> {
  using memory = new TemporaryFolder();
  using power = new PowerSupply();
  const flags = MODES[mode === "disk" ? "on disk" : "in memory"];
  await using cluster = new TestCluster({
    folder: power.root,
    ramFolder: memory.path,
    flags,
    program: PROGRAM,
  });
  const leader = activities.includes("transfers") ? await cluster.add("leader") : undefined;
  const member = await cluster.add(
    "n0",
    leader ? ["--raft-non-voter"] : [],
    power.environmentOf(0),
  );
  const [client, entropy] = [new Client(leader ?? member), new SimEntropy(seed)];
  const fork = () => new SimEntropy(entropy.below(2 ** 30));
  try {
    for (const name of activities) {
      if (leader) await leaveBehind(member, client, { entropy: fork(), power });
      const [pattern, stepsMax] = pick(
        entropy,
        Object.entries(leader ? TRANSFER_STEPS_MAX : STEPS_MAX),
      );
      power.arm({
        nodes: [0],
        pattern: `n0/${pattern}`,
        step: 1 + entropy.below(stepsMax),
        stallMs: 0,
      });
      const work = leader
        ? cluster.restart(member).then(() => untilCaughtUp(member))
        : client.work(fork());
      await work.catch((error) => ok(power.isOff, error));
      onCut(name, power.isOff ? "during" : "after");
      power.switchOff();
      await eventually(
        () => Promise.resolve(member.node.ended() !== undefined),
        "the end of the process",
      );
      doesNotMatch(member.node.log(), /\bERROR\b/);
      // After a mere kill, the node passes over entries that a later cut may still take from their files.
      if (entropy.below(4) > 0) {
        power.disk.losePower(member.dataDirectory, chooseLoss(fork()));
        clearMemory(member);
      }
      power.switchOn();
      await cluster.restart(member);
      await client.check(member);
    }
  } catch (cause) {
    throw new Error(`Failed at databases: ${cause}\n${member.node.log().slice(-3000)}`, { cause });
  }
}
