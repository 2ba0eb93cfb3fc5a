/**
 * The calls into the `age-encryption` package. Only encryption.ts imports this file, on demand.
 *
 * The package's errors quote an invalid key, so they are neither passed on nor kept as a cause.
 */
import { Decrypter, Encrypter } from "age-encryption";

/** Encrypts once, because some keys with a valid checksum, and some mixes, fail only when they are used. */
export async function canEncryptTo(recipients: readonly string[]): Promise<boolean> {
  try {
    await encrypterFor(recipients).encrypt("");
    return true;
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    return false;
  }
}

/** @throws {Error} that may quote a recipient, unless they pass `canEncryptTo`. */
export function encrypterFor(recipients: readonly string[]): Encrypter {
  const encrypter = new Encrypter();
  for (const recipient of recipients) encrypter.addRecipient(recipient);
  return encrypter;
}

/** @returns undefined if one of `identities` is invalid. */
export function decrypterFor(identities: readonly string[]): Decrypter | undefined {
  const decrypter = new Decrypter();
  try {
    for (const identity of identities) decrypter.addIdentity(identity);
    return decrypter;
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    return undefined;
  }
}

/** Whether a `Decrypter` failed because the file is encrypted to other keys. */
export function isWrongKey(error: unknown): boolean {
  return error instanceof Error && error.message.startsWith("no identity matched");
}
