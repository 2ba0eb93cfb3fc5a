import { deepStrictEqual, throws } from "node:assert/strict";
import { Buffer } from "node:buffer";
import {
  entryChainText,
  nextEntryChain,
  parseEntryChain,
} from "../../base/checksums/entry_chain.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import type { LogEntry } from "../../node/ports/log.ts";
import { assertChained, decodeSegment, encodeEntries, encodeHead } from "./segment.ts";
import { entry, write } from "./testing/log_entries.ts";
import { A, B, segment } from "./testing/named_files.ts";

const ENTRIES: readonly LogEntry[] = [
  entry(5),
  write(6, "DELETE FROM t", 9_000),
  write(7, "SELECT 1", 8_000),
  { ...entry(8, Uint8Array.of(1, 10, 3)), kind: "conf_change" },
  entry(9, encodeCommand({ kind: "set_time", nowMs: 2_000 })),
];
const HEAD = {
  ...{ clusterId: A, first: 5, last: 9, startMs: 4_000, checks: [] },
  build: { version: "3.54.1", id: null, options: "" },
  aborts: [{ index: 7, reason: "two\nlines" }],
};
const PREVIOUS = segment(1, 4);
const RECORDS = encodeEntries(ENTRIES);
const BYTES = new Uint8Array(Buffer.concat([encodeHead(HEAD), RECORDS]));
const FILE = segment(5, 9, {
  sizeBytes: RECORDS.length,
  entryChain: entryChainText(ENTRIES.reduce(nextEntryChain, parseEntryChain(PREVIOUS.entryChain))),
});

Deno.test("decodeSegment() returns the entries, with a time that only set_time turns back", () => {
  const times = [4_000, 9_000, 9_000, 9_000, 2_000];
  const entries = ENTRIES.map(({ index, term, kind, payload }, at) => (
    { index, term, kind, payload, timeMs: times[at] }
  ));
  deepStrictEqual(decodeSegment(BYTES, FILE), { ...HEAD, entries });
});

Deno.test("decodeSegment() rejects every truncation, excess bytes and another file's content", () => {
  for (let size = 0; size < BYTES.length; size++) {
    throws(() => decodeSegment(BYTES.subarray(0, size), FILE), /not a segment|does not hold/);
  }
  throws(() => decodeSegment(Uint8Array.of(...BYTES, 0), FILE), /does not hold the entries/);
  throws(() => decodeSegment(BYTES, { ...FILE, sizeBytes: 1 }), /does not hold the entries/);
  for (const other of [{ clusterId: B }, { first: 4 }, { last: 10 }]) {
    throws(() => decodeSegment(BYTES, { ...FILE, ...other }), /other entries than its name/);
  }
  throws(() => decodeSegment(Buffer.from("{oops\n"), FILE), /not a segment of a history/);
});

Deno.test("assertChained() detects a changed statement after an adjacent segment", () => {
  assertChained(decodeSegment(BYTES, FILE), { file: FILE, previous: PREVIOUS });
  const bytes = Buffer.from(BYTES);
  bytes.write("u", bytes.indexOf("FROM t") + 5);
  const altered = decodeSegment(bytes, FILE);
  throws(() => assertChained(altered, { file: FILE, previous: PREVIOUS }), /was altered/);
  assertChained(altered, { file: FILE, previous: segment(1, 3) });
});
