/**
 * The file of `--auth-jwt-key-file`: Ed25519 public keys, as PEM blocks or as 32 bytes in base64,
 * one on each line. Errors quote no content, because it may be a private key.
 */
import { FatalError } from "../../base/errors/errors.ts";
import { pemBlocks } from "../../base/formats/pem.ts";
import { decodeText } from "../../base/formats/file_text.ts";

/** A forged token costs one signature check for each key. */
export const TOKEN_KEYS_MAX = 32;

const KEY_BYTES = 32;

/** The DER encodings of Ed25519 keys begin with these bytes (RFC 8410). */
const PUBLIC_DER = /^302a300506032b6570032100[0-9a-f]{64}$/;
const PRIVATE_DER = /^30..02010[01]300506032b6570/;

const PRIVATE_KEY = "is a private key, which must stay off the nodes; give the public key, which " +
  "this prints: openssl pkey -in FILE -pubout";

/** Beside PEM blocks, a line is taken for a key if it looks like one. Other text is a comment. */
const LIKE_KEY = /^[\w+/-]{40,}=*$/;

/**
 * Returns the keys in URL-safe base64, which is the member `x` of a JSON Web Key.
 * @throws {FatalError} (1) naming the file and the line.
 */
export function parseTokenKeys(bytes: Uint8Array, path: string): readonly string[] {
  const invalid = (reason: string): FatalError =>
    new FatalError(1, `Cannot use the -auth-jwt-key-file ${path}: ${reason}`);
  const decoded = decodeText(bytes);
  const text = decoded.text.replaceAll(/\r\n?/g, "\n").replaceAll(/^\s*?#.*/gm, blanked);
  const blocks = pemBlocks(text);
  if (blocks.length === 0 && decoded.fault !== undefined && text.includes("\ufffd")) {
    throw invalid("it is not text; convert it with: openssl pkey -pubin -inform DER -in FILE");
  }
  const keys = new Set<string>();
  const add = (key: Uint8Array | string, line: number): void => {
    if (typeof key === "string") throw invalid(`line ${line} ${key}`);
    keys.add(key.toBase64({ alphabet: "base64url", omitPadding: true }));
  };
  let rest = text;
  for (const { label, body, end, whole } of blocks) {
    const line = rest.slice(0, rest.indexOf(whole)).split("\n").length;
    if (label.endsWith("PRIVATE KEY")) add(PRIVATE_KEY, line);
    else if (label !== "PUBLIC KEY") add(`begins a block of type ${label}, not PUBLIC KEY`, line);
    else if (end === undefined) add("begins a key that is truncated: it has no END line", line);
    else add(decodeKey(body.replaceAll(/\s|\\n/g, "")), line);
    rest = rest.replace(whole, blanked);
  }
  for (const [at, line] of rest.split("\n").map((each) => each.trim()).entries()) {
    if (line.includes("PRIVATE KEY") || /"d"\s*:/.test(line)) add(PRIVATE_KEY, at + 1);
    else if (blocks.length === 0 ? line !== "" : LIKE_KEY.test(line)) add(decodeKey(line), at + 1);
  }
  if (keys.size === 0) throw invalid("it contains no key; dust token creates one");
  if (keys.size > TOKEN_KEYS_MAX) throw invalid(`it has more than ${TOKEN_KEYS_MAX} keys`);
  return [...keys];
}

/** Keeps only the line ends, so that later lines keep their numbers. */
function blanked(text: string): string {
  return text.replaceAll(/[^\n]/g, "");
}

/** Decodes a bare or DER-encoded key. @returns the key, or what the text is instead. */
function decodeKey(text: string): Uint8Array | string {
  if (/^eyJ[\w-]*\./.test(text)) return "is a token; give the public key that verifies it";
  if (text.startsWith("ssh-")) return "is a key in the format of OpenSSH; give it in PEM format";
  const base64 = text.replace(/=+$/, "").replaceAll("+", "-").replaceAll("/", "_");
  if (!/^[\w-]*$/.test(base64) || base64.length % 4 === 1) {
    return "is not an Ed25519 public key in PEM format or in base64";
  }
  const bytes = Uint8Array.fromBase64(base64, { alphabet: "base64url" });
  const hex = bytes.toHex();
  if (bytes.length === KEY_BYTES || PUBLIC_DER.test(hex)) return bytes.subarray(-KEY_BYTES);
  // Go and libsodium store a private key as its seed, followed by the public key.
  if (PRIVATE_DER.test(hex) || bytes.length === 2 * KEY_BYTES) return PRIVATE_KEY;
  return "is not an Ed25519 public key: it is damaged, or of another type, such as RSA";
}
