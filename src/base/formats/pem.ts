/**
 * The reader of PEM files. It extracts the blocks of one kind, so a file may hold both a key and
 * certificates, with any text around them. Errors quote nothing but a block's label.
 */
import { decodeText } from "./file_text.ts";

export type PemKind = "certificate" | "private key";

export interface PemBlock {
  readonly whole: string;
  readonly label: string;
  readonly body: string;
  /** The END line; undefined if the block is truncated. */
  readonly end: string | undefined;
}

/** The file has no usable block; the message gives the reason. */
export class InvalidPemError extends Error {}

const BLOCK = /-----BEGIN ([A-Z\d ]+)-----(.*?)(?:(-----END \1-----)|(?=-----BEGIN )|$)/gs;

const LABELS: Readonly<Record<PemKind, RegExp>> = {
  certificate: /^(X509 )?CERTIFICATE$/,
  "private key": /^(?!OPENSSH)(\w+ )?PRIVATE KEY$/,
};

/** The first byte of a certificate or key in binary form: an ASN.1 SEQUENCE. */
const DER_START = 0x30;

/**
 * Returns all certificates, or the first private key, as PEM text with LF line ends.
 * @throws {InvalidPemError}
 */
export function extractPem(bytes: Uint8Array, kind: PemKind): string {
  const { text, fault } = decodeText(bytes);
  const blocks = pemBlocks(text);
  const wanted = blocks.filter(({ label }) => LABELS[kind].test(label));
  if (wanted.length === 0) {
    const isBinary = bytes[0] === DER_START && fault !== undefined;
    throw new InvalidPemError(whyMissing(kind, blocks.map(({ label }) => label), isBinary));
  }
  return wanted.slice(0, kind === "certificate" ? Infinity : 1).map(({ label, body, end }) => {
    if (end === undefined) {
      throw new InvalidPemError(`the ${kind} is truncated: it has no END line`);
    }
    if (label.startsWith("ENCRYPTED") || body.includes("4,ENCRYPTED")) {
      throw new InvalidPemError(
        "the private key is encrypted; decrypt it with: openssl pkey -in FILE -out NEW_FILE",
      );
    }
    return `-----BEGIN ${label}-----\n${body.trim().split(/\s+/).join("\n")}\n${end}\n`;
  }).join("");
}

/** Finds the blocks of all kinds. */
export function pemBlocks(text: string): readonly PemBlock[] {
  return [...text.matchAll(BLOCK)]
    .map(([whole, label = "", body = "", end]) => ({ whole, label, body, end }));
}

function whyMissing(kind: PemKind, labels: readonly string[], isBinary: boolean): string {
  const other = kind === "certificate" ? "private key" : "certificate";
  if (labels.some((label) => LABELS[other].test(label))) {
    return `it contains a ${other}, but no ${kind}; are the certificate and key files swapped?`;
  }
  if (labels.length > 0) {
    return `it contains no ${kind} that Dust can use, but a block of type ${labels[0]}`;
  }
  return isBinary
    ? "not a PEM file, but binary (DER or PKCS #12); convert it with openssl"
    : `not a PEM file: it has no line -----BEGIN ${kind.toUpperCase()}-----`;
}
