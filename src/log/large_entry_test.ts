/**
 * Tests entries that are written in chunks: the bytes on disk equal those of a single write, and a
 * full disk or a crash midway leaves no trace.
 */
import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { entryChainText, nextEntryChain, startEntryChain } from "../base/checksums/entry_chain.ts";
import { LARGE_PIECE_BYTES } from "../base/limits.ts";
import { logIndex, nodeId, term } from "../base/names/ids.ts";
import type { HardState, LogEntry } from "../node/ports/log.ts";
import { SimFileSystem } from "../../tests/harnesses/sim/sim_file_system.ts";
import { SegmentedLog } from "./segmented_log.ts";

const DIRECTORY = "/log";
const IDENTITY = {
  clusterId: new Uint8Array(16).fill(1),
  nodeId: 1,
  incarnation: new Uint8Array(16).fill(2),
};
const SEGMENT_SIZE_BYTES = 8192;
const LARGE_BYTES = 2 * LARGE_PIECE_BYTES + 12_345;

/** Looks random, but is deterministic. */
const NOISE = Uint8Array.from({ length: LARGE_BYTES }, (_, at) => Math.imul(at, 0x9e3779b1) >>> 24);
const ZEROS = new Uint8Array(LARGE_BYTES);
/** Has an all-zero sector in the middle of the second chunk. */
const HOLED = NOISE.slice().fill(0, LARGE_PIECE_BYTES + 5000, LARGE_PIECE_BYTES + 8000);

function state(values: { readonly commit?: number; readonly term?: number } = {}): HardState {
  return { term: term(values.term ?? 1), vote: nodeId(0), commit: logIndex(values.commit ?? 0) };
}

function entry(index: number, payload = new Uint8Array(100).fill(index), inTerm = 1): LogEntry {
  return { index: logIndex(index), term: term(inTerm), kind: "normal", payload };
}

interface Fixture {
  readonly fileSystem: SimFileSystem;
  readonly log: SegmentedLog;
  readonly pauses: () => number;
  reopened(): Promise<SegmentedLog>;
}

async function newLog(): Promise<Fixture> {
  const fileSystem = new SimFileSystem();
  let pauses = 0;
  const pause = (): Promise<void> => {
    pauses += 1;
    return Promise.resolve();
  };
  const options = { fileSystem, directory: DIRECTORY, segmentSizeBytes: SEGMENT_SIZE_BYTES, pause };
  const log = await SegmentedLog.create({ ...options, identity: IDENTITY });
  return {
    fileSystem,
    log,
    pauses: () => pauses,
    reopened: async () => {
      await log.close();
      return await SegmentedLog.open(options);
    },
  };
}

async function assertHolds(log: SegmentedLog, entries: readonly LogEntry[]): Promise<void> {
  const to = logIndex(log.lastIndex + 1);
  const found = await log.read({ from: log.firstIndex, to, sizeBytesMax: Infinity });
  deepStrictEqual(
    found.map(({ index, term }) => [index, term]),
    entries.map(({ index, term }) => [
      index,
      term,
    ]),
  );
  for (const [at, { payload }] of found.entries()) {
    const wanted = entries[at]?.payload ?? NOISE;
    ok(payload.length === wanted.length && payload.every((byte, place) => byte === wanted[place]));
  }
}

Deno.test("append() writes a large entry in pieces, and yields to the event loop", async () => {
  for (const large of [NOISE, ZEROS, HOLED]) {
    const entries = [entry(2), entry(3, large), entry(4), entry(5, large.subarray(1)), entry(6)];
    const inPieces = await newLog();
    const { log } = inPieces;
    await log.append({ entries: [entry(1)], hardState: state() });
    await log.sync();
    const appended = inPieces.log.append({ entries, hardState: state({ commit: 1 }) });
    strictEqual(inPieces.log.lastIndex, 1, "nothing is there before all is");
    await rejects(
      () => inPieces.log.append({ entries: [entry(2)], hardState: state() }),
      /in flight \(D6\)/,
    );
    await appended;
    ok(inPieces.pauses() >= 6, `${inPieces.pauses()} pauses`);
    await log.sync();
    await assertHolds(log, [entry(1), ...entries]);
    await log.append({ entries: [entry(7)], hardState: state({ commit: 6 }) });
    await log.sync();
    let chain = startEntryChain(IDENTITY.clusterId);
    for (const each of [entry(1), ...entries, entry(7)]) {
      chain = nextEntryChain(chain, each);
      strictEqual(await log.entryChain(each.index), entryChainText(chain));
    }
    const reopened = await inPieces.reopened();
    deepStrictEqual(reopened.findings, []);
    await assertHolds(reopened, [entry(1), ...entries, entry(7)]);
    await reopened.close();
  }
});

Deno.test("append() replaces entries of another leader (Raft figure 7)", async () => {
  const { log, reopened } = await newLog();
  await log.append({ entries: [entry(1), entry(2), entry(3)], hardState: state() });
  await log.sync();
  const entries = [entry(2, NOISE, 2)];
  await log.append({ entries, hardState: state({ term: 2, commit: 1 }) });
  await log.sync();
  const again = await reopened();
  await assertHolds(again, [entry(1), ...entries]);
  strictEqual(again.hardState.term, 2);
  await again.close();
});

Deno.test("append() on a full disk leaves no trace, and the log stays usable", async () => {
  const { log, fileSystem, reopened } = await newLog();
  await log.append({ entries: [entry(1)], hardState: state() });
  await log.sync();
  fileSystem.capacityBytes = 2 * LARGE_PIECE_BYTES;
  const options = { entries: [entry(2, NOISE)], hardState: state() };
  await rejects(log.append(options), { code: "disk_full" });
  strictEqual(log.lastIndex, 1);
  await log.append({ entries: [entry(2)], hardState: state() });
  await log.sync();
  fileSystem.capacityBytes = Infinity;
  await log.append({ entries: [entry(3, NOISE)], hardState: state({ commit: 2 }) });
  await log.sync();
  const again = await reopened();
  await assertHolds(again, [entry(1), entry(2), entry(3, NOISE)]);
  await again.close();
});

Deno.test("append() interrupted by a crash leaves no trace", async () => {
  const { log, reopened } = await newLog();
  await log.append({ entries: [entry(1)], hardState: state() });
  await log.sync();
  await log.append({ entries: [entry(2, NOISE)], hardState: state() });
  // Never synced: closing loses it, as a crash does.
  const again = await reopened();
  await assertHolds(again, [entry(1)]);
  await again.append({ entries: [entry(2)], hardState: state() });
  await again.sync();
  await again.close();
});
