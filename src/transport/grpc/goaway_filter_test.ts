import { deepStrictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { GoawayFilter } from "./goaway_filter.ts";

const [DATA, GOAWAY] = [0, 7];

function frame(type: number, length: number): Buffer {
  // A frame's payload may look like the header of another frame.
  return Buffer.from([0, 0, length, type, 0, 0, 0, 0, 1, ...new Array(length).fill(GOAWAY)]);
}

Deno.test("GoawayFilter removes only GOAWAY frames, however the input is split", () => {
  const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
  const [first, second, third] = [frame(DATA, 20), frame(DATA, 0), frame(DATA, 200)];
  const sent = Buffer.concat([
    ...[preface, frame(GOAWAY, 8), first, frame(GOAWAY, 30), frame(GOAWAY, 8)],
    ...[second, third, frame(GOAWAY, 8)],
  ]);
  const expected = Buffer.concat([preface, first, second, third]);
  for (let size = 1; size <= sent.length; size++) {
    const filter = new GoawayFilter();
    const taken: Buffer[] = [];
    for (let at = 0; at < sent.length; at += size) {
      taken.push(filter.take(sent.subarray(at, at + size)));
    }
    deepStrictEqual(Buffer.concat(taken), expected, `${size} bytes at a time`);
  }
});
