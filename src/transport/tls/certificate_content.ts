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

/** Returns the host names and IP addresses among the subject alternative names. */
export function namesOf({ subjectAltName }: X509Certificate): readonly string[] {
  return subjectAltName?.match(ALTERNATIVE_NAME) ?? [];
}
