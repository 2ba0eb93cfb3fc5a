import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { assertDefined } from "../../base/errors/assert.ts";
import { openCLibrary } from "../../base/os/deno_c_library.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { openOutputDescriptor } from "../../base/os/deno_output_descriptor.ts";
import { BACKLOG_BYTES_MAX, QueuedOutput } from "./queued_output.ts";

const { symbols: libc } = assertDefined(
  openCLibrary({
    pipe: { parameters: ["buffer"], result: "i32" },
    socketpair: { parameters: ["i32", "i32", "i32", "buffer"], result: "i32" },
    posix_openpt: { parameters: ["i32"], result: "i32" },
    unlockpt: { parameters: ["i32"], result: "i32" },
    ioctl: { parameters: ["i32", "usize", "i32"], result: "i32" },
    tcflow: { parameters: ["i32", "i32"], result: "i32" },
    fcntl: { parameters: ["i32", "i32", "i32"], result: "i32" },
    read: { parameters: ["i32", "buffer", "usize"], result: "isize" },
    close: { parameters: ["i32"], result: "i32" },
  }),
  "no C library",
);

const [F_GETFL, F_SETFL, O_NONBLOCK, O_RDWR_NOCTTY] = [3, 4, 0x800, 0x102];
const [TCOOFF, TCOON, TIOCGPTPEER] = [0, 1, 0x5441n];

type Ends = readonly [reader: number, writer: number];

const KINDS = {
  pipe: (): Ends => pair((ends) => libc.pipe(ends)),
  socket: (): Ends => pair((ends) => libc.socketpair(1, 1, 0, ends)),
  terminal: (): Ends => {
    const master = libc.posix_openpt(O_RDWR_NOCTTY);
    strictEqual(libc.unlockpt(master), 0);
    return [master, libc.ioctl(master, TIOCGPTPEER, O_RDWR_NOCTTY)];
  },
};

function pair(create: (ends: Int32Array<ArrayBuffer>) => number): Ends {
  const ends = new Int32Array(2);
  strictEqual(create(ends), 0);
  return [ends[0] ?? -1, ends[1] ?? -1];
}

/** A `QueuedOutput` on real descriptors, which only the test reads. */
class Channel {
  readonly output: QueuedOutput;
  readonly reader: number;
  readonly writer: number;
  #text = "";

  constructor(kind: keyof typeof KINDS) {
    [this.reader, this.writer] = KINDS[kind]();
    libc.fcntl(this.reader, F_SETFL, O_NONBLOCK);
    this.output = new QueuedOutput({
      descriptor: openOutputDescriptor(this.writer),
      clock: new DenoClock(),
      describeGap: (count) => `gap ${count}\n`,
    });
  }

  /** All complete lines so far. A terminal ends them with CR LF. */
  read(): string[] {
    const buffer = new Uint8Array(65_536);
    for (let count; (count = Number(libc.read(this.reader, buffer, 65_536n))) > 0;) {
      this.#text += new TextDecoder().decode(buffer.subarray(0, count));
    }
    return this.#text.split(/\r?\n/).slice(0, -1);
  }

  async readUntil(last: string): Promise<string[]> {
    for (const deadlineMs = performance.now() + 30_000; this.read().at(-1) !== last;) {
      ok(performance.now() < deadlineMs, `no line ${last}`);
      await new DenoClock().sleep(1);
    }
    return this.read();
  }
}

/** Twice the backlog. Some lines are longer than one write. */
const LINES = Array.from(
  { length: BACKLOG_BYTES_MAX / 128 },
  (_, at) => `${at} ${"x".repeat(at % 50 === 0 ? 9_000 : 80)}`,
);

/** What the reader must get: the first lines, the size of the gap, and the last lines. */
function assertOneGap(lines: readonly string[], written: readonly string[], dropped: number): void {
  ok(dropped > 0);
  const at = lines.indexOf(`gap ${dropped}`);
  deepStrictEqual(lines, written.toSpliced(at, dropped, `gap ${dropped}`));
}

/**
 * Each written line must arrive in its place, or be counted by a gap there. There can be several gaps:
 * the kernel empties a terminal's buffer in the background, which makes room without a read.
 */
function assertGaps(lines: readonly string[], written: readonly string[], dropped: number): void {
  const places = lines.flatMap((line): (string | undefined)[] =>
    line.startsWith("gap ") ? Array(Number(line.slice(4))).fill(undefined) : [line]
  );
  ok(dropped > 0);
  strictEqual(places.filter((line) => line === undefined).length, dropped);
  deepStrictEqual(places.map((line, at) => line ?? written[at]), written);
  strictEqual(lines.at(-1), written.at(-1));
}

for (const kind of ["pipe", "socket", "terminal"] as const) {
  Deno.test(`QueuedOutput never waits for a ${kind} that is not read, and reports the lines that it dropped`, async () => {
    const channel = new Channel(kind);
    const written = [...LINES, "last"];
    for (const line of written) channel.output.write(`${line}\n`);
    const assertLines = kind === "terminal" ? assertGaps : assertOneGap;
    assertLines(await channel.readUntil("last"), written, channel.output.droppedCount);
    strictEqual(libc.fcntl(channel.writer, F_GETFL, 0) & O_NONBLOCK, 0, "a shared flag");
    channel.output.flush();
  });
}

for (const kind of ["pipe", "socket"] as const) {
  Deno.test(`QueuedOutput.flush() gets the last lines into a full ${kind}`, () => {
    const channel = new Channel(kind);
    const written = [...LINES, `fatal: ${"y".repeat(20_000)}`];
    for (const line of written) channel.output.write(`${line}\n`);
    channel.output.flush();
    assertOneGap(channel.read(), written, channel.output.droppedCount);
  });
}

Deno.test("QueuedOutput keeps lines while a terminal is stopped, and flush() gives up on it", async () => {
  const channel = new Channel("terminal");
  libc.tcflow(channel.writer, TCOOFF);
  channel.output.write("one\n");
  channel.output.flush();
  deepStrictEqual(channel.read(), []);
  channel.output.write("two\n");
  libc.tcflow(channel.writer, TCOON);
  deepStrictEqual(await channel.readUntil("two"), ["one", "two"]);
  channel.output.flush();
});

Deno.test("QueuedOutput writes at once, and counts the lines for a closed pipe", () => {
  const channel = new Channel("pipe");
  channel.output.write("Zürich\n");
  deepStrictEqual(channel.read(), ["Zürich"]);
  libc.close(channel.reader);
  channel.output.write("lost\n");
  channel.output.write("lost\n");
  strictEqual(channel.output.droppedCount, 2);
});
