import { deepStrictEqual } from "node:assert/strict";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { Watchdog, WriterHeartbeat } from "../../channels/watchdog.ts";
import { WriterMailbox } from "../../channels/writer_mailbox.ts";
import { readPlainReply, type WriterRequest } from "../../channels/writer_messages.ts";
import { WriterThread } from "./writer_thread.ts";

const PLAIN = '[7,1,"","",0,[]]\n';

/** A fake worker. A thread replies to mailbox batches and signals that in `answered`. */
class TestWriterThread implements Disposable {
  readonly thread: WriterThread;
  /** The requests that came as messages. */
  readonly ids: number[] = [];
  readonly #answered = new Int32Array(new SharedArrayBuffer(4));
  readonly #watchdog: Watchdog;
  readonly #url: string;
  readonly #taker: Worker;
  readonly #port: Pick<Worker, "onmessage" | "postMessage">;

  constructor() {
    const memory = WriterMailbox.allocate();
    const receiver = new WriterMailbox(memory);
    this.#port = {
      onmessage: null,
      postMessage: (request: WriterRequest) => {
        receiver.onReceived();
        if ("id" in request) this.ids.push(request.id);
      },
    };
    const onFatal = (error: unknown): void => {
      throw error;
    };
    const clock = new FakeClock();
    this.#watchdog = new Watchdog({
      memory: WriterHeartbeat.allocate(),
      clock,
      onHung: onFatal,
      timeLimitMs: () => 0,
    });
    const shared = { watchdog: this.#watchdog, mailbox: memory };
    const listener = {
      onBlockedByReaders: () => undefined,
      onLongWrite: () => {},
      onCostlyWork: () => {},
      onEntryAtFault: () => {},
      onFatal,
    };
    this.thread = new WriterThread(this.#port as Worker, listener, {
      ...shared,
      clock: new FakeClock(),
    });
    const module = new URL("../../channels/writer_mailbox.ts", import.meta.url).href;
    const source = `import { WriterMailbox } from ${JSON.stringify(module)};
      self.onmessage = ({ data: { memory, answered } }) => {
        const mailbox = new WriterMailbox(memory);
        do mailbox.listen(); while (mailbox.take(60_000) === undefined);
        mailbox.answer(${JSON.stringify(PLAIN)});
        Atomics.store(answered, 0, 1);
      };`;
    this.#url = URL.createObjectURL(new Blob([source], { type: "text/javascript" }));
    this.#taker = new Worker(this.#url, { type: "module" });
    this.#taker.postMessage({ memory, answered: this.#answered });
  }

  /** Delivers the writer's reply to a request that came as a message. */
  reply(id: number): void {
    const event = new MessageEvent("message", {
      data: readPlainReply({ kind: "apply", id }, PLAIN),
    });
    this.#port.onmessage?.call(this.#port as Worker, event);
  }

  /** Applies a batch through the mailbox. @returns its reply, wrapped so that it is not awaited. */
  async submit(): Promise<{ readonly answer: Promise<unknown> }> {
    for (;;) {
      const messages = this.ids.length;
      const answer = this.thread.apply(new ArrayBuffer(8));
      const id = this.ids[messages];
      if (id === undefined) return { answer };
      this.reply(id);
      await answer;
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
  }

  /** Blocks this thread until the reply is in the mailbox. */
  blockUntilAnswered(): void {
    while (Atomics.load(this.#answered, 0) === 0);
  }

  [Symbol.dispose](): void {
    this.#watchdog.stop();
    this.#taker.terminate();
    URL.revokeObjectURL(this.#url);
  }
}

Deno.test("WriterThread.apply() replies in order when a message overtakes a mailbox reply", async () => {
  using writer = new TestWriterThread();
  const order: string[] = [];
  const { answer } = await writer.submit();
  const first = answer.then(() => order.push("given"));
  const second = writer.thread.apply(new ArrayBuffer(8)).then(() => order.push("posted"));
  writer.blockUntilAnswered();
  writer.reply(writer.ids.at(-1) ?? 0);
  await Promise.all([first, second]);
  deepStrictEqual(order, ["given", "posted"]);
});
