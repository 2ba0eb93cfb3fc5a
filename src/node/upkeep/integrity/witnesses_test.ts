import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { nodeId } from "../../../base/names/ids.ts";
import { votersOnly } from "../../../raft/membership/configuration.ts";
import { evaluateDigests } from "../../member/health/consistency_result.ts";
import { confirmsCopies, countedDigests } from "./witnesses.ts";

/** One letter for each voter is its digest. A copy has a capital, and a voter that is down a dash. Read replicas follow a plus. */
function parse(letters: string) {
  const all = [...letters.replace("+", "")].map((letter, at) => ({
    nodeId: nodeId(at + 1),
    letter,
  }));
  const digests = all.filter(({ letter }) => letter !== "-")
    .map(({ nodeId, letter }) => ({ nodeId, digest: letter.toLowerCase() }));
  const copies = new Set(
    all.filter(({ letter }) => /[A-Z]/.test(letter)).map(({ nodeId }) => nodeId),
  );
  const voters = all.map(({ nodeId }) => nodeId);
  const learners = voters.splice(letters.split("+")[0]?.length ?? 0);
  return { digests, copies, configuration: { ...votersOnly(voters), learners } };
}

Deno.test("A node and its copies outvote nobody, and independent members still do (V4)", () => {
  const outcomes = {
    aab: [3],
    aaB: [3],
    aAa: [],
    AAA: [],
    aAb: "undecided",
    aAB: "undecided",
    AAB: "undecided",
    "aAAb-": "undecided",
    aAAbb: "undecided",
    aaAbb: "undecided",
    aaAbB: [4, 5],
    aaAbc: [4, 5],
    "aAA+b": [4],
    "AAA+bc": [4, 5],
    "aA-+bB": [4, 5],
    "aAA+bb": "undecided",
    "aAb+b": "undecided",
  };
  for (const [letters, expected] of Object.entries(outcomes)) {
    const { digests, ...cluster } = parse(letters);
    const result = evaluateDigests(countedDigests(digests, cluster), cluster.configuration);
    deepStrictEqual(result.kind === "decided" ? result.diverged : result.kind, expected, letters);
  }
});

Deno.test("A copy counts once all voters agree with it, or two that are no copies (V4)", () => {
  const outcomes = { aaA: true, aAA: true, AAA: true, "aA-": false, "aAAA-": false, "aaA--": true };
  for (const [letters, expected] of Object.entries(outcomes)) {
    const { digests, ...cluster } = parse(letters);
    strictEqual(confirmsCopies(digests.map(({ nodeId }) => nodeId), cluster), expected, letters);
  }
});
