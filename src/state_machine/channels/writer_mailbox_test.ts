import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { MAILBOX_BATCH_BYTES_MAX } from "../shared/limits.ts";
import { WriterMailbox } from "./writer_mailbox.ts";

/** A fake writer thread that echoes each batch as text until no more arrive. */
class EchoWriter implements Disposable {
  readonly mailbox: WriterMailbox;
  readonly #memory = WriterMailbox.allocate();
  readonly #worker: Worker;
  readonly #url: string;

  constructor() {
    this.mailbox = new WriterMailbox(this.#memory);
    const module = new URL("./writer_mailbox.ts", import.meta.url).href;
    const source = `import { WriterMailbox } from ${JSON.stringify(module)};
      self.onmessage = ({ data: { memory, answer } }) => {
        const mailbox = new WriterMailbox(memory);
        mailbox.onReceived();
        mailbox.listen();
        for (let taken = mailbox.take(60_000); taken !== undefined; taken = mailbox.take(60_000)) {
          const text = answer ?? taken.id + String.fromCharCode(...new Uint8Array(taken.batch));
          mailbox.listen();
          const isTaken = mailbox.answer(text);
          if (!isTaken) mailbox.answer("");
        }
        self.postMessage("back in the event loop");
      };`;
    this.#url = URL.createObjectURL(new Blob([source], { type: "text/javascript" }));
    this.#worker = new Worker(this.#url, { type: "module" });
  }

  /** Starts the thread. If `answer` is given, it replies with that instead of the echo. */
  start(answer?: string): void {
    this.#worker.postMessage({ memory: this.#memory, answer });
    this.mailbox.onPosted();
  }

  /** Submits a batch as soon as the thread waits for one. */
  async submit(id: number, batch: Uint8Array<ArrayBuffer>): Promise<string> {
    for (;;) {
      const answer = this.mailbox.submit({ kind: "apply", id, batch: batch.buffer });
      if (answer !== undefined) return await answer;
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
  }

  /** Resolves when the thread has left the mailbox. */
  end(): Promise<string> {
    return new Promise((resolve) => {
      this.#worker.onmessage = ({ data }: MessageEvent<string>) => resolve(data);
      this.mailbox.onPosted();
    });
  }

  [Symbol.dispose](): void {
    this.#worker.terminate();
    URL.revokeObjectURL(this.#url);
  }
}

Deno.test("WriterMailbox delivers batches to a waiting writer and returns its replies in order", async () => {
  using writer = new EchoWriter();
  writer.start();
  const answers: string[] = [];
  for (let id = 1; id <= 300; id++) {
    answers.push(await writer.submit(id, new TextEncoder().encode("x".repeat(id % 7))));
  }
  strictEqual(await writer.end(), "back in the event loop");
  deepStrictEqual(answers, answers.map((_, at) => `${at + 1}${"x".repeat((at + 1) % 7)}`));
});

Deno.test("WriterMailbox.give() fails when the writer is not waiting or the batch is too large", async () => {
  using writer = new EchoWriter();
  strictEqual(
    writer.mailbox.submit({ kind: "apply", id: 1, batch: new ArrayBuffer(8) }),
    undefined,
  );
  writer.start();
  strictEqual(await writer.submit(2, new Uint8Array(0)), "2");
  strictEqual((await writer.submit(3, new Uint8Array(1000))).length, 1001);
  strictEqual(
    writer.mailbox.submit({
      kind: "apply",
      id: 4,
      batch: new ArrayBuffer(MAILBOX_BATCH_BYTES_MAX + 1),
    }),
    undefined,
  );
  await writer.end();
  strictEqual(
    writer.mailbox.submit({ kind: "apply", id: 5, batch: new ArrayBuffer(8) }),
    undefined,
  );
});

Deno.test("WriterMailbox.answer() rejects a reply that is too large, and an empty reply signals that", async () => {
  using writer = new EchoWriter();
  writer.start("é\u{1f600}".repeat(2730));
  strictEqual(await writer.submit(1, new Uint8Array(1)), "é\u{1f600}".repeat(2730));
  await writer.end();
  using other = new EchoWriter();
  other.start("x".repeat(65_537));
  strictEqual(await other.submit(1, new Uint8Array(1)), "");
  await other.end();
});

Deno.test("WriterMailbox.take() does not wait while a message is in flight", () => {
  const memory = WriterMailbox.allocate();
  const [sender, receiver] = [new WriterMailbox(memory), new WriterMailbox(memory)];
  sender.onPosted();
  const startedMs = performance.now();
  receiver.listen();
  strictEqual(receiver.take(60_000), undefined);
  ok(performance.now() - startedMs < 30_000);
});

Deno.test("WriterMailbox does not repeat a reply whose notification comes late", async () => {
  const memory = WriterMailbox.allocate();
  const [sender, writer] = [new WriterMailbox(memory), new WriterMailbox(memory)];
  const cells = new Int32Array(memory, 0, 8);
  for (const id of [1, 2]) {
    writer.listen();
    const reply = sender.submit({ kind: "apply", id, batch: new ArrayBuffer(8) });
    strictEqual(cells.reduce((woken, _, at) => woken + Atomics.notify(cells, at), 0), 1);
    await new Promise((resolve) => setTimeout(resolve, 20));
    writer.answer(`reply ${writer.take(0)?.id}`);
    // A wait alone does not keep the event loop alive.
    const alive = setInterval(() => {}, 10);
    strictEqual(await reply?.finally(() => clearInterval(alive)), `reply ${id}`);
  }
});

Deno.test("WriterMailbox preserves batch ids beyond 32 bits, which a node reaches within weeks", async () => {
  using writer = new EchoWriter();
  writer.start();
  for (const id of [2 ** 31, 2 ** 32 + 1]) {
    strictEqual(await writer.submit(id, new Uint8Array(0)), `${id}`);
  }
  await writer.end();
});
