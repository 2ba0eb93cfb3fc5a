import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { type Carried, decide, type Known } from "./decision.ts";

const PAGE = new URL("../../../../docs/contributing/transactions.md", import.meta.url);

const KNOWN = [
  "unasked",
  "nothing",
  "own_end",
  "other_end",
  "commit",
  "forgotten",
  "refused",
] as const;
const STEPS = ["begin", "resume", "end", "leave", "cancel"] as const;
const BATONS = ["none", "read_only", "unwritten", "written"] as const;
const FLAGS = ["isHeld", "isFirst", "mayWrite", "mayCommit"] as const;

function* inputs(): Generator<readonly [Known, Carried]> {
  for (const known of KNOWN) {
    for (const step of STEPS) {
      for (const baton of BATONS) {
        for (let bits = 0; bits < 2 ** FLAGS.length; bits++) {
          const flags = Object.fromEntries(FLAGS.map((name, at) => [name, (bits >> at & 1) === 1]));
          yield [known, { step, baton, ...flags } as Carried];
        }
      }
    }
  }
}

Deno.test("the first matching row of the table in transactions.md gives every decision, and each row is needed", () => {
  const [, table = ""] = Deno.readTextFileSync(PAGE).split(/^\| The log \|.*\n.*\n/m);
  const rows = table.split("\n\n", 1).join().split("\n").map((line) =>
    line.split("|").slice(1, 6).map((cell) =>
      [...cell.matchAll(/`(.+?)`/g)].map(([, name]) => name ?? "")
    )
  );
  const unused = new Set(rows);
  for (const [known, carried] of inputs()) {
    const holds = (flag: string): boolean =>
      carried[flag.replace("!", "") as keyof Carried] === !flag.startsWith("!");
    const row =
      rows.find(([knowns = [], steps = [], batons = [], flags = []]) =>
        knowns.includes(known) && (steps.length === 0 || steps.includes(carried.step)) &&
        (batons.length === 0 || batons.includes(carried.baton)) && flags.every(holds)
      ) ?? [];
    strictEqual(decide(known, carried), row[4]?.[0], `${known} ${JSON.stringify(carried)}`);
    unused.delete(row);
  }
  deepStrictEqual([...unused], []);
});
