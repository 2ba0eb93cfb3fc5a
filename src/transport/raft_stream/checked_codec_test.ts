import { deepStrictEqual, throws } from "node:assert/strict";
import { Packet } from "../generated/dust.ts";
import { decodeChecked, encodeChecked } from "./checked_codec.ts";
import { emptyPacket } from "./outbound_queue.ts";

Deno.test("encodeChecked() writes 64-bit values as the protobuf library does", () => {
  for (const ping of [1, 127, 128, 2 ** 31, 2 ** 32 - 1, 2 ** 32, Number.MAX_SAFE_INTEGER]) {
    const packet = { ...emptyPacket(), ping };
    const bytes = encodeChecked(Packet, packet);
    const { checksum } = decodeChecked(Packet, bytes);
    deepStrictEqual(bytes, Packet.encode({ ...packet, checksum }).finish());
  }
});

Deno.test("encodeChecked() is not affected by earlier calls, even one that threw", () => {
  const packet = { ...emptyPacket(), ping: 7 };
  const first = encodeChecked(Packet, packet);
  const expected = first.slice();
  throws(() => encodeChecked(Packet, { ...emptyPacket(), ping: 9, pong: -1 }));
  encodeChecked(Packet, { ...emptyPacket(), payload: new Uint8Array(1000).fill(1) });
  deepStrictEqual([first, encodeChecked(Packet, packet)], [expected, expected]);
});
