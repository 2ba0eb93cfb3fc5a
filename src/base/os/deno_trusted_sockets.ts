/**
 * Closes the TLS connections whose peer's certificate is no longer trusted after a change of the CAs.
 * TLS itself checks it only in the handshake.
 *
 * Defect (Deno 2.9.11): Deno also resumes a client's TLS session without that check, for the lifetime of
 * the process and regardless of options. Such connections are therefore checked here too.
 */
import { type KeyObject, X509Certificate } from "node:crypto";
import type { DetailedPeerCertificate, TLSSocket } from "node:tls";

const PEM_CERTIFICATE = /-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----/gs;

const CHAIN_LENGTH_MAX = 8;

/** For so long, a handshake that began with the earlier CAs may still complete. */
const HANDSHAKE_MS_MAX = 120_000;

/** The connections of one port, in one direction. */
export class TrustedSockets {
  readonly #sockets = new Set<TLSSocket>();
  #authorities: string;
  /** Undefined until the CAs change for the first time. */
  #change: { readonly keys: readonly KeyObject[]; readonly atMs: number } | undefined;

  /** @param authorities CA certificates in PEM; empty for Deno's default trust store. */
  constructor(authorities: string) {
    this.#authorities = authorities;
  }

  /** Call when the handshake is complete. Closes the socket if it is not trusted. */
  add(socket: TLSSocket): void {
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
    if (this.#change === undefined) return;
    const { keys, atMs } = this.#change;
    const isInDoubt = socket.isSessionReused() || performance.now() - atMs < HANDSHAKE_MS_MAX;
    if (isInDoubt && !isSignedBy(socket, keys)) socket.destroy();
  }

  /** @throws {Error} if the CAs cannot be parsed; the previous ones then stay in effect. */
  setAuthorities(authorities: string): void {
    if (authorities === this.#authorities) return;
    const keys = splitCertificates(authorities).map((pem) => new X509Certificate(pem).publicKey);
    this.#change = { keys, atMs: performance.now() };
    this.#authorities = authorities;
    for (const socket of this.#sockets) if (!isSignedBy(socket, keys)) socket.destroy();
  }
}

export function splitCertificates(pem: string): readonly string[] {
  return pem.match(PEM_CERTIFICATE) ?? [];
}

/** Whether a chain of signatures leads from the peer's certificate to one of the keys. */
function isSignedBy(socket: TLSSocket, keys: readonly KeyObject[]): boolean {
  let link: Partial<DetailedPeerCertificate> | null | undefined = socket.getPeerCertificate(true);
  let signed: X509Certificate | undefined;
  for (let length = 0; link?.raw !== undefined && length < CHAIN_LENGTH_MAX; length++) {
    const certificate = new X509Certificate(link.raw);
    if (signed?.verify(certificate.publicKey) === false) return false;
    if (keys.some((key) => certificate.verify(key))) return true;
    signed = certificate;
    link = link.issuerCertificate;
  }
  return false;
}
