/** A node that loses power while it creates, writes and drops named databases, and takes snapshots (D9). */
import { deepStrictEqual, doesNotMatch, ok } from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import { call, create, list, PROGRAM, run } from "../databases/named_client.ts";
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

  async work(entropy: SimEntropy): Promise<void> {
    for (let count = 0; count < OPERATIONS_MAX; count++) {
      const [before = {}] = this.states;
      const name = pick(entropy, ["default", "a", "b", "c", "d"]);
      const { [name]: rows, ...others } = before;
      const [database = 0, choice] = [(await list(this.#member))[name], entropy.below(10)];
      if (choice === 0) await post(this.#member, "/snapshot");
      else if (rows === undefined) {
        await this.#change({ ...others, [name]: 0 }, create(this.#member, name));
      } else if (choice === 1 && database > 0) {
        await this.#change(others, call(this.#member, { kind: "drop", database }));
      } else {await this.#change(
          { ...others, [name]: rows + 1 },
          run(this.#member, database, INSERT),
        );}
    }
  }

  async check(): Promise<void> {
    const found: Record<string, number> = {};
    for (const [name, id] of Object.entries({ default: 0, ...await list(this.#member) })) {
      const rows = await run(this.#member, id, "SELECT count(*) FROM t");
      found[name] = rows === "no such table: t" ? 0 : rows[0][0];
      deepStrictEqual(await run(this.#member, id, "PRAGMA integrity_check"), [["ok"]]);
    }
    ok(
      this.states.some((state) => isDeepStrictEqual(state, found)),
      JSON.stringify({ found, expected: this.states }),
    );
    this.states = [found];
  }

  async #change(after: Counts, request: Promise<unknown>): Promise<void> {
    this.states = [...this.states, after];
    await request;
    this.states = [after];
  }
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
  const member = await cluster.add("n0", [], power.environmentOf(0));
  const [client, entropy] = [new Client(member), new SimEntropy(seed)];
  const fork = () => new SimEntropy(entropy.below(2 ** 30));
  try {
    for (const name of activities) {
      const [pattern, stepsMax] = pick(entropy, Object.entries(STEPS_MAX));
      power.arm({
        nodes: [0],
        pattern: `n0/${pattern}`,
        step: 1 + entropy.below(stepsMax),
        stallMs: 0,
      });
      await client.work(fork()).catch((error) => ok(power.isOff, error));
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
      await client.check();
    }
  } catch (cause) {
    throw new Error(`Failed at databases: ${cause}\n${member.node.log().slice(-3000)}`, { cause });
  }
}
