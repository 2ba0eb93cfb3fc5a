/**
 * Encodes and decodes packets, chunks and parts with a checksum. The last field of each, number 15,
 * is a CRC-32C of all preceding bytes. A plaintext connection has only the TCP checksum, which
 * misses one error in some tens of thousands. Corrupt bytes are rejected before they are decoded.
 */
import { BinaryReader, BinaryWriter } from "@bufbuild/protobuf/wire";
import { crc32c } from "../../base/crc32c.ts";
import { LITTLE_ENDIAN } from "../../command/command_format.ts";
import type { MessageFns } from "../generated/dust.ts";
import { WireError } from "./message_codec.ts";

/** The protobuf tag of field 15, of type fixed32. */
const CHECKSUM_TAG = 125;
const CHECKSUM_BYTES = 5;

const UINT32_MAX = 0xffff_ffff;

/** Writes the common, small 64-bit values without converting them to a BigInt. */
class PacketWriter extends BinaryWriter {
  override uint64(value: string | number | bigint): this {
    const isSmall = typeof value === "number" && value <= UINT32_MAX;
    return isSmall ? this.uint32(value) : super.uint64(value);
  }
}

/** Reused, because growing a new writer's buffer costs more than encoding a small message. */
let idleWriter: PacketWriter | undefined;

/** Encodes `value` with a checksum into a new buffer. `value.checksum` must be 0. */
export function encodeChecked<T extends { readonly checksum: number }>(
  codec: MessageFns<T>,
  value: T,
): Uint8Array {
  const writer = idleWriter ?? new PacketWriter();
  // A writer that throws holds a partial message, and must not be used again.
  idleWriter = undefined;
  const bytes = codec.encode(value, writer).uint32(CHECKSUM_TAG).fixed32(0).finish();
  idleWriter = writer;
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
  const at = bytes.length - CHECKSUM_BYTES;
  if (at < 0 || bytes[at] !== CHECKSUM_TAG) throw new WireError("Message has no checksum");
  const expected = new DataView(bytes.buffer, bytes.byteOffset).getUint32(at + 1, LITTLE_ENDIAN);
  if (crc32c(bytes, 0, 0, at) !== expected) throw new WireError("Message checksum mismatch");
  return decodeWire(codec, bytes);
}

/** Like `decodeChecked`, for messages without a checksum. @throws {WireError} */
export function decodeWire<T>(codec: MessageFns<T>, bytes: Uint8Array): T {
  try {
    return codec.decode(new BinaryReader(bytes));
  } catch (cause) {
    throw new WireError("Malformed protobuf message", { cause });
  }
}
