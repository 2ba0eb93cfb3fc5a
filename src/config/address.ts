/**
 * Parses network addresses from flags: `host:port`, with an IPv6 host in brackets. Host names are
 * not resolved. Invariant: `text` is canonical, so equal addresses compare equal as strings.
 */

/** A listen address or an advertised address. */
export interface Address {
  /** A name or an IP address, without brackets; never empty. */
  readonly host: string;
  /** 1 to 65,535. */
  readonly port: number;
  /** `host:port`, with brackets around IPv6. */
  readonly text: string;
}

/** The parsed address, or the reason why it is invalid, phrased to end an error message. */
export type AddressOutcome =
  | { readonly kind: "address"; readonly address: Address }
  | { readonly kind: "wrong"; readonly reason: string };

const BRACKETED = /^\[([0-9A-Fa-f:.%\w-]+)\]:(.*)$/;
const PLAIN = /^([^:[\]/\s]*):([^:]*)$/;
const PORT = /^\d{1,5}$/;
const UNSPECIFIED_HOSTS: ReadonlySet<string> = new Set(["0.0.0.0", "::", "0:0:0:0:0:0:0:0"]);

/** Parses `host:port`. As in Go, `:port` means all interfaces. */
export function parseAddress(text: string): AddressOutcome {
  if (text.includes("://")) {
    return { kind: "wrong", reason: "it must be host:port, without a scheme such as http://" };
  }
  const match = BRACKETED.exec(text) ?? PLAIN.exec(text);
  if (match === null) return { kind: "wrong", reason: "it must be host:port" };
  const host = match[1] || "0.0.0.0";
  const port = PORT.test(match[2] ?? "") ? Number(match[2]) : 0;
  if (port < 1 || port > 65_535) {
    return { kind: "wrong", reason: "its port must be a number from 1 to 65535" };
  }
  return { kind: "address", address: { host, port, text: addressText(host, port) } };
}

/** `host:port`, with brackets around IPv6. */
export function addressText(host: string, port: number): string {
  return `${host.includes(":") ? `[${host}]` : host}:${port}`;
}

/** Whether the address is reachable only from this machine. */
export function isLoopback({ host }: Address): boolean {
  return host === "localhost" || host === "::1" || /^127(\.\d{1,3}){3}$/.test(host);
}

/** Whether the host is a wildcard (all interfaces), which clients cannot connect to. */
export function isUnspecified(address: Address): boolean {
  return UNSPECIFIED_HOSTS.has(address.host);
}
