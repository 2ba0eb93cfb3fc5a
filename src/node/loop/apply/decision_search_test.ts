import { deepStrictEqual } from "node:assert/strict";
import { logIndex } from "../../../base/names/ids.ts";
import { CRASH_REASON } from "../../../command/command.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";
import { decisionPayload, memoryEntry, MemoryLog, settle } from "../../testing/fakes.ts";
import { DecisionSearch } from "./decision_search.ts";

/** A search for the decision on entry 2, in a log that continues with `payloads`. */
function setUp(
  payloads: readonly (Uint8Array | undefined)[],
  mayObey = (): boolean => true,
): {
  readonly log: MemoryLog;
  readonly search: DecisionSearch;
  readonly events: string[];
} {
  const log = new MemoryLog();
  log.entries = [undefined, ...payloads].map((payload, place) =>
    memoryEntry(2 + place, payload === undefined ? {} : { payload })
  );
  const events: string[] = [];
  const search = new DecisionSearch({
    index: logIndex(2),
    log,
    mayObey,
    onFound: ({ index, decision }) => events.push(`${decision} ${index}`),
    onMissing: () => events.push("missing"),
    onFatal: (error) => events.push(`fatal ${error}`),
  });
  return { log, search, events };
}

Deno.test("DecisionSearch takes the first decision in the log, regardless of later ones (A4)", async () => {
  const { search, events } = setUp([
    undefined,
    decisionPayload(2, "abort"),
    decisionPayload(2, "run"),
  ]);
  search.advance(logIndex(5));
  await settle();
  deepStrictEqual(events, ["abort 2"]);
});

Deno.test("DecisionSearch asks again whether a decision may be obeyed, and takes no later one (A4b)", async () => {
  let isTime = false;
  const { search, events } = setUp(
    [decisionPayload(2, "run"), decisionPayload(2, "abort")],
    () => isTime,
  );
  for (const target of [3, 4]) {
    search.advance(logIndex(target));
    await settle();
  }
  deepStrictEqual(events, ["missing", "missing"]);
  isTime = true;
  search.advance(logIndex(4));
  search.advance(logIndex(4));
  deepStrictEqual(events.slice(2), ["run 2"]);
});

Deno.test("DecisionSearch lets the breaker's abort override a run that this node may not obey (A4b)", async () => {
  const abort = encodeCommand({
    kind: "decision",
    index: 2,
    decision: "abort",
    reason: CRASH_REASON,
  });
  const { search, events } = setUp([decisionPayload(2, "run"), abort], () => false);
  search.advance(logIndex(4));
  await settle();
  deepStrictEqual(events, ["abort 2"]);
});

Deno.test("DecisionSearch treats a membership change as a decision to run (A4)", async () => {
  const { log, search, events } = setUp([undefined, new Uint8Array(3)]);
  log.entries = log.entries.map((entry) =>
    entry.index === 4 ? { ...entry, kind: "conf_change" } : entry
  );
  search.advance(logIndex(4));
  await settle();
  deepStrictEqual(events, ["run 2"]);
});

Deno.test("DecisionSearch skips decisions on other entries and empty entries", async () => {
  const { log, search, events } = setUp([
    decisionPayload(9, "abort"),
    new Uint8Array(0),
    decisionPayload(2, "abort"),
    decisionPayload(2, "run"),
  ]);
  log.entries = log.entries.map((entry) =>
    entry.index === 5 ? { ...entry, kind: "conf_change" } : entry
  );
  search.advance(logIndex(6));
  await settle();
  deepStrictEqual(events, ["run 2"]);
});

Deno.test("DecisionSearch stops at the commit index, and reports a missing decision each time", async () => {
  const { search, events } = setUp([undefined, decisionPayload(2, "run")]);
  search.advance(logIndex(3));
  await settle();
  search.advance(logIndex(3));
  await settle();
  deepStrictEqual(events, ["missing", "missing"]);
  search.advance(logIndex(4));
  await settle();
  deepStrictEqual(events.slice(2), ["run 2"]);
});

Deno.test("DecisionSearch reads each entry once, and stops reading after it finds a decision", async () => {
  const { log, search, events } = setUp([undefined, undefined, decisionPayload(2, "run")]);
  const ranges: string[] = [];
  const { read } = log;
  log.read = (options) => {
    ranges.push(`${options.from}-${options.to}`);
    return read.call(log, options);
  };
  search.advance(logIndex(3));
  search.advance(logIndex(4));
  await settle();
  search.advance(logIndex(5));
  await settle();
  search.advance(logIndex(5));
  await settle();
  deepStrictEqual([ranges, events], [["3-4", "4-5", "5-6"], ["missing", "run 2"]]);
});

Deno.test("DecisionSearch propagates a disk error", async () => {
  const { log, search, events } = setUp([undefined]);
  log.read = () => Promise.reject(new Error("gone"));
  search.advance(logIndex(3));
  await settle();
  deepStrictEqual(events, ["fatal Error: gone"]);
});

Deno.test("DecisionSearch stops where the log has restarted after a snapshot", async () => {
  const { log, search, events } = setUp([undefined, decisionPayload(2, "run")]);
  let reads = 0;
  log.read = () => {
    reads += 1;
    return reads > 9 ? Promise.reject(new Error("reads for ever")) : Promise.resolve([]);
  };
  search.advance(logIndex(4));
  await settle();
  deepStrictEqual([events, reads], [["missing"], 1]);
});
