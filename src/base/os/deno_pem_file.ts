/** Reads a PEM file for a command-line client. */
import { extractPem, InvalidPemError, type PemKind } from "../formats/pem.ts";

/** @throws {InvalidPemError} that names the file; or Deno's error if it cannot be read. */
export function readPemSync(path: string, kind: PemKind): string {
  try {
    return extractPem(Deno.readFileSync(path), kind);
  } catch (error) {
    if (!(error instanceof InvalidPemError)) throw error;
    throw new InvalidPemError(`Cannot use ${path}: ${error.message}`);
  }
}
