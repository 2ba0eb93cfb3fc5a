/**
 * The worker thread that builds and signs certificates (signer.ts). The extensions are those that
 * strict verifiers require (`openssl verify -x509_strict`, Python 3.13).
 */
// The X.509 library needs this polyfill to be loaded first.
import "reflect-metadata";
import * as x509 from "@peculiar/x509";
import { createPrivateKey, createPublicKey } from "node:crypto";
import { isIP } from "node:net";
import { FatalError, messageOf } from "../../base/errors/errors.ts";
import { serveThread } from "../../base/os/deno_worker_thread.ts";
import type { Names } from "./host_names.ts";

/** A certificate and its private key, both PEM. */
export interface KeyPair {
  readonly certificate: string;
  readonly key: string;
}

interface AuthorityRequest {
  readonly kind: "authority";
  /** The private key, as PEM, of the certificate's holder. */
  readonly key: string;
  readonly notAfter: Date;
}

interface NodeRequest extends Omit<AuthorityRequest, "kind"> {
  readonly kind: "node";
  readonly authority: KeyPair;
  readonly names: Names;
}

export type SigningRequest = AuthorityRequest | NodeRequest;

/** Certificates are valid from a day ago, for machines whose clock is behind. */
const BACKDATE_MS = 86_400_000;

/** The limit of RFC 5280. Clients ignore the common name, so a longer name is cut. */
const COMMON_NAME_LENGTH_MAX = 64;

const CRITICAL = true;
const IS_CA = true;

export async function sign(request: SigningRequest): Promise<string> {
  const certificate = await (request.kind === "node" ? signNode(request) : signAuthority(request));
  return `${certificate.toString("pem")}\n`;
}

serveThread({
  service: { sign },
  explain: (error) => new FatalError(1, `Cannot sign a certificate: ${messageOf(error)}`),
});

/** A CA's name is unique, so that an old and a new CA can be trusted side by side. */
async function signAuthority({ key, notAfter }: AuthorityRequest): Promise<x509.X509Certificate> {
  const publicKey = publicKeyOf(key);
  const name = `CN=Dust CA ${crypto.getRandomValues(new Uint8Array(4)).toHex()}`;
  return await x509.X509CertificateGenerator.create({
    subject: name,
    issuer: name,
    notBefore: new Date(Date.now() - BACKDATE_MS),
    notAfter,
    publicKey,
    ...await signerOf(key),
    extensions: [
      new x509.BasicConstraintsExtension(IS_CA, 0, CRITICAL),
      new x509.KeyUsagesExtension(
        x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign,
        CRITICAL,
      ),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
    ],
  });
}

/** The holder of a node's certificate can be both a TLS server and a TLS client. */
async function signNode(
  { authority, names, key, notAfter }: NodeRequest,
): Promise<x509.X509Certificate> {
  const issuer = new x509.X509Certificate(authority.certificate);
  const issuerKeyId = issuer.getExtension(x509.SubjectKeyIdentifierExtension)?.keyId;
  const publicKey = publicKeyOf(key);
  const { serverAuth, clientAuth } = x509.ExtendedKeyUsage;
  return await x509.X509CertificateGenerator.create({
    subject: [{ CN: [names[0].slice(0, COMMON_NAME_LENGTH_MAX)] }],
    issuer: issuer.subjectName,
    notBefore: new Date(Date.now() - BACKDATE_MS),
    notAfter,
    publicKey,
    ...await signerOf(authority.key),
    extensions: [
      new x509.BasicConstraintsExtension(!IS_CA, undefined, CRITICAL),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, CRITICAL),
      new x509.ExtendedKeyUsageExtension([serverAuth, clientAuth]),
      new x509.SubjectAlternativeNameExtension(
        names.map((value) => ({ type: isIP(value) === 0 ? "dns" : "ip", value } as const)),
      ),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      ...(issuerKeyId === undefined ? [] : [new x509.AuthorityKeyIdentifierExtension(issuerKeyId)]),
    ],
  });
}

function publicKeyOf(key: string): x509.PublicKey {
  const der = createPublicKey(key).export({ type: "spki", format: "der" });
  return new x509.PublicKey(new Uint8Array(der));
}

/** A CA that was made with another tool may have an RSA key. */
async function signerOf(
  key: string,
): Promise<{ readonly signingKey: CryptoKey; readonly signingAlgorithm: Algorithm }> {
  const { algorithm } = publicKeyOf(key);
  if (algorithm.name !== "ECDSA" && algorithm.name !== "RSASSA-PKCS1-v1_5") {
    throw new Error(`the CA's key is ${algorithm.name}, not ECDSA or RSA`);
  }
  const isP384 = "namedCurve" in algorithm && algorithm.namedCurve === "P-384";
  const signingAlgorithm = { ...algorithm, hash: isP384 ? "SHA-384" : "SHA-256" };
  const der = new Uint8Array(createPrivateKey(key).export({ type: "pkcs8", format: "der" }));
  const isExtractable = false;
  return {
    signingKey: await crypto.subtle.importKey("pkcs8", der, signingAlgorithm, isExtractable, [
      "sign",
    ]),
    signingAlgorithm,
  };
}
