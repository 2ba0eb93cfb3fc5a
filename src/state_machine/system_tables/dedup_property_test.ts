/**
 * A property test of forwarded-write deduplication (X1) and idempotency keys (X2). A random log has
 * keys and sessions that are resent in any order, replaced processes and late session openings.
 * With any batching, restarts, reverts to an older state and snapshots, each write runs once, each
 * retry returns the first result, and all replicas reach the same state.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import * as fc from "fast-check";
import { entryChainText } from "../../base/checksums/entry_chain.ts";
import { assertProperty } from "../../base/testing/property.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import { ELAPSED_MS_MAX } from "../../command/command_format.ts";
import type { DedupId } from "../../command/deduplication.ts";
import type { ApplyEntry, EntryResult } from "../../node/ports/apply.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import { KEY_AGE_MS_MAX } from "../shared/determinism/replicated_limits.ts";
import { copyState } from "../jobs/files/state_file.ts";
import {
  applyAll,
  contentOf,
  createTestState,
  entry,
  openTestWriter,
} from "../testing/fixtures.ts";

const NODES = 2;
const SEQUENCES = 6;

/** One random choice. The entry that it produces depends on the earlier ones. */
type Draw =
  | { readonly kind: "plain" }
  | { readonly kind: "key"; readonly key: number; readonly variant: number }
  | { readonly kind: "boot"; readonly node: number }
  | { readonly kind: "open"; readonly node: number; readonly back: number }
  | {
    readonly kind: "forward";
    readonly node: number;
    readonly back: number;
    readonly sequence: number;
    readonly waiting: number;
  };

const small = (max: number): fc.Arbitrary<number> => fc.nat(max);

const draw: fc.Arbitrary<Draw> = fc.oneof(
  { weight: 1, arbitrary: fc.constant<Draw>({ kind: "plain" }) },
  {
    weight: 6,
    arbitrary: fc.tuple(small(19), small(9)).map(([key, chance]): Draw => {
      return { kind: "key", key, variant: chance === 0 ? 1 : 0 };
    }),
  },
  { weight: 1, arbitrary: small(NODES - 1).map((node): Draw => ({ kind: "boot", node })) },
  {
    weight: 2,
    arbitrary: fc.tuple(small(NODES - 1), small(2)).map(([node, back]): Draw => {
      return { kind: "open", node, back };
    }),
  },
  {
    weight: 6,
    arbitrary: fc.tuple(small(NODES - 1), small(4), small(SEQUENCES), small(SEQUENCES)).map(
      ([node, back, sequence, waiting]): Draw => {
        return { kind: "forward", node, back: Math.max(back - 2, 0), sequence, waiting };
      },
    ),
  },
);

/** Almost always the maximum for an entry, so that keys expire within one log. */
const elapsed = fc.oneof(
  { weight: 1, arbitrary: fc.constant(1) },
  { weight: 15, arbitrary: fc.constant(ELAPSED_MS_MAX) },
);

/** What happens to the replica after an entry. */
const event = fc.oneof(
  { weight: 12, arbitrary: fc.constant("none" as const) },
  { weight: 4, arbitrary: fc.constant("batch" as const) },
  { weight: 4, arbitrary: fc.constantFrom("restart", "copy", "fall back", "snapshot") },
);

type Event = "none" | "batch" | "restart" | "copy" | "fall back" | "snapshot";

/** An entry and its deduplication id, if any. */
interface Logged {
  readonly item: ApplyEntry;
  readonly name: string | undefined;
  readonly isKey: boolean;
  readonly elapsedMs: number;
}

/** A process of a forwarding node. */
interface Boot {
  readonly nonce: bigint;
  readonly seenIndex: number;
}

const FIRST_INDEX = 2;

/** Builds the log. Index 2 creates the table. */
function logOf(draws: readonly (readonly [Draw, number])[]): readonly Logged[] {
  const log: Logged[] = [
    {
      item: entry(FIRST_INDEX, ["CREATE TABLE t(name, n)"]),
      name: undefined,
      isKey: false,
      elapsedMs: 0,
    },
  ];
  const boots: Boot[][] = Array.from({ length: NODES }, () => [{ nonce: 0n, seenIndex: 0 }]);
  for (const [each, elapsedMs] of draws) {
    const index = FIRST_INDEX + log.length;
    const insert = (name: string, variant: number, retry?: DedupId): Logged => ({
      item: entry(index, [["INSERT INTO t VALUES(?, ?) RETURNING random()", name, variant]], {
        elapsedMs,
        ...(retry === undefined ? {} : { retry }),
      }),
      name: retry === undefined ? undefined : name,
      isKey: retry?.kind === "key",
      elapsedMs,
    });
    switch (each.kind) {
      case "plain":
        log.push(insert("plain", index));
        break;
      case "key": {
        const [user, key] = [`u${each.key % 2}`, `k${each.key >> 1}`];
        log.push(insert(user + key, each.variant, { kind: "key", user, key, format: 0 }));
        break;
      }
      case "boot":
        boots[each.node]?.push({ nonce: BigInt(index), seenIndex: index - 1 });
        break;
      default: {
        const { node } = each;
        const { nonce, seenIndex } = bootOf(boots, each);
        if (each.kind === "open") {
          const payload = encodeCommand({
            kind: "open_session",
            nodeId: node,
            bootNonce: nonce,
            seenIndex,
          });
          log.push({
            item: { ...entry(index, []), payload },
            name: undefined,
            isKey: false,
            elapsedMs: 0,
          });
          break;
        }
        const { sequence, waiting } = each;
        log.push(insert(`${node}/${nonce}/${sequence}`, 0, {
          kind: "session",
          nodeId: node,
          bootNonce: nonce,
          sequence,
          lowestOutstanding: Math.max(sequence - waiting, 0),
          format: 0,
        }));
      }
    }
  }
  return log;
}

/** The node's current process, or the one `back` processes earlier. */
function bootOf(
  boots: readonly Boot[][],
  of: { readonly node: number; readonly back: number },
): Boot {
  const own = boots[of.node] ?? [];
  const boot = own[Math.max(own.length - 1 - of.back, 0)];
  ok(boot !== undefined);
  return boot;
}

/** A replica's final state. */
interface Outcome {
  readonly answers: readonly (EntryResult | undefined)[];
  readonly content: string;
  readonly resultChain: string;
  readonly logClockMs: number;
}

/** Applies the log in batches, with the given `events` after each entry. */
function applyLog(
  folder: TemporaryFolder,
  log: readonly Logged[],
  events: readonly Event[],
): Outcome {
  let files = 0;
  const newFile = (): string => folder.file(`${events.length}-${files++}.sqlite`);
  let path = newFile();
  createTestState(path);
  let copy: string | undefined;
  const answers: (EntryResult | undefined)[] = [];
  let from = 0;
  let writer = openTestWriter(path);
  try {
    for (let at = 0; at < log.length; at++) {
      const what = at === log.length - 1 ? "batch" : events[at] ?? "none";
      if (what === "none") continue;
      applyRange(writer, log.slice(from, at + 1).map(({ item }) => item), { answers, from });
      from = at + 1;
      if (what === "batch") continue;
      writer[Symbol.dispose]();
      if (what === "copy") copy = copyTo(path, newFile());
      if (what === "fall back" && copy !== undefined) path = copyTo(copy, newFile());
      if (what === "snapshot") path = copyTo(path, newFile());
      writer = openTestWriter(path);
      // Entries missing from the older state are applied again and give the same results.
      const { appliedIndex } = writer.record;
      const lacking = log.slice(appliedIndex + 1 - FIRST_INDEX, from).map(({ item }) => item);
      if (lacking.length > 0) {
        applyRange(writer, lacking, { answers, from: appliedIndex + 1 - FIRST_INDEX });
      }
    }
    const { resultChain, logClockMs } = writer.record;
    return {
      answers,
      content: contentOf(path),
      resultChain: entryChainText(resultChain),
      logClockMs,
    };
  } finally {
    writer[Symbol.dispose]();
  }
}

function applyRange(
  writer: ReturnType<typeof openTestWriter>,
  items: readonly ApplyEntry[],
  into: { readonly answers: (EntryResult | undefined)[]; readonly from: number },
): void {
  const outcome = applyAll(writer, items);
  strictEqual(outcome.answers.length, items.length);
  outcome.answers.forEach((answer, place) => {
    const at = into.from + place;
    if (at < into.answers.length) deepStrictEqual(answer, into.answers[at]);
    into.answers[at] = answer;
  });
}

function copyTo(from: string, to: string): string {
  copyState(testLibrary(), { from, to, isDurable: true });
  return to;
}

/**
 * Checks that each write runs once while its id is retained, and that retries return the first
 * result.
 */
function checkOnce(log: readonly Logged[], { answers }: Outcome): ReadonlyMap<string, number> {
  const firsts = new Map<
    string,
    { readonly index: number; readonly clockMs: number; readonly answer: string }
  >();
  const runs = new Map<string, number>();
  let clockMs = 0;
  log.forEach(({ item, name, isKey, elapsedMs }, at) => {
    clockMs += elapsedMs;
    const answer = answers[at];
    ok(answer !== undefined);
    if (name === undefined) return;
    const first = firsts.get(name);
    if (typeof answer === "string") {
      const isForgotten = isKey && first !== undefined && clockMs - first.clockMs >= KEY_AGE_MS_MAX;
      ok(first === undefined || isForgotten, `entry ${item.index} runs ${name} again`);
      firsts.set(name, { index: item.index, clockMs, answer });
      runs.set(name, (runs.get(name) ?? 0) + 1);
    } else if ("results" in answer) {
      deepStrictEqual(answer, { results: first?.answer, index: first?.index });
    } else {
      ok(answer.code === (isKey ? "key_reused" : "session_refused"), answer.error);
    }
  });
  return runs;
}

Deno.test("Each keyed or forwarded write runs once despite retries, batching, crashes and snapshots", async () => {
  let repeated = 0;
  let expired = 0;
  let refused = 0;
  await assertProperty(
    fc.property(
      fc.array(fc.tuple(draw, elapsed), { minLength: 110, maxLength: 150, size: "max" }),
      fc.array(event, { minLength: 150, maxLength: 150 }),
      (draws, events) => {
        using folder = new TemporaryFolder();
        const log = logOf(draws);
        const whole = applyLog(folder, log, []);
        const broken = applyLog(folder, log, events);
        deepStrictEqual(broken, whole);
        const runs = checkOnce(log, whole);
        for (const [name, count] of runs) {
          const rows = whole.content.split("\n").filter((line) =>
            line.includes(`|string ${name}|`)
          );
          strictEqual(rows.filter((line) => line.startsWith("t: ")).length, count, name);
          if (count > 1) expired++;
        }
        for (const answer of whole.answers) {
          if (typeof answer !== "object") continue;
          if ("results" in answer) repeated++;
          else refused++;
        }
      },
    ),
    { numRuns: 12 },
  );
  // Lower counts would mean that the cases were not exercised.
  ok(
    repeated > 50 && refused > 50 && expired > 5,
    JSON.stringify({ repeated, refused, expired }),
  );
});
