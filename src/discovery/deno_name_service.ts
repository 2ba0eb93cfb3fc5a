/**
 * Names as the system resolves them: its files and search domains count, for services too.
 */
import type { NameService, ServiceRecord } from "./name_service.ts";

/** See the file's header. */
export class DenoNameService implements NameService {
  async addressesOf(host: string): Promise<readonly string[]> {
    // Loaded only by nodes that look names up.
    const { lookup } = await import("node:dns/promises");
    const found = await lookup(host, { all: true });
    return found.map(({ address }) => address);
  }

  async serversOf(service: string): Promise<readonly ServiceRecord[]> {
    const records = await Deno.resolveDns(service, "SRV");
    return records.map(({ target, port }) => ({ host: target, port }));
  }

  ownAddresses(): readonly string[] {
    return Deno.networkInterfaces().map(({ address }) => address);
  }
}
