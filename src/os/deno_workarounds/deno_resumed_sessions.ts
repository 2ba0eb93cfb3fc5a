/**
 * The runtime resumes TLS sessions without a look at the client's certificate, for as long as the process runs and
 * whatever it is told (Deno 2.9.6). So whoever was let in once would get in for good, also when the authority that
 * vouched for him is one no longer. For ports that clients need a certificate for.
 */
import { type KeyObject, X509Certificate } from "node:crypto";
import type { TLSSocket } from "node:tls";

const PEM_CERTIFICATE = /-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----/gs;

/** See the file's header. One per port. */
export class ResumedSessions {
  #authorities: string;
  /** Their keys, once they have changed. */
  #keys: readonly KeyObject[] | undefined;

  /** @param authorities PEM; empty for those that the runtime trusts. */
  constructor(authorities: string) {
    this.#authorities = authorities;
  }

  /** Others vouch for clients from now on. @throws {Error} when they cannot be read; then nothing has changed. */
  renew(authorities: string): void {
    if (authorities === this.#authorities) return;
    this.#keys = (authorities.match(PEM_CERTIFICATE) ?? [])
      .map((pem) => new X509Certificate(pem).publicKey);
    this.#authorities = authorities;
  }

  /**
   * Whether a client may stay. Behind a change one that resumes a session must have its certificate from an authority
   * directly; others have to begin a new session.
   */
  isWelcome(socket: TLSSocket): boolean {
    if (this.#keys === undefined || !socket.isSessionReused()) return true;
    const own = socket.getPeerX509Certificate();
    return own !== undefined && this.#keys.some((key) => own.verify(key));
  }
}
