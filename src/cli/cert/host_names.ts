/**
 * The names in a node's certificate: host names, wildcards and IP addresses.
 */
import { isIP } from "node:net";
import { FatalError } from "../../base/errors/errors.ts";

const LABEL = /^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$/;
const NAME_LENGTH_MAX = 253;

/** The names of one certificate. The first one names its folder. */
export type Names = readonly [string, ...string[]];

/** Parses one operand, such as `a.example,10.0.0.1`. @throws {FatalError} (1) */
export function parseNames(operand: string): Names {
  const [first = "", ...others] = new Set(
    operand.split(",").map((name) => {
      if (name.trim() !== "") return canonicalName(name.trim());
      throw new FatalError(
        1,
        `Cannot use ${JSON.stringify(operand)}: a name is empty; write no space around a comma`,
      );
    }),
  );
  return [first, ...others];
}

/** Returns the one spelling under which a name is stored and compared. @throws {FatalError} (1) */
export function canonicalName(text: string): string {
  const refuse = (reason: string): FatalError =>
    new FatalError(1, `Cannot use ${JSON.stringify(text)} as a name: ${reason}`);
  const name = text.toLowerCase().replace(/^\[(.*)\]$/, "$1").replace(/\.$/, "");
  if (isIP(name) !== 0) {
    const address = URL.parse(`https://${isIP(name) === 6 ? `[${name}]` : name}`)?.hostname;
    if (address === undefined) throw refuse("leave out the zone");
    if (address === "0.0.0.0" || address === "[::]") {
      throw refuse("give the address that clients and other nodes connect to");
    }
    return address.replace(/^\[(.*)\]$/, "$1");
  }
  if (/[:/]/.test(name)) throw refuse("give only the host, without a scheme, port or path");
  const labels = name.replace(/^\*\./, "").split(".");
  if (labels.join().includes("*") || (isWildcard(name) && labels.length < 2)) {
    throw refuse("a wildcard is the first of at least three parts, as in *.db.example");
  }
  if (/^\d+$/.test(labels.at(-1) ?? "")) throw refuse("it is not a valid IP address");
  if (name.length > NAME_LENGTH_MAX || !labels.every((label) => LABEL.test(label))) {
    throw refuse("a host name consists of ASCII letters, digits, hyphens and single dots");
  }
  return name;
}

export function isWildcard(name: string): boolean {
  return name.startsWith("*.");
}

/** Whether `text` looks like another host beside `name`: an IP address, or in the same domain. */
export function isSibling(text: string, name = ""): boolean {
  const domainOf = (host: string): string | undefined => /^[\w-]+\.(.+)/.exec(host)?.[1];
  return isIP(text) !== 0 || (domainOf(text) !== undefined && domainOf(text) === domainOf(name));
}

/** The folder of a certificate, without characters that a shell or scp would interpret. */
export function folderNameOf([name]: Names): string {
  return name.replace("*", "_").replaceAll(":", "_");
}
