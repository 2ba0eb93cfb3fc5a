/** What the state machine tells the node about its databases: the catalog, writes and damage. */
import type { OperatingError } from "../../base/errors/errors.ts";
import type { DatabaseSettings } from "../../base/names/named_database.ts";

/**
 * The tables that applied entries may have written, in lower case. `schema` stands for all of them:
 * the schema may have changed, or the database was replaced.
 */
export type WrittenTables = readonly string[] | "schema";

/**
 * Receives the tables written in the default database. With `isSwitch`, the live file was replaced,
 * which concerns the named databases too.
 */
export type WrittenListener = (tables: WrittenTables, cause?: { readonly isSwitch: true }) => void;

/** A database besides the default one. */
export interface NamedDatabase {
  readonly id: number;
  readonly name: string;
  /** The index of the entry that created the database's current file. */
  readonly fileIndex: number;
  /** Whether the entry at `fileIndex` was a load or a fork. */
  readonly isLoaded: boolean;
  readonly settings: DatabaseSettings;
  /** The index of the last entry that the database's file must contain. */
  lastIndex: number;
  /**
   * The size of the pages in use after the entry at `lastIndex`; 0 unless the database had a quota
   * then. It differs between nodes.
   */
  sizeBytes: number;
  /** Whether its file has page checksums (S7). */
  hasChecksums?: boolean;
}

/** The effect of consecutive entries on one database, in a cluster with named databases. */
export interface DatabaseWrite {
  readonly id: number;
  readonly index: number;
  /** Undefined if the entries did not run, as when the file already contained them. */
  readonly resultChain?: string | undefined;
  readonly tables: WrittenTables;
  readonly sizeBytes: number;
  /** Set only if the entries changed whether the file has page checksums. */
  readonly hasChecksums?: boolean;
}

/** A named database whose file is damaged or missing on this node (healing, V3). */
export interface DatabaseFault extends Pick<NamedDatabase, "id" | "name"> {
  readonly cause: string;
  /** Whether no member that responds has a good copy. */
  readonly hasNoCopy: boolean;
}

/** Damage to the default database, until its file is replaced. */
export interface DefaultDamagePort {
  /** Describes the damage; undefined if none is known. */
  readonly cause: string | undefined;
  readonly hasFailedRequest: boolean;
  /** Whether the default database is damaged, and another member may re-seed it. */
  readonly isHealing: boolean;
  onSourceFound(): void;
  /**
   * Call when no member can re-seed the database. Only a node without other members may then abort
   * an entry that needs a damaged page, because another member may have applied the entry.
   */
  onNoSource(members: { readonly isAlone: boolean }): void;
}

/** The named databases as of the applied index. */
export interface NamedList {
  readonly defaultDamage: DefaultDamagePort;
  /** Whether the node has ever applied the creation of a named database. */
  readonly hasCatalog: boolean;
  /** No entry after this index has written a named database or changed the list. */
  readonly lastIndex: number;
  /**
   * Increases whenever a named database is created, loaded, configured, found damaged or dropped.
   */
  readonly version: number;
  /** The index of the last entry that loaded or forked a named database; 0 for none. */
  readonly lastLoadIndex: number;
  /** Finds a database by name or by id. */
  find(key: string | number | undefined): NamedDatabase | undefined;
  /** In the order of their creation. */
  list(): readonly NamedDatabase[];
  /**
   * The index of the last entry for the given database, which may be the default one; undefined for
   * an unknown id.
   */
  lastIndexOf(id: number | undefined): number | undefined;
  /**
   * The damaged or missing databases, except those that a later entry is known to replace or to
   * drop.
   */
  faults(): readonly DatabaseFault[];
  /**
   * Unlike `faults`, this method, `isHealing` and `refusal` also cover databases that a later entry
   * replaces or drops.
   */
  hasFault(id: number | undefined): boolean;
  isHealing(id: number | undefined): boolean;
  /** The error for a request, if the database is out of service on this node. */
  refusal(id: number | undefined): OperatingError | undefined;
  setNoCopy(id: number, finding: Pick<DatabaseFault, "hasNoCopy">): void;
  /**
   * Adds a listener for writes. A change of the list is reported as a write of the schema, without
   * a result chain.
   */
  watch(listener: (write: DatabaseWrite) => void): void;
}
