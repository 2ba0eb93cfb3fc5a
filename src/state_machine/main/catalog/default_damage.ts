/** The main thread's record of damage to the default database. node/upkeep/integrity/damage_watch.ts acts on it. */
import { FatalError, OperatingError } from "../../../base/errors/errors.ts";
import {
  DEFAULT_NAME,
  HealingError,
  NEW_DIRECTORY_ADVICE,
  noCopyText,
} from "../../../base/names/named_database.ts";
import type { DefaultDamagePort } from "../../../node/ports/named_databases.ts";
import type { FileDamage } from "../../shared/files/file_damage.ts";

export class DefaultDamage implements DefaultDamagePort {
  cause: string | undefined;
  hasFailedRequest = false;
  /** Called when no member can help. It may end the process. */
  onHopeless: (cause: string) => void = () => {};
  #hasNoSource = false;
  #isAlone = false;
  #abortedIndex = 0;

  get isHealing(): boolean {
    return this.cause !== undefined && !this.#hasNoSource;
  }

  /** The error for a request that has met the damage. */
  get failure(): OperatingError {
    return this.#hasNoSource
      ? new OperatingError("quarantined", noCopyText(DEFAULT_NAME))
      : new HealingError(DEFAULT_NAME);
  }

  add({ path, cause, hasFailedRequest = false }: FileDamage): void {
    this.cause ??= `${path}: ${cause}`;
    this.hasFailedRequest ||= hasFailedRequest;
  }

  /** The file was replaced, or has passed a check. */
  clear(): void {
    this.cause = undefined;
    this.hasFailedRequest = this.#hasNoSource = this.#isAlone = false;
  }

  onSourceFound(): void {
    this.#hasNoSource = this.#isAlone = false;
  }

  onNoSource({ isAlone }: { readonly isAlone: boolean }): void {
    this.#hasNoSource = true;
    this.#isAlone = isAlone;
    this.onHopeless(this.cause ?? "");
  }

  /**
   * Decides on an entry that has met the damage. A node that is alone aborts it, or no restore could follow.
   * @throws {FatalError} if even its abort needs a damaged page.
   */
  mayAbort(index: number): boolean {
    if (!this.#isAlone || index !== this.#abortedIndex) return this.#isAlone;
    throw new FatalError(65, `Cannot apply entry ${index}: ${this.cause}. ${NEW_DIRECTORY_ADVICE}`);
  }

  onAborted(index: number): void {
    this.#abortedIndex = index;
  }
}
