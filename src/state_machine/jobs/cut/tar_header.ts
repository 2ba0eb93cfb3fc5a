/**
 * The block before each part of an archive: a ustar header. Its last 12 bytes, which ustar leaves unused,
 * may hold `crc=` and the CRC-32C of the part's content in eight hex digits. The header's own checksum
 * covers them, so damage cannot pass for an archive of 0.6.0 or earlier, which has none.
 */
import { ARCHIVE_FOLDER } from "../../../command/parsing/file_head.ts";

export const BLOCK_BYTES = 512;

/** The last part. */
export const CATALOG_PART = "catalog";

/** The folder of a database with that name, which `tar x` could not create beside the catalog. */
const CATALOG_NAMESAKE = `_${CATALOG_PART}`;

const FIELD = {
  mode: 100,
  size: 124,
  time: 136,
  checksum: 148,
  type: 156,
  magic: 257,
  crc: 500,
} as const;
/** A larger size is a binary number, as in GNU tar. */
const OCTAL_SIZE_END = 8 ** 11;
const NAME = new RegExp(`^${ARCHIVE_FOLDER}(?:([\\w-]+)/)?(\\w[\\w.-]*)\0`);
const CRC = /^crc=([0-9a-f]{8})$/;
const SPACE = 0x20;

export interface PartName {
  readonly name: string;
  /** Names its folder; undefined for the default database and the catalog. */
  readonly database?: string | undefined;
}

export interface TarHeader extends PartName {
  readonly sizeBytes: number;
  readonly crc: number | undefined;
}

export function encodeHeader({ name, database, sizeBytes, crc }: TarHeader): Uint8Array {
  const block = new Uint8Array(BLOCK_BYTES);
  const put = (at: number, text: string): void => block.set(new TextEncoder().encode(text), at);
  const folder = database === CATALOG_PART ? CATALOG_NAMESAKE : database;
  put(0, ARCHIVE_FOLDER + (folder === undefined ? name : `${folder}/${name}`));
  put(FIELD.mode, "0000600");
  if (sizeBytes < OCTAL_SIZE_END) put(FIELD.size, sizeBytes.toString(8).padStart(11, "0"));
  else {
    block[FIELD.size] = 0x80;
    new DataView(block.buffer).setBigUint64(FIELD.size + 4, BigInt(sizeBytes));
  }
  put(FIELD.time, "1");
  put(FIELD.type, "0");
  put(FIELD.magic, "ustar\x0000");
  if (crc !== undefined) put(FIELD.crc, `crc=${crc.toString(16).padStart(8, "0")}`);
  put(FIELD.checksum, `${checksumOf(block).toString(8).padStart(6, "0")}\0 `);
  return block;
}

/** @returns undefined at the end of an archive, and for a damaged header. */
export function decodeHeader(block: Uint8Array): TarHeader | undefined {
  const text = new TextDecoder("latin1").decode(block);
  const [, folder, name] = NAME.exec(text) ?? [];
  const sizeBytes = block[FIELD.size] === 0x80
    ? Number(new DataView(block.buffer).getBigUint64(FIELD.size + 4))
    : parseInt(text.slice(FIELD.size), 8);
  const isIntact = sizeBytes >= 0 && parseInt(text.slice(FIELD.checksum), 8) === checksumOf(block);
  if (name === undefined || !isIntact) return undefined;
  const [, crc] = CRC.exec(text.slice(FIELD.crc)) ?? [];
  return {
    name,
    database: folder === CATALOG_NAMESAKE ? CATALOG_PART : folder,
    sizeBytes,
    crc: crc === undefined ? undefined : parseInt(crc, 16),
  };
}

/** The sum of all bytes, with spaces in place of its own field. */
function checksumOf(block: Uint8Array): number {
  return block.slice().fill(SPACE, FIELD.checksum, FIELD.type).reduce((sum, byte) => sum + byte);
}
