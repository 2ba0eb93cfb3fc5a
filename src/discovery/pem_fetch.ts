/**
 * Requests with certificates from files in PEM, as settings for other services name them.
 */
import type { Fetch } from "./shared_key.ts";
import { loadAuthorities, loadMaterial } from "../transport/tls/tls_files.ts";

/** Paths; undefined where there is none. A certificate and its key go together. */
export interface PemPaths {
  readonly caPath: string | undefined;
  readonly certificatePath: string | undefined;
  readonly keyPath: string | undefined;
}

/** What is in the files. */
export interface Pem {
  /** Who vouches for the service. */
  readonly ca?: string;
  /** How this node shows who it is. */
  readonly cert?: string;
  readonly key?: string;
}

/** @throws {FatalError} (1) that names the file which cannot be used. */
export async function loadPem({ caPath, certificatePath, keyPath }: PemPaths): Promise<Pem> {
  const ca = caPath === undefined ? {} : { ca: `${await loadAuthorities(caPath)}` };
  if (certificatePath === undefined || keyPath === undefined) return ca;
  const own = await loadMaterial({ certificatePath, keyPath, caPath: undefined });
  return { ...ca, cert: `${own.certificate}`, key: `${own.key}` };
}

/** The runtime's `fetch`, with them if there are any. */
export function fetchBy({ ca, cert, key }: Pem): Fetch {
  if (ca === undefined && cert === undefined) return globalThis.fetch;
  const client = Deno.createHttpClient({
    ...(ca === undefined ? {} : { caCerts: [ca] }),
    ...(cert === undefined || key === undefined ? {} : { cert, key }),
  });
  return (url, init) => fetch(url, { ...init, client });
}
