import { deepStrictEqual, match, ok } from "node:assert/strict";
import { parseConfig } from "../../config/config.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { DenoEntropy } from "../../base/os/deno_entropy.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import type { PeerServices } from "../../transport/peer_services.ts";
import {
  identityOf,
  recordingServices,
  TestNetworks,
  until,
} from "../../transport/testing/fixtures.ts";
import { PeerPort } from "./peer_port.ts";

/** A currently free port; another process may take it at any time. */
function freePort(): number {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  return listener.addr.port;
}

/** The peer port of a single node. `report` receives bugs and log lines. */
function openPort(argv: readonly string[], report: (event: string) => void): PeerPort {
  const outcome = parseConfig({ argv: [...argv, "data"], environment: {} });
  if (outcome.kind !== "run") throw new Error(JSON.stringify(outcome));
  return new PeerPort({
    config: outcome.config,
    identity: identityOf(1),
    makeServices: () =>
      recordingServices(
        { messages: [], events: [] },
        {
          onBug: (error) => report(`bug ${error}`),
          answer: (() => Promise.resolve({ kind: "done" })) as unknown as PeerServices["answer"],
        },
      ),
    clock: new DenoClock(),
    entropy: new DenoEntropy(),
    logger: new Logger({
      level: "WARN",
      format: "text",
      component: "test",
      sink: (line) => report(String(line)),
      wallClockMs: () => 0,
    }),
    credentials: undefined,
  });
}

Deno.test("PeerPort.openOnFirstConnection() logs unreadable certificates, survives a connection and accepts the next", async () => {
  const port = freePort();
  const events: string[] = [];
  const argv = ["-raft-addr", `127.0.0.1:${port}`, "-node-cert", "/none", "-node-key", "/none"];
  const peers = openPort(argv, (event) => events.push(event));
  peers.openOnFirstConnection();
  for (const words of [1, 2, 3]) {
    if (words > 1) (await Deno.connect({ hostname: "127.0.0.1", port })).close();
    await until(() => events.length >= words, "a word about it");
    match(events.at(-1) ?? "", /other nodes cannot join for now.*none/);
  }
  await peers.close();
});

Deno.test("PeerPort.openOnFirstConnection() opens the port after a connection that closes at once, like a port check", async () => {
  const port = freePort();
  const events: string[] = [];
  const peers = openPort(["-raft-addr", `127.0.0.1:${port}`], (event) => events.push(event));
  peers.openOnFirstConnection();
  const knock = `import { connect } from "node:net";
    const socket = connect(${port}, "127.0.0.1", () => socket.resetAndDestroy());`;
  // This thread is blocked meanwhile, so the connection is closed before it is accepted.
  const { success } = new Deno.Command(Deno.execPath(), { args: ["eval", knock] }).outputSync();
  ok(success);
  await using networks = new TestNetworks();
  const { network } = await networks.open(identityOf(2));
  const request = { kind: "remove", name: "x", credentials: undefined } as const;
  let answer = "";
  const ask = (): Promise<unknown> =>
    network.call(`127.0.0.1:${port}`, request, { timeoutMs: 1000 })
      .then(({ kind }) => answer = kind, () => new DenoClock().sleep(20));
  for (let attempt = 0; attempt < 200 && answer === "" && events.length === 0; attempt++) {
    await ask();
  }
  deepStrictEqual([answer, events], ["done", []]);
  await peers.close();
});
