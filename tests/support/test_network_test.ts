/** Tests the test network, and through it the proxy, on real connections. */
import { ok, strictEqual } from "node:assert/strict";
import { eventually } from "./cluster.ts";
import { HELD_LINK } from "./link_proxy.ts";
import { TestNetwork } from "./test_network.ts";

/** This process, as the node `a`, and a listener, as the node `b`. */
class Fixture implements Disposable {
  readonly network = new TestNetwork();
  readonly #listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  readonly #address = this.network.expose({
    name: "b",
    target: `127.0.0.1:${this.#listener.addr.port}`,
  });

  async connect(): Promise<{ readonly a: Deno.Conn; readonly b: Deno.Conn } & Disposable> {
    this.network.setProcess("a", Deno.pid);
    const a = await Deno.connect({
      hostname: "127.0.0.1",
      port: Number(this.#address.split(":")[1]),
    });
    const b = await this.#listener.accept();
    return { a, b, [Symbol.dispose]: () => [a, b].forEach((end) => end[Symbol.dispose]()) };
  }

  [Symbol.dispose](): void {
    this.network[Symbol.dispose]();
    this.#listener.close();
  }
}

async function send(end: Deno.Conn, text: string): Promise<void> {
  await end.write(new TextEncoder().encode(text));
}

/** @returns "" at the end of the stream. */
async function receive(end: Deno.Conn): Promise<string> {
  const buffer = new Uint8Array(100);
  return new TextDecoder().decode(buffer.subarray(0, await end.read(buffer) ?? 0));
}

Deno.test("TestNetwork holds one direction of a link, and a cut loses what it holds", async () => {
  using fixture = new Fixture();
  const { network } = fixture;
  using ends = await fixture.connect();
  network.setLink({ from: "b", to: "a" }, HELD_LINK);
  ok(!network.areConnected("a", "b"));
  await send(ends.b, "lost");
  await send(ends.a, "there");
  strictEqual(await receive(ends.b), "there");
  strictEqual(network.cut({ from: "a", to: "b" }), 1);
  strictEqual(await receive(ends.a), "");
});

Deno.test("TestNetwork delivers old data after a new connection's, even if its sender has closed", async () => {
  using fixture = new Fixture();
  const { network } = fixture;
  using old = await fixture.connect();
  network.partition(["a"], ["b"]);
  await send(old.a, "old");
  old.a.close();
  await send(old.b, "never read");
  await eventually(() => {
    const heldCount = network.heal(() => Infinity);
    if (heldCount < 2) network.partition(["a"], ["b"]);
    return Promise.resolve(heldCount === 2);
  }, "both directions to hold data");
  const late = receive(old.b);

  using young = await fixture.connect();
  await send(young.a, "young");
  strictEqual(await Promise.race([late, receive(young.b)]), "young");
  ok(!network.areConnected("a", "b"));

  strictEqual(network.heal(), 2);
  strictEqual(await late, "old");
  strictEqual(await receive(old.b), "");
  ok(network.areConnected("a", "b"));
});
