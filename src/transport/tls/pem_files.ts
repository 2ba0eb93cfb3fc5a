/**
 * Loads the PEM files that the settings for etcd, Consul or a CDC endpoint name.
 */
import { loadCaCertificates, loadMaterial } from "./tls_files.ts";

/** A path is undefined if it is not configured. A certificate requires its key. */
export interface PemPaths {
  readonly caPath: string | undefined;
  readonly certificatePath: string | undefined;
  readonly keyPath: string | undefined;
}

/** The contents of the files. */
export interface Pem {
  /** The certificate authorities that verify the server. */
  readonly ca?: string;
  /** This node's client certificate. */
  readonly cert?: string;
  readonly key?: string;
}

/** @throws {FatalError} (1) naming the file that is unreadable or invalid. */
export async function loadPem({ caPath, certificatePath, keyPath }: PemPaths): Promise<Pem> {
  const ca = caPath === undefined ? {} : { ca: `${await loadCaCertificates(caPath)}` };
  if (certificatePath === undefined || keyPath === undefined) return ca;
  const own = await loadMaterial({ certificatePath, keyPath, caPath: undefined });
  return { ...ca, cert: `${own.certificate}`, key: `${own.key}` };
}
