import { strictEqual } from "node:assert/strict";
import { once } from "node:events";
import { createServer, type Server } from "node:net";
import { ACCEPT_CHECK_MS, ACCEPT_STEP_MS, ACCEPT_STEPS, AcceptWatch } from "./deno_accept_watch.ts";
import { FakeClock } from "../testing/fake_clock.ts";

/**
 * Counts how often all connections are dropped while a port accepts nothing for some seconds.
 * `host` is the address that is probed.
 */
async function countDrops(options: { readonly host: string }): Promise<number> {
  const listener = createServer();
  listener.listen({ host: "127.0.0.1", port: 0 });
  await once(listener, "listening");
  const clock = new FakeClock();
  let drops = 0;
  const address = listener.address();
  const place = typeof address === "object" && address !== null ? address : undefined;
  // With another host's address the probe cannot connect, as behind a firewall.
  listener.address = () => ({
    ...place,
    family: "IPv4",
    port: place?.port ?? 0,
    address: options.host,
  });
  // The port accepts TCP connections but emits no events, as after running out of descriptors.
  silence(listener);
  const watch = new AcceptWatch({
    listener,
    clock,
    dropAll: () => drops++,
    onBug: (error) => {
      throw error;
    },
  });
  clock.advance(ACCEPT_CHECK_MS);
  for (let step = 0; step <= ACCEPT_STEPS; step++) {
    await new Promise((resolve) => setTimeout(resolve, 20));
    clock.advance(ACCEPT_STEP_MS);
  }
  await new Promise((resolve) => setTimeout(resolve, 20));
  watch.end();
  listener.close();
  return drops;
}

function silence(listener: Server): void {
  const emit = listener.emit.bind(listener);
  listener.emit = (event: string, ...args: unknown[]) =>
    event === "connection" ? false : emit(event, ...args);
}

Deno.test("AcceptWatch reopens a port when no file descriptor is left for the probe", async () => {
  const { connect } = Deno;
  const refuse = (): Promise<never> =>
    Promise.reject(new Error("Too many open files (os error 24)"));
  Deno.connect = refuse;
  try {
    strictEqual(await countDrops({ host: "127.0.0.1" }), 1);
  } finally {
    Deno.connect = connect;
  }
});

Deno.test("AcceptWatch reopens a port that stopped accepting, and leaves an unreachable one alone", async () => {
  strictEqual(await countDrops({ host: "127.0.0.1" }), 1);
  strictEqual(await countDrops({ host: "192.0.2.1" }), 0);
});
