/** The main thread's side of catalog_stamps.ts. It shares only the databases that refuse nothing. */
import { quotaRefusal } from "../../node/member/write/write_limits.ts";
import type { DatabaseWrite, NamedDatabase, NamedList } from "../../node/ports/named_databases.ts";
import { CatalogStamps } from "./catalog_stamps.ts";
import type { SharedDatabase } from "./services.ts";

export class SharedCatalog {
  readonly stamps = new CatalogStamps();
  readonly #onWithdrawn: (id: number) => void;
  #list: NamedList | undefined;
  #version = 0;
  #isOpen = false;
  /** The list has a new object after each change of a database's settings or file. */
  readonly #shared = new Map<number, NamedDatabase>();

  constructor(onWithdrawn: (id: number) => void) {
    this.#onWithdrawn = onWithdrawn;
  }

  follow(list: NamedList): void {
    this.#list = list;
    list.watch((write) => this.#onWrite(write));
  }

  open(): void {
    this.#isOpen = true;
  }

  /** Call before a snapshot replaces the list. */
  close(): void {
    this.#isOpen = false;
    for (const id of this.#shared.keys()) this.#withdraw(id);
  }

  /** @returns undefined if its requests must come to the main thread. */
  share(name: string): SharedDatabase | undefined {
    const database = this.#isOpen ? this.#list?.find(name) : undefined;
    if (database === undefined || !this.#refusesNothing(database)) return undefined;
    this.#shared.set(database.id, database);
    this.stamps.setLastIndex(database.id, database.lastIndex);
    return { ...database, stamp: this.stamps.stampOf(database.id) };
  }

  /** Call often. No entry tells of damage that a query or a check has found. */
  update(appliedIndex: number): void {
    const list = this.#list;
    if (list === undefined || !list.hasCatalog) return;
    if (list.version !== this.#version) list.faults().forEach(({ id }) => this.#withdraw(id));
    this.#version = list.version;
    this.stamps.appliedIndex = appliedIndex;
  }

  #onWrite({ id }: DatabaseWrite): void {
    const database = this.#shared.get(id);
    if (database === undefined) return;
    if (database !== this.#list?.find(id) || !this.#refusesNothing(database)) this.#withdraw(id);
    else this.stamps.setLastIndex(id, database.lastIndex);
  }

  #refusesNothing({ id, settings, sizeBytes }: NamedDatabase): boolean {
    return !settings.blocksReads && !settings.blocksWrites &&
      quotaRefusal(sizeBytes, settings) === undefined && this.#list?.hasFault(id) === false;
  }

  #withdraw(id: number): void {
    if (!this.#shared.delete(id)) return;
    this.stamps.change(id);
    this.#onWithdrawn(id);
  }
}
