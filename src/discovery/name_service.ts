/**
 * What DNS and the system know of names, as an interface.
 */

/** Looks names up; each call anew. */
export interface NameService {
  /** IP addresses of a host, by the system's own rules. @throws {Error} when there are none. */
  addressesOf(host: string): Promise<readonly string[]>;
  /** Hosts and ports of a service, such as `_raft._tcp.example.com`. @throws {Error} when there are none. */
  serversOf(service: string): Promise<readonly ServiceRecord[]>;
  /** IP addresses of this machine. */
  ownAddresses(): readonly string[];
}

/** One server of a service. */
export interface ServiceRecord {
  readonly host: string;
  readonly port: number;
}
