/** Follows the ids and names of databases through log entries, by the rules of `CatalogEditor`, without any file. */
import { assert } from "../../base/errors/assert.ts";
import { DATABASES_MAX } from "../../base/names/named_database.ts";
import type { CatalogCommand } from "../../command/command.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import { CommandReader } from "../../command/command_reader.ts";
import type { LogEntry } from "../../node/ports/log.ts";
import type { CatalogRecord } from "../../state_machine/catalog/catalog.ts";
import { CatalogRequests } from "../../state_machine/catalog/catalog_requests.ts";

export interface NameChange {
  readonly kind: "create" | "replace" | "drop";
  readonly id: number;
  readonly name: string;
  /** The staged file (S6) of a fork or a replacement. */
  readonly loadedFile?: string | undefined;
}

export class DatabaseNames {
  readonly #names: Map<number, string>;
  readonly #taken: Set<string>;
  readonly #requests: CatalogRequests;
  #lastId: number;

  /** Without a catalog, it begins before the first named database. */
  constructor(catalog?: CatalogRecord) {
    this.#names = new Map(catalog?.databases.map(({ id, name }) => [id, name]));
    this.#taken = new Set(this.#names.values());
    this.#requests = new CatalogRequests(catalog?.requests);
    this.#lastId = catalog?.lastId ?? 0;
  }

  get(id: number): string | undefined {
    return this.#names.get(id);
  }

  /** Call with each entry that changes the catalog. @returns undefined if it makes and drops no file. */
  follow(entry: Pick<LogEntry, "index" | "payload">): NameChange | undefined {
    const command = decodeCommand(entry.payload);
    assert(
      command.kind === "create_database" || "id" in command,
      "DatabaseNames: another kind of command",
    );
    if (!this.#admits(command, entry) || command.kind === "configure_database") return undefined;
    if (command.kind === "drop_database") return this.#drop(command.id);
    const { name, replaces: id, loadedFile } = command;
    if (id !== undefined) {
      return this.#names.has(id) ? { kind: "replace", id, name, loadedFile } : undefined;
    }
    if (this.#taken.has(name) || this.#taken.size >= DATABASES_MAX) return undefined;
    this.#names.set(++this.#lastId, name);
    this.#taken.add(name);
    return { kind: "create", id: this.#lastId, name, loadedFile };
  }

  #drop(id: number): NameChange | undefined {
    const name = this.#names.get(id);
    if (name === undefined) return undefined;
    this.#names.delete(id);
    this.#taken.delete(name);
    return { kind: "drop", id, name };
  }

  /** A repeated request does not run. */
  #admits(
    command: CatalogCommand,
    { index, payload }: Pick<LogEntry, "index" | "payload">,
  ): boolean {
    const { request } = command;
    if (request === undefined) return true;
    const reader = new CommandReader();
    reader.open(payload);
    const stamp = { index, timeMs: reader.nowMs };
    if (this.#requests.find(request, stamp) !== undefined) return false;
    if ("id" in command && !this.#names.has(command.id)) return false;
    this.#requests.remember(request, stamp, "[]");
    return true;
  }
}
