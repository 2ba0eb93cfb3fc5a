/**
 * Encodes and decodes packets, chunks and parts with a checksum. The last field of each, number 15,
 * is a CRC-32C of all preceding bytes. A plaintext connection has only the TCP checksum, which
 * misses one error in some tens of thousands. Corrupt bytes are rejected before they are decoded.
 */
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { crc32c } from "../../base/checksums/crc32c.ts";
import { LITTLE_ENDIAN } from "../../command/command_format.ts";
import type { MessageFns } from "../generated/dust.ts";
import { WireError } from "./wire_error.ts";

/** The protobuf tag of field 15, of type fixed32. */
export const CHECKSUM_TAG = 125;
const CHECKSUM_BYTES = 5;

/** Encodes `value` with a checksum into a new buffer. `value.checksum` must be 0. */
export function encodeChecked<T extends { readonly checksum: number }>(
  codec: MessageFns<T>,
  value: T,
): Uint8Array {
  const bytes = codec.encode(value).uint32(CHECKSUM_TAG).fixed32(0).finish();
  const at = bytes.length - CHECKSUM_BYTES;
  new DataView(bytes.buffer, bytes.byteOffset).setUint32(
    at + 1,
    crc32c(bytes, 0, 0, at),
    LITTLE_ENDIAN,
  );
  return bytes;
}

/** Verifies and decodes `bytes`. Byte strings in the result are views. @throws {WireError} */
export function decodeChecked<T extends { readonly checksum: number }>(
  codec: MessageFns<T>,
  bytes: Uint8Array,
): T {
  verifyChecksum(bytes);
  return decodeWire(codec, bytes);
}

/** @returns the size without the checksum. @throws {WireError} */
export function verifyChecksum(bytes: Uint8Array): number {
  const at = bytes.length - CHECKSUM_BYTES;
  if (at < 0 || bytes[at] !== CHECKSUM_TAG) throw new WireError("Message has no checksum");
  let expected = 0;
  for (let place = 4; place > 0; place--) expected = expected << 8 | bytes[at + place] as number;
  if (crc32c(bytes, 0, 0, at) !== expected >>> 0) throw new WireError("Message checksum mismatch");
  return at;
}

/** Like `decodeChecked`, for messages without a checksum. @throws {WireError} */
export function decodeWire<T>(codec: MessageFns<T>, bytes: Uint8Array): T {
  try {
    return codec.decode(new BinaryReader(bytes));
  } catch (cause) {
    throw new WireError("Malformed protobuf message", { cause });
  }
}
