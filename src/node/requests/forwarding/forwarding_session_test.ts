import { deepStrictEqual, ok } from "node:assert/strict";
import { type DeduplicatedWrite, ForwardingSession } from "./forwarding_session.ts";

function newSession() {
  return new ForwardingSession({
    nodeId: () => 1,
    bootNonce: new Uint8Array(8),
    open: () => Promise.resolve(),
  });
}

Deno.test("ForwardingSession keeps the window of each database small while a write waits in one (X1)", () => {
  const session = newSession();
  const span = (write: DeduplicatedWrite) =>
    write.name(0).sequence - write.name(0).lowestOutstanding;
  session.begin(1);
  const spans = new Set();
  for (let count = 0; count < 70_000; count++) {
    const write = session.begin(2);
    spans.add(span(write));
    write.end();
  }
  deepStrictEqual([[...spans], span(session.begin(1))], [[0], 1]);
});

Deno.test("ForwardingSession never repeats a number in a database, also after a pause (X1)", () => {
  const session = newSession();
  const last = [0, 0, 0];
  const open = [];
  for (let step = 0; step < 3_000; step++) {
    const database = step * step % 7 % 3;
    const write = session.begin(database);
    ok(write.name(0).sequence > (last[database] ?? 0));
    last[database] = write.name(0).sequence;
    open.push(write);
    if (step % 11 < 3) { for (const each of open.splice(0)) each.end(); }
  }
});
