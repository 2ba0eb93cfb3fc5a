import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { logIndex, nodeId, term } from "../base/names/ids.ts";
import type { LogEntry } from "../node/ports/log.ts";
import { SimFileSystem } from "../../tests/harnesses/sim/sim_file_system.ts";
import { readLogPrefix } from "./log_prefix.ts";
import { SegmentedLog } from "./segmented_log.ts";

const DIRECTORY = "/log";
const COUNT = 60;
/** The distance between the offsets that the test corrupts. */
const STEP_BYTES = 397;

const HARD_STATE = { term: term(1), vote: nodeId(0), commit: logIndex(0) };

function entry(index: number): LogEntry {
  const payload = new Uint8Array(300).fill(index % 251 + 1);
  return { index: logIndex(index), term: term(1), kind: "normal", payload };
}

/** Writes several segments, syncing each entry separately. @returns the files, oldest first. */
async function fill(fileSystem: SimFileSystem): Promise<readonly string[]> {
  const options = { fileSystem, directory: DIRECTORY, segmentSizeBytes: 8192 };
  const identity = {
    clusterId: new Uint8Array(16).fill(1),
    nodeId: 1,
    incarnation: new Uint8Array(16).fill(2),
  };
  const log = await SegmentedLog.create({ ...options, identity });
  for (let index = 1; index <= COUNT; index++) {
    await log.append({ entries: [entry(index)], hardState: HARD_STATE });
    await log.sync();
  }
  await log.close();
  const names = await fileSystem.listFiles(DIRECTORY);
  return names.filter((name) => name.endsWith(".log")).map((name) => `${DIRECTORY}/${name}`);
}

/** Changes a byte. @returns a function that changes it back. */
function flip(fileSystem: SimFileSystem, path: string, offset: number): () => void {
  const file = fileSystem.openSync(path, "write");
  const byte = new Uint8Array(1);
  file.readSync(byte, offset);
  const change = (): void => {
    byte[0] = (byte[0] ?? 0) ^ 0xff;
    file.writeSync(byte, offset);
  };
  change();
  return () => {
    change();
    file.close();
  };
}

/** Checks a copy of the prefix and that it accepts further entries. @returns its last index. */
async function copyAndAppend(fileSystem: SimFileSystem, directory: string): Promise<number> {
  const log = await SegmentedLog.open({ fileSystem, directory });
  const { lastIndex } = log;
  const range = { from: logIndex(1), to: logIndex(lastIndex + 1), sizeBytesMax: 1e9 };
  const expected = Array.from({ length: lastIndex }, (_, at) => entry(at + 1));
  deepStrictEqual(lastIndex === 0 ? [] : await log.read(range), expected);
  await log.append({ entries: [entry(lastIndex + 1)], hardState: HARD_STATE });
  await log.sync();
  await log.close();
  return lastIndex;
}

Deno.test("readLogPrefix() keeps everything before a corrupt byte at any offset, and changes no file", async () => {
  const fileSystem = new SimFileSystem();
  const paths = await fill(fileSystem);
  ok(paths.length >= 3, `${paths.length} segments`);
  const whole = await readLogPrefix({ fileSystem, directory: DIRECTORY });
  deepStrictEqual([whole.damage, whole.log?.lastIndex], [undefined, COUNT]);
  await whole.log?.close();
  const found: number[] = [];
  for (const path of paths) {
    const file = fileSystem.openSync(path, "read");
    const sizeBytes = file.sizeSync();
    file.close();
    for (let offset = 0; offset < sizeBytes; offset += STEP_BYTES) {
      const changeBack = flip(fileSystem, path, offset);
      const prefix = await readLogPrefix({ fileSystem, directory: DIRECTORY });
      // Nothing was written there.
      if (prefix.damage === undefined) strictEqual(prefix.log?.lastIndex, COUNT);
      else if (prefix.log === undefined) found.push(0);
      else {
        const copy = `/copy-${found.length}`;
        await fileSystem.makeDirectory(copy);
        await prefix.copyTo(copy);
        found.push(await copyAndAppend(fileSystem, copy));
        strictEqual(found.at(-1), prefix.log.lastIndex);
      }
      await prefix.log?.close();
      changeBack();
    }
  }
  deepStrictEqual(found, [...found].sort((left, right) => left - right), "the later, the more");
  ok(new Set(found).size > COUNT / 2);
  const after = await readLogPrefix({ fileSystem, directory: DIRECTORY });
  strictEqual(after.damage, undefined);
  await after.log?.close();
});
