import { strictEqual } from "node:assert/strict";
import { crc32c } from "./crc32c.ts";

Deno.test("crc32c() gives the check values of RFC 3720 B.4", () => {
  strictEqual(crc32c(new TextEncoder().encode("123456789")), 0xe3069283);
  strictEqual(crc32c(new Uint8Array(32)), 0x8a9136aa);
  strictEqual(crc32c(new Uint8Array(32).fill(0xff)), 0x62a8ab43);
  strictEqual(crc32c(Uint8Array.from({ length: 32 }, (_, i) => i)), 0x46dd794e);
});

Deno.test("crc32c() chained over two parts equals that of the whole, at every split and offset", () => {
  const bytes = Uint8Array.from({ length: 404 }, (_, i) => (i * 73 + 11) & 0xff).subarray(3);
  // Byte by byte, as for the check values above.
  const whole = bytes.reduce((crc, _, at) => crc32c(bytes, crc, at, at + 1), 0);
  for (let cut = 0; cut <= bytes.length; cut++) {
    strictEqual(crc32c(bytes, crc32c(bytes, 0, 0, cut), cut), whole, `cut at ${cut}`);
  }
});
