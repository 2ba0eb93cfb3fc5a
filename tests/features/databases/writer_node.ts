/** A node's databases on this thread, with two open files, and entries for them. */
import { cpSync, existsSync, readdirSync, rmSync } from "node:fs";
import type { Command } from "../../../src/command/command.ts";
import { encodeCommand } from "../../../src/command/command_encoder.ts";
import { withDatabase } from "../../../src/command/database_id.ts";
import type { ApplyEntry } from "../../../src/node/ports/apply.ts";
import { TemporaryFolder, testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import {
  databaseFile,
  databasesFolder,
} from "../../../src/state_machine/shared/files/catalog_paths.ts";
import {
  findCatalog,
  removeOutdated,
  writeCatalog,
} from "../../../src/state_machine/catalog/saved_catalogs.ts";
import {
  type ConnectionBudget,
  SMALLEST_BUDGET,
} from "../../../src/state_machine/shared/connections/connection_budget.ts";
import { ReadGate } from "../../../src/state_machine/shared/connections/read_gate.ts";
import {
  createTestState,
  entry,
  type EntrySettings,
  openTestWriter,
  type TestWriterOptions,
} from "../../../src/state_machine/testing/fixtures.ts";
import { openFiles } from "../../../src/state_machine/writer/databases/open_files.ts";
import { ApplyBatch, packBatch } from "../../../src/state_machine/shared/apply_batch.ts";

/** An entry without its index. */
export type Draft = (index: number) => ApplyEntry;

export function command(content: Command): Draft {
  return (index) => ({ ...entry(index, []), payload: encodeCommand(content) });
}

export function creation(name: string, nonce = name): Draft {
  return command({ kind: "create_database", name, nonce, foreignKeys: false });
}

export function write(database: number, sql: string, settings?: EntrySettings): Draft {
  return (index) => {
    const plain = entry(index, [sql], settings);
    return { ...plain, payload: withDatabase(plain.payload, database) };
  };
}

type Options = TestWriterOptions & { readonly budget?: ConnectionBudget };

export class WriterNode implements Disposable {
  readonly #data = new TemporaryFolder();
  readonly folder = databasesFolder(this.#data.path);
  readonly #path = this.#data.file("state/db.sqlite");
  readonly #options: Options;
  #opened: ReturnType<typeof openFiles>;

  constructor(options: Options = {}) {
    this.#options = options;
    Deno.mkdirSync(this.#data.file("state"));
    createTestState(this.#path);
    this.#opened = this.#open();
  }

  get databases() {
    return this.#opened.databases;
  }

  /** By id. */
  get paths(): ReadonlyMap<number, string> {
    const named = this.databases.capture()?.databases ?? [];
    return new Map(named.map((each) => [each.id, databaseFile(this.folder, each).path])).set(
      0,
      this.#path,
    );
  }

  /** As one batch. */
  apply(...drafts: readonly Draft[]) {
    const entries = drafts.map((draft, at) => draft(this.databases.appliedIndex + 1 + at));
    const outcome = this.databases.apply(new ApplyBatch(packBatch(entries)));
    this.databases.maintain();
    return outcome;
  }

  async snapshot(): Promise<void> {
    this.#opened.defaultFile.writer.sync();
    const catalog = this.databases.capture();
    if (catalog === undefined) return;
    await writeCatalog(this.folder, catalog);
    await removeOutdated(this.folder, catalog, { isCopying: false });
  }

  /** `change` runs while no file is open. */
  restart(change = () => {}): void {
    this.databases[Symbol.dispose]();
    change();
    this.#opened = this.#open();
  }

  /** @returns a function that puts a closed database back as it is now. */
  remember(path: string): () => void {
    const saved = Deno.makeTempDirSync({ dir: this.#data.path });
    for (const end of ["", "-wal"]) {
      if (existsSync(path + end)) cpSync(path + end, `${saved}/x${end}`);
    }
    return () => {
      for (const end of ["-wal", "-shm"]) rmSync(path + end, { force: true });
      for (const name of readdirSync(saved)) cpSync(`${saved}/${name}`, path + name.slice(1));
    };
  }

  [Symbol.dispose](): void {
    this.databases[Symbol.dispose]();
    this.#data[Symbol.dispose]();
  }

  #open() {
    using writer = openTestWriter(this.#path);
    return openFiles({
      ...{
        path: this.#path,
        dataDirectory: this.#data.path,
        catalog: findCatalog(this.folder, writer.record),
      },
      ...{ synchronous: "off", isRam: false, cacheBytes: 0, gate: ReadGate.allocate() },
    }, {
      library: testLibrary(),
      nowMs: () => 0,
      sleepMs: () => {},
      onBlockedByReaders: () => {},
      budget: SMALLEST_BUDGET,
      ...this.#options,
    });
  }
}
