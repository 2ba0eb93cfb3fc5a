/** The production databases of the writer thread, with two open files, checked against the reference. */
import { assert } from "../../../../src/base/errors/assert.ts";
import { crc32c } from "../../../../src/base/checksums/crc32c.ts";
import { nextEntryChain } from "../../../../src/base/checksums/entry_chain.ts";
import { logIndex, term } from "../../../../src/base/names/ids.ts";
import type { Repair } from "../../../../src/node/ports/copies_port.ts";
import type { ApplyEntry } from "../../../../src/node/ports/apply.ts";
import type { StateDigest } from "../../../../src/node/ports/integrity.ts";
import type { TransactionStep } from "../../../../src/node/ports/step.ts";
import { fileBytes } from "../../../../src/base/os/files/deno_disk_space.ts";
import { Connection } from "../../../../src/sqlite/connection.ts";
import { SqliteError } from "../../../../src/sqlite/errors.ts";
import { setSwitches } from "../../../../src/sqlite/settings.ts";
import { testLibrary } from "../../../../src/sqlite/testing/fixtures.ts";
import type { CatalogRecord } from "../../../../src/state_machine/catalog/catalog.ts";
import {
  databaseFile,
  databasesFolder,
} from "../../../../src/state_machine/shared/files/catalog_paths.ts";
import { SMALLEST_BUDGET } from "../../../../src/state_machine/shared/connections/connection_budget.ts";
import type { LiveState } from "../../../../src/state_machine/main/storage/live_state.ts";
import { ReadGate } from "../../../../src/state_machine/shared/connections/read_gate.ts";
import { openFiles } from "../../../../src/state_machine/writer/databases/open_files.ts";
import { ApplyBatch, packBatch } from "../../../../src/state_machine/shared/apply_batch.ts";
import type {
  Repaired,
  WriterRequest,
  WriterStepOutcome,
} from "../../../../src/state_machine/channels/writer_messages.ts";
import type { ModelState } from "../model_state.ts";
import {
  notSimulated,
  type SimBatchOutcome,
  type SimDatabase,
  type StateHost,
} from "../state_host.ts";
import { type Reference, ROWS } from "./reference.ts";
import type { SyncedWals } from "./synced_wals.ts";

export interface Surroundings {
  readonly host: StateHost;
  readonly reference: Reference;
  readonly wals: SyncedWals;
}

export function rowsIn(connection: Connection): string {
  const hasTable = connection.query("SELECT 1 FROM sqlite_schema WHERE name = 'tenant'").length > 0;
  return hasTable ? String(connection.query(ROWS)[0]?.[0]) : "";
}

export class OpenDatabases implements SimDatabase {
  readonly content = notSimulated;
  readonly #around: Surroundings;
  readonly #live: LiveState;
  readonly #opened: ReturnType<typeof openFiles>;
  #isOpen = true;
  /** Of all files, as of their last change. */
  #taint = 0;

  constructor(around: Surroundings, live: LiveState) {
    this.#around = around;
    this.#live = live;
    const { path, dataDirectory, catalog, library, isRam } = live;
    this.#opened = openFiles(
      {
        path,
        dataDirectory,
        catalog,
        isRam,
        synchronous: isRam ? "off" : "normal",
        cacheBytes: 0,
        gate: ReadGate.allocate(),
      },
      {
        library,
        nowMs: () => 0,
        sleepMs: () => {},
        onBlockedByReaders: notSimulated,
        budget: SMALLEST_BUDGET,
      },
    );
    this.#readTaints();
    this.check();
  }

  get state(): ModelState {
    const { position, configuration } = this.#opened.databases.catalog;
    return {
      index: logIndex(position.appliedIndex),
      term: term(position.appliedTerm),
      chain: position.entryChain,
      configuration,
      featureLevel: position.featureLevel,
      taint: this.#taint,
      digest: 0,
      values: new Map(),
    };
  }

  /** By id. */
  get paths(): ReadonlyMap<number, string> {
    const folder = databasesFolder(this.#live.dataDirectory);
    const named = this.capture()?.databases ?? [];
    return new Map(named.map((each) => [each.id, databaseFile(folder, each).path])).set(
      0,
      this.#live.path,
    );
  }

  capture(): CatalogRecord | undefined {
    return this.#opened.databases.capture();
  }

  apply(entries: readonly ApplyEntry[]): SimBatchOutcome {
    const [{ databases }, { host, reference, wals }] = [this.#opened, this.#around];
    let { chain, configuration } = this.state;
    // The batch before it has stopped at a load.
    if (entries[0]?.index !== databases.appliedIndex + 1) {
      return { answers: [], blocked: undefined, isDiskFull: false };
    }
    const batch = packBatch(entries.map((entry) => ({ ...entry, format: entry.format ?? 0 })));
    const outcome = databases.apply(new ApplyBatch(batch));
    const [changes, writes] = structuredClone(
      [databases.editor.takeChanges(), databases.takeWrites()] as const,
    );
    for (const path of changes ? this.paths.values() : []) wals.onPublished(path);
    if (changes) this.#readTaints();
    databases.maintain();
    const answers = outcome.answers.map((answer, at) => {
      const entry = entries[at] as ApplyEntry;
      chain = nextEntryChain(chain, entry);
      configuration = entry.configuration ?? configuration;
      host.onApplied(entry, { ...entry, chain, configuration, digest: undefined });
      const isPassedOver = answer === undefined || Object(answer).code === "outcome_unknown";
      if (!isPassedOver) reference.apply(entry, { isFailed: typeof answer === "object" });
      return entry.format === undefined ? undefined : answer;
    });
    if (writes?.some(({ resultChain }) => resultChain === undefined)) host.count("filesAhead");
    if (host.chance.happens(0.05)) this.check();
    host.keepInMemory(this.state);
    return { ...outcome, answers, changes, writes };
  }

  /** Whether plain SQLite can read the file. Only one that damage.ts has touched may be corrupt. */
  isIntact(id: number): boolean {
    const path = this.paths.get(id) ?? "";
    if (fileBytes(path) === 0) return false;
    if (!this.#around.reference.damagedPaths.has(path)) return true;
    try {
      using connection = Connection.open(testLibrary(), { path, mode: "readonly" });
      return connection.query("PRAGMA integrity_check")[0]?.[0] === "ok" &&
        connection.query("SELECT 1 FROM sqlite_dust_state").length === 1;
    } catch (error) {
      if (error instanceof SqliteError) return false;
      throw error;
    }
  }

  /** After a restart, a file may be ahead of the node. */
  check(): void {
    const [{ host, reference, wals }, { index }] = [this.#around, this.state];
    const list = this.capture()?.databases.map(({ id, name }) => `${id} ${name}`) ?? [];
    const expected = reference.listAt(index);
    assert(`${list}` === `${expected}`, `at ${index} the databases are ${list}, not ${expected}`);
    for (const [id, path] of this.paths) {
      wals.onPublished(path);
      if (!this.isIntact(id)) continue;
      using connection = Connection.open(testLibrary(), { path, mode: "readonly" });
      const fileIndex = Number(
        connection.query("SELECT applied_index FROM sqlite_dust_state")[0]?.[0],
      );
      const [rows, plain] = [rowsIn(connection), reference.rowsAt(id, Math.max(index, fileIndex))];
      assert(rows === plain, `at ${index} database ${id} has ${rows}, and plain SQLite ${plain}`);
      host.count("databasesCompared");
    }
  }

  /** Changes one named database in a way on which no result depends. Copies and forks keep that. */
  taint(value: number): void {
    const [id = 0, path = ""] = [...this.paths][value % this.paths.size] ?? [];
    if (id === 0 || !this.isIntact(id)) return;
    using connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
    setSwitches(connection, { noCheckpointOnClose: true });
    try {
      connection.exec(`PRAGMA user_version = ${value}`);
    } catch (error) {
      // A transaction has the lock.
      if (!(error instanceof SqliteError && error.class === "busy")) throw error;
    }
    this.#readTaints();
  }

  /** As the real one, it abstains while a file is damaged or ahead. */
  digest(): StateDigest | undefined {
    const [{ index }, states] = [this.state, this.#namedStates()];
    if (states.some((state) => state === undefined || Number(state[0]) > index)) return undefined;
    return {
      index,
      resultChain: "",
      content: String(crc32c(new TextEncoder().encode(`${states}`))),
    };
  }

  #readTaints(): void {
    this.#taint = this.#namedStates().reduce((sum, state) => sum + Number(state?.[1] ?? 0), 0);
  }

  #namedStates() {
    return [...this.paths].filter(([id]) => id > 0).map(([id, path]) => {
      if (!this.isIntact(id)) return undefined;
      using connection = Connection.open(testLibrary(), { path, mode: "readonly" });
      return connection.query(
        "SELECT applied_index, user_version, result_chain FROM sqlite_dust_state, pragma_user_version",
      )[0];
    });
  }

  sync(): Promise<number> {
    const index = this.#opened.defaultFile.writer.sync() ?? notSimulated();
    this.#around.wals.beginSync(this.#live.path)();
    return Promise.resolve(index);
  }

  repair(id: number, repair: Repair): Repaired {
    const repaired = structuredClone(this.#opened.databases.repair(id, repair));
    for (const path of this.paths.values()) this.#around.wals.onPublished(path);
    this.#readTaints();
    return repaired;
  }

  runStep(step: TransactionStep): WriterStepOutcome {
    return this.#opened.databases.runStep(step);
  }

  notify(request: WriterRequest): void {
    const { databases } = this.#opened;
    if (request.kind === "staged") databases.editor.staged = request.file;
    else databases.rollback(request.kind === "rollback" ? request.transactionId : notSimulated());
  }

  close(): void {
    if (this.#isOpen) this.#opened.databases[Symbol.dispose]();
    this.#isOpen = false;
  }
}
