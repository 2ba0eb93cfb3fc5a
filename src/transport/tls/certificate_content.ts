/**
 * Reads the parts of certificates that `node:crypto` offers only as text.
 */
import { X509Certificate } from "node:crypto";

const PEM_CERTIFICATE = /-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----/gs;
const ALTERNATIVE_NAME = /(?<=(?:^|, )(?:DNS|IP Address):)[^,]+/g;

/** Returns all certificates of a PEM file. @throws {Error} if one cannot be parsed. */
export function certificatesIn(pem: string): readonly X509Certificate[] {
  return (pem.match(PEM_CERTIFICATE) ?? []).map((each) => new X509Certificate(each));
}

/**
 * Returns when the first of a PEM file's certificates expires, in Unix milliseconds; Infinity if it
 * has none. Like TLS, it skips a certificate that cannot be parsed.
 */
export function earliestExpiryMs(pem: string): number {
  const times = (pem.match(PEM_CERTIFICATE) ?? []).map((each) => {
    try {
      return Date.parse(new X509Certificate(each).validTo);
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      return Infinity;
    }
  });
  return Math.min(...times);
}

/** Returns the host names and IP addresses among the subject alternative names. */
export function namesOf({ subjectAltName }: X509Certificate): readonly string[] {
  return subjectAltName?.match(ALTERNATIVE_NAME) ?? [];
}
