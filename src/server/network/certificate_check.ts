/**
 * Checks at startup that this node's certificates will be accepted by its clients and peers, and
 * says what to do if not. Otherwise the only symptom would be an error on another machine.
 *
 * Most findings are warnings, because the other side decides: a client may connect through a proxy
 * or under another name, and a peer may have other flags or another CA. Two findings stop the node:
 * an expired HTTPS certificate, and a `--cert-dir` whose certificate is for another host when the
 * node is to form or join a cluster.
 */
import { X509Certificate } from "node:crypto";
import { checkServerIdentity } from "node:tls";
import { FatalError } from "../../base/errors/errors.ts";
import { shellWord } from "../../base/messages/shell_word.ts";
import { isFromCertificateFolder } from "../../config/certificate_folder.ts";
import type { Config, PeerTlsConfig } from "../../config/config.ts";
import { certificatesIn, namesOf } from "../../transport/tls/certificate_content.ts";
import { loadMaterial, type TlsMaterial } from "../../transport/tls/tls_files.ts";

const AND_COPY = "where the CA is, and copy the node's folder here";

/** One of this node's certificates. */
interface OwnCertificate {
  readonly path: string;
  readonly parsed: X509Certificate;
  /** Its host names and IP addresses. */
  readonly names: readonly string[];
  readonly isFromFolder: boolean;
}

/**
 * @param https the loaded files of the HTTP port, if it uses TLS.
 * @returns the warnings to log.
 * @throws {FatalError} (1) if the node cannot work with a certificate.
 */
export async function checkCertificates(
  config: Config,
  { https, wallMs }: { readonly https: TlsMaterial | undefined; readonly wallMs: number },
): Promise<readonly string[]> {
  const own = (path: string, { certificate }: TlsMaterial): OwnCertificate => {
    const parsed = new X509Certificate(certificate);
    const names = namesOf(parsed);
    return { path, parsed, names, isFromFolder: isFromCertificateFolder(path, config) };
  };
  const warnings: (string | undefined)[] = [];
  if (config.http.tls !== undefined && https !== undefined) {
    const certificate = own(config.http.tls.certificatePath, https);
    if (Date.parse(certificate.parsed.validTo) <= wallMs) {
      throw new FatalError(1, `Cannot use ${certificate.path}: ${expiry(certificate)}`);
    }
    warnings.push(checkValidity(certificate, wallMs), checkClientName(certificate, config));
  }
  const { tls } = config.cluster;
  const material = tls && await loadUnlessInvalid(tls);
  if (tls !== undefined && material !== undefined && (tls.verifiesServers || tls.verifiesClients)) {
    const certificate = own(tls.certificatePath, material);
    warnings.push(checkValidity(certificate, wallMs), checkIssuer(material, tls));
    if (tls.verifiesServers) warnings.push(checkPeerName(certificate, config));
  }
  // Both ports may have the same certificate.
  return [...new Set(warnings)].filter((warning) => warning !== undefined);
}

/** The peer port reports invalid files itself, and a single node runs without them. */
async function loadUnlessInvalid(tls: PeerTlsConfig): Promise<TlsMaterial | undefined> {
  try {
    return await loadMaterial(tls);
  } catch (error) {
    if (error instanceof FatalError) return undefined;
    throw error;
  }
}

function checkValidity(certificate: OwnCertificate, wallMs: number): string | undefined {
  const { path, parsed: { validFrom, validTo } } = certificate;
  if (Date.parse(validTo) <= wallMs) {
    return `Other nodes will reject ${path}: ${expiry(certificate)}`;
  }
  if (Date.parse(validFrom) <= wallMs) return undefined;
  return `The certificate ${path} is not valid before ${validFrom}, and it is now ` +
    `${
      new Date(wallMs).toISOString()
    }; check the clocks of this machine and the one that signed it`;
}

function expiry({ parsed, isFromFolder }: OwnCertificate): string {
  const remedy = isFromFolder ? `run dust cert --renew DIR ${AND_COPY}` : "renew it";
  return `the certificate expired on ${parsed.validTo}; ${remedy}`;
}

function checkClientName(certificate: OwnCertificate, { http }: Config): string | undefined {
  const { host, text } = http.advertised;
  // Browsers and Go ignore the common name, which Deno and curl fall back on.
  if (certificate.names.length > 0 && isFor(certificate, host)) return undefined;
  return `Clients that connect to ${text} will reject ${certificate.path}: ` +
    mismatch(certificate, { name: host, flag: "--http-adv-addr" });
}

/** @throws {FatalError} (1) as the file's header describes. */
function checkPeerName(certificate: OwnCertificate, { raft, cluster }: Config): string | undefined {
  const { path, parsed, isFromFolder } = certificate;
  const serverName = cluster.tls?.serverName;
  const name = serverName ?? raft.advertised.host;
  if (!isFor(certificate, name)) {
    const flag = serverName === undefined ? "--raft-adv-addr" : "--node-verify-server-name";
    const text = `Other nodes will reject ${path}: ${mismatch(certificate, { name, flag })}`;
    const hasPeers = cluster.join.length > 0 || cluster.discovery !== undefined;
    if (isFromFolder && hasPeers) throw new FatalError(1, text);
    return text;
  }
  const isDialedByAddress = cluster.discovery?.mode === "dns" && serverName === undefined;
  if (!isDialedByAddress || parsed.subjectAltName?.includes("IP Address:")) return undefined;
  return `Nodes that discover this one through DNS will reject ${path}: they connect to an IP ` +
    "address, and it has none; set --node-verify-server-name to a name that all certificates have";
}

/** Peers are assumed to trust the same CAs as this node. */
function checkIssuer({ certificate, ca }: TlsMaterial, tls: PeerTlsConfig): string | undefined {
  if (ca === undefined) return undefined;
  try {
    const authorities = certificatesIn(`${ca}`);
    const isTrusted = (link: X509Certificate): boolean =>
      authorities.some(({ raw, publicKey }) => raw.equals(link.raw) || link.verify(publicKey));
    if (certificatesIn(`${certificate}`).some(isTrusted)) return undefined;
  } catch (error) {
    // TLS skips a certificate that it cannot use, so this must not stop the node.
    if (!(error instanceof Error)) throw error;
    return `Cannot check ${tls.certificatePath} against ${tls.caPath}: ${error.message}`;
  }
  return `Other nodes that trust ${tls.caPath} will reject ${tls.certificatePath}: it is from ` +
    "another CA; give every node a certificate from the same CA, and that CA's certificate";
}

/** The check that peers make (transport/tls/peer_credentials.ts). */
function isFor({ parsed }: OwnCertificate, name: string): boolean {
  return checkServerIdentity(name, parsed.toLegacyObject()) === undefined;
}

function mismatch(
  { names, isFromFolder }: OwnCertificate,
  { name, flag }: { readonly name: string; readonly flag: string },
): string {
  const [first] = names;
  const create = `create one with: dust cert DIR ${shellWord(name)}`;
  if (first === undefined) return `it has no subject alternative name; ${create}`;
  const remedy = isFromFolder
    ? `run dust cert --renew DIR ${shellWord(`${first},${name}`)} ${AND_COPY}`
    : create;
  return `it is for ${names.join(", ")}, not for ${name}; use the certificate of ${name}, ` +
    `or set ${flag} to a name that this one has, or ${remedy}`;
}
