/** A saved catalog: the CRC-32C of the rest in eight hex digits, and then its record as JSON. */
import { crc32c } from "../../base/checksums/crc32c.ts";
import { FatalError } from "../../base/errors/errors.ts";
import type { CatalogRecord } from "./catalog.ts";

const FORMAT_VERSION = 1;
const CHECKSUM_LENGTH = 8;

export function encodeCatalog(record: CatalogRecord): Uint8Array {
  const [configuration, members] = [record.configuration.toHex(), record.members.toHex()];
  const databases = record.databases.map(({ outage: _, ...database }) => database);
  const text = JSON.stringify({
    format: FORMAT_VERSION,
    ...record,
    configuration,
    members,
    databases,
  });
  return new TextEncoder().encode(checksumOf(text) + text);
}

/** @throws {FatalError} */
export function decodeCatalog(content: string, path: string): CatalogRecord {
  const text = content.slice(CHECKSUM_LENGTH);
  if (text === "" || !content.startsWith(checksumOf(text))) {
    throw new FatalError(65, `Cannot start: ${path} is corrupt`, { isStateDamaged: true });
  }
  const { format, configuration, members, ...rest } = JSON.parse(text);
  if (format !== FORMAT_VERSION) {
    throw new FatalError(
      65,
      `Cannot start: ${path} has format ${format}, and this build reads ${FORMAT_VERSION}`,
    );
  }
  return {
    ...rest,
    configuration: Uint8Array.fromHex(configuration),
    members: Uint8Array.fromHex(members),
  };
}

function checksumOf(text: string): string {
  return crc32c(new TextEncoder().encode(text)).toString(16).padStart(CHECKSUM_LENGTH, "0");
}
