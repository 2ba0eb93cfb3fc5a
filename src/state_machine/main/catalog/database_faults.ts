/** The main thread's record of the named databases that are damaged or missing here (healing, V3). */
import { OperatingError } from "../../../base/errors/errors.ts";
import { HealingError, noCopyText } from "../../../base/names/named_database.ts";
import type { DatabaseFault } from "../../../node/ports/named_databases.ts";
import { type FileDamage, MISSING_FILE, TRUNCATED_FILE } from "../../shared/files/file_damage.ts";
import type { CatalogDatabase } from "../../catalog/catalog.ts";

interface Fault extends DatabaseFault {
  hasNoCopy: boolean;
  /** Whether only a check has found it. Without a copy, the rest of the data then stays in service. */
  readonly isUsable: boolean;
  /** @see Outage.endIndex */
  readonly endIndex: number;
}

export class DatabaseFaults {
  readonly #byId = new Map<number, Fault>();

  /** Leaves out those that end with a later entry. */
  listAt(appliedIndex: number): readonly DatabaseFault[] {
    return [...this.#byId.values()].filter(({ endIndex }) => endIndex <= appliedIndex);
  }

  has(id: number): boolean {
    return this.#byId.has(id);
  }

  isHealing(id: number): boolean {
    return this.#byId.get(id)?.hasNoCopy === false;
  }

  refusal(id: number): OperatingError | undefined {
    const fault = this.#byId.get(id);
    if (fault === undefined || fault.hasNoCopy && fault.isUsable) return undefined;
    return fault.hasNoCopy
      ? new OperatingError("quarantined", noCopyText(fault.name))
      : new HealingError(fault.name);
  }

  /** Takes over the writer's view of a database whose file has changed. */
  follow({ id, name, outage }: CatalogDatabase): void {
    if (outage === undefined) this.#byId.delete(id);
    else this.#byId.set(id, { id, name, ...outage, hasNoCopy: false, isUsable: false });
  }

  /** @returns whether that is news. */
  add({ id, name }: CatalogDatabase, { cause, hasFailedRequest = false }: FileDamage): boolean {
    const known = this.#byId.get(id);
    // The writer would go on with a deleted file that it has open.
    const isUsable = !hasFailedRequest && cause !== MISSING_FILE && cause !== TRUNCATED_FILE;
    if (known !== undefined && (isUsable || !known.isUsable)) return false;
    const hasNoCopy = known?.hasNoCopy ?? false;
    this.#byId.set(id, { id, name, cause, hasNoCopy, isUsable, endIndex: 0 });
    return true;
  }

  setNoCopy(id: number, { hasNoCopy }: Pick<DatabaseFault, "hasNoCopy">): void {
    const fault = this.#byId.get(id);
    if (fault !== undefined) fault.hasNoCopy = hasNoCopy;
  }

  delete(id: number): void {
    this.#byId.delete(id);
  }
}
