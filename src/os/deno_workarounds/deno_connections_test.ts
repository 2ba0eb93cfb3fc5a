/** Only connections to the given port are shut down or reported, never Deno's internal sockets. */
import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { endConnections, hungUpPorts } from "./deno_connections.ts";

Deno.test({
  name: "endConnections() shuts down the connections to a port, but no adjacent non-IP socket",
  ignore: Deno.build.os !== "linux",
  fn: async () => {
    const folder = await Deno.makeTempDir({ prefix: "dust-connections-" });
    const path = `${folder}/socket`;
    using local = Deno.listen({ transport: "unix", path });
    const nameless: Deno.Conn[] = [];
    const connect = async (): Promise<void> => {
      nameless.push(await Deno.connect({ transport: "unix", path }), await local.accept());
    };
    // Fill the gaps, so that the next sockets get consecutive descriptors. For an unnamed socket
    // the kernel writes no address, so the buffer still holds that of the previous socket.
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
  name: "hungUpPorts() reports disconnected clients, whether or not their data has been read",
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
