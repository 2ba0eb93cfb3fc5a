/**
 * The files of `dust cert`:
 *
 *   DIR/ca.pem       the CA's certificate; while the CA is being changed, those of both CAs
 *   DIR/ca-key.pem   the CA's key, followed by its certificate
 *   DIR/NAME/        what one node needs (config/certificate_folder.ts)
 *
 * Invariant: a crash or power loss never leaves a key without its certificate, or the reverse. The
 * CA comes into being as one file, from which ca.pem can be restored. A node's folder is renamed
 * into place when it is complete. A renewal keeps the key, so it replaces only one of the pair.
 * The caller holds the lock of DIR.
 */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { extractPem, InvalidPemError, type PemKind } from "../../base/formats/pem.ts";
import { FatalError } from "../../base/errors/errors.ts";
import { CERTIFICATE_FILES } from "../../config/certificate_folder.ts";
import { syncPath } from "../../base/os/files/deno_published_file.ts";
import { parentPath } from "../../base/os/files/file_system.ts";
import { certificatesIn, namesOf } from "../../transport/tls/certificate_content.ts";
import { attempt, exists, PRIVATE_MODE, writeAtomically } from "../setup_command.ts";
import { canonicalName, type Names } from "./host_names.ts";
import type { KeyPair } from "./signing_worker.ts";

export const CA_KEY_FILE = "ca-key.pem";

const PUBLIC_MODE = 0o644;

export interface Authority extends KeyPair {
  /** The content of ca.pem. */
  readonly trusted: string;
}

/** The content of a node's folder. */
export interface NodeFiles extends KeyPair {
  readonly names: Names;
}

/** @returns undefined if `directory` has no CA yet. @throws {FatalError} (1) */
export function readAuthority(directory: string): Authority | undefined {
  const keyPath = `${directory}/${CA_KEY_FILE}`;
  const caPath = `${directory}/${CERTIFICATE_FILES.ca}`;
  if (!exists(keyPath)) {
    if (!exists(caPath) && listNodes(directory).length === 0) return undefined;
    throw new FatalError(
      1,
      `Cannot sign: ${directory} has certificates, but ${keyPath} is missing; ` +
        "put it back, or use an empty folder for a new CA",
    );
  }
  const key = readKey(keyPath);
  const certificatePath = exists(caPath) ? caPath : keyPath;
  const certificate = certificateOfKey({ certificatePath, keyPath });
  if (!new X509Certificate(certificate).ca) {
    throw new FatalError(1, `Cannot use ${certificatePath}: it is not the certificate of a CA`);
  }
  if (!exists(caPath)) writeAtomically(caPath, certificate, PUBLIC_MODE);
  return { certificate, key, trusted: read(caPath) };
}

/** @throws {FatalError} (1) */
export function writeAuthority(directory: string, { certificate, key }: KeyPair): Authority {
  writeAtomically(`${directory}/${CA_KEY_FILE}`, key + certificate, PRIVATE_MODE);
  writeAtomically(`${directory}/${CERTIFICATE_FILES.ca}`, certificate, PUBLIC_MODE);
  return { certificate, key, trusted: certificate };
}

/** Returns the paths of the nodes' folders, sorted. @throws {FatalError} (1) */
export function listNodes(directory: string): readonly string[] {
  return attempt(`read ${directory}`, () => [...Deno.readDirSync(directory)])
    .filter(({ name, isDirectory }) => isDirectory && /^\w/.test(name) && name !== "lost+found")
    .map(({ name }) => `${directory}/${name}`)
    .filter((folder) => exists(`${folder}/${CERTIFICATE_FILES.certificate}`))
    .sort();
}

/** @throws {FatalError} (1) if a file is missing or invalid. */
export function readNode(folder: string): NodeFiles {
  const certificatePath = `${folder}/${CERTIFICATE_FILES.certificate}`;
  const keyPath = `${folder}/${CERTIFICATE_FILES.key}`;
  const certificate = certificateOfKey({ certificatePath, keyPath });
  const [first, ...others] = namesOf(new X509Certificate(certificate)).map(canonicalName);
  if (first === undefined) {
    throw new FatalError(1, `Cannot use ${certificatePath}: it has no names`);
  }
  return { certificate, key: readKey(keyPath), names: [first, ...others] };
}

/** Creates a node's folder, which must not exist. @throws {FatalError} (1) */
export function createNode(folder: string, { certificate, key }: KeyPair, trusted: string): void {
  const directory = parentPath(folder);
  const unfinished = `${directory}/.unfinished`;
  attempt(`write ${folder}`, () => {
    if (exists(unfinished)) Deno.removeSync(unfinished, { recursive: true });
    Deno.mkdirSync(unfinished);
    writeAtomically(`${unfinished}/${CERTIFICATE_FILES.key}`, key, PRIVATE_MODE);
    writeCertificates(unfinished, certificate, trusted);
    Deno.renameSync(unfinished, folder);
    syncPath(directory);
  });
}

/** Writes a node's certificate and its copy of ca.pem. @throws {FatalError} (1) */
export function writeCertificates(folder: string, certificate: string, trusted: string): void {
  writeAtomically(`${folder}/${CERTIFICATE_FILES.ca}`, trusted, PUBLIC_MODE);
  writeAtomically(`${folder}/${CERTIFICATE_FILES.certificate}`, certificate, PUBLIC_MODE);
}

/** Finds the certificate that belongs to a key, among those of a PEM file. */
function certificateOfKey(
  { certificatePath, keyPath }: { readonly certificatePath: string; readonly keyPath: string },
): string {
  const key = createPrivateKey(readKey(keyPath));
  const found = parse(
    certificatePath,
    "certificate",
    (text) => certificatesIn(text).find((each) => each.checkPrivateKey(key)),
  );
  if (found !== undefined) return `${found.toString().trim()}\n`;
  throw new FatalError(1, `Cannot use ${certificatePath}: it has no certificate for ${keyPath}`);
}

function readKey(path: string): string {
  return parse(path, "private key", (text) => {
    const key = createPrivateKey(text);
    return key.export({ type: "pkcs8", format: "pem" }).toString();
  });
}

function parse<Content>(path: string, kind: PemKind, parser: (text: string) => Content): Content {
  const bytes = attempt(`read ${path}`, () => Deno.readFileSync(path));
  try {
    return parser(extractPem(bytes, kind));
  } catch (cause) {
    const reason = cause instanceof InvalidPemError ? cause.message : `its ${kind} is damaged`;
    throw new FatalError(1, `Cannot use ${path}: ${reason}`, { cause });
  }
}

function read(path: string): string {
  return attempt(`read ${path}`, () => Deno.readTextFileSync(path));
}
