/**
 * Re-verifies the client certificate of resumed TLS sessions, on ports that require one.
 *
 * Defect (Deno 2.9.6): Deno resumes TLS sessions without checking the client certificate, for the
 * lifetime of the process and regardless of options. A client that was accepted once would keep its
 * access even after its CA is no longer trusted.
 *
 * Remove this file when Deno can disable resumption or invalidates sessions on a CA change.
 */
import { type KeyObject, X509Certificate } from "node:crypto";
import type { TLSSocket } from "node:tls";

const PEM_CERTIFICATE = /-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----/gs;

/** Tracks the trusted CAs of one port. */
export class ResumedSessions {
  #authorities: string;
  /** Public keys of the CAs. Undefined until the CAs change for the first time. */
  #keys: readonly KeyObject[] | undefined;

  /** @param authorities CA certificates in PEM; empty for Deno's default trust store. */
  constructor(authorities: string) {
    this.#authorities = authorities;
  }

  /**
   * Replaces the trusted CAs.
   * @throws {Error} if they cannot be parsed; the previous CAs then stay in effect.
   */
  updateCertificates(authorities: string): void {
    if (authorities === this.#authorities) return;
    this.#keys = (authorities.match(PEM_CERTIFICATE) ?? [])
      .map((pem) => new X509Certificate(pem).publicKey);
    this.#authorities = authorities;
  }

  /**
   * Returns whether a client may stay connected. After a CA change, a resumed session is accepted
   * only if a trusted CA signed its certificate directly. Other clients must start a new session.
   */
  isTrusted(socket: TLSSocket): boolean {
    if (this.#keys === undefined || !socket.isSessionReused()) return true;
    const own = socket.getPeerX509Certificate();
    return own !== undefined && this.#keys.some((key) => own.verify(key));
  }
}
