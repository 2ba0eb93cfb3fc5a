/**
 * TLS of the peer port: its files (tls_files.ts), and what it verifies.
 * Not here: gRPC's credentials (peer_credentials.ts); which nodes may be peers at all (handshake.ts).
 */
import { loadMaterial, TlsFiles, type TlsMaterial, type TlsPaths } from "./tls_files.ts";

/** What the operator asks for. */
export interface PeerTlsSettings extends TlsPaths {
  /** Whether a node that is dialed must have a certificate that is vouched for; only false with `--node-no-verify`. */
  readonly verifiesServers: boolean;
  /** Whether a node that dials in must. */
  readonly verifiesClients: boolean;
  /** The name expected in the certificate of a node that is dialed; undefined: its host. */
  readonly serverName: string | undefined;
  /** The common name expected in the certificate of a node that dials in; undefined: any. Needs `verifiesClients`. */
  readonly clientCommonName: string | undefined;
}

/** See the file's header. */
export class PeerTls extends TlsFiles {
  readonly settings: PeerTlsSettings;

  /** Use `load`. */
  constructor(options: { readonly settings: PeerTlsSettings; readonly material: TlsMaterial }) {
    const words = { name: "peer port", refusal: "other nodes refuse this one" };
    super({ paths: options.settings, material: options.material, words });
    this.settings = options.settings;
  }

  /** Reads the files for the first time. @throws {FatalError} (1) when they cannot be used. */
  static async load(settings: PeerTlsSettings): Promise<PeerTls> {
    return new PeerTls({ settings, material: await loadMaterial(settings) });
  }
}
