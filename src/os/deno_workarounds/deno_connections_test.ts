/** Which connections are ended, or known to have been: those to a port, and none of the runtime's own sockets. */
import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { endConnections, hungUpPorts } from "./deno_connections.ts";

Deno.test({
  name: "endConnections() ends those to a port, and no socket of another kind beside it",
  ignore: Deno.build.os !== "linux",
  fn: async () => {
    const folder = await Deno.makeTempDir({ prefix: "dust-connections-" });
    const path = `${folder}/socket`;
    using local = Deno.listen({ transport: "unix", path });
    const nameless: Deno.Conn[] = [];
    const connect = async (): Promise<void> => {
      nameless.push(await Deno.connect({ transport: "unix", path }), await local.accept());
    };
    // They fill the gaps, so that the next ones have descriptors in a row. Of a socket without a name the system tells
    // nothing: what it said of the one before stays.
    for (let count = 0; count < 10; count++) await connect();
    using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    await connect();
    const { port } = listener.addr;
    using client = await Deno.connect({ hostname: "127.0.0.1", port });
    using accepted = await listener.accept();
    endConnections(port);
    strictEqual(await accepted.read(new Uint8Array(1)), null);
    strictEqual(await client.read(new Uint8Array(1)), null);
    for (const each of nameless) strictEqual(await each.write(Uint8Array.of(7)), 1);
    for (const each of nameless) each.close();
    await Deno.remove(folder, { recursive: true });
  },
});

Deno.test({
  name:
    "hungUpPorts() names those who have hung up, whether or not all is read that they have said",
  ignore: Deno.build.os !== "linux",
  fn: async () => {
    using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    const { port } = listener.addr;
    const clients: Deno.TcpConn[] = [];
    const accepted: Deno.TcpConn[] = [];
    for (const text of ["", "x", "", "x"]) {
      const client = await Deno.connect({ port });
      accepted.push(await listener.accept());
      await client.write(new TextEncoder().encode(text));
      clients.push(client);
    }
    deepStrictEqual(hungUpPorts(port), new Set());
    const gone = clients.splice(2);
    const ports = gone.map(({ localAddr }) => localAddr.port);
    for (const client of gone) client.close();
    deepStrictEqual(hungUpPorts(port), new Set(ports));
    for (const each of [...clients, ...accepted]) each.close();
  },
});
