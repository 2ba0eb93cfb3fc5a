/**
 * What the production state machine runs on in the simulation. A generation is one file on the
 * simulated disk. Files that travel between nodes do not outlive a process, so they are in memory.
 */
import { assertDefined } from "../../../src/base/errors/assert.ts";
import { FatalError } from "../../../src/base/errors/errors.ts";
import { testLibrary, testLibraryLocation } from "../../../src/sqlite/testing/fixtures.ts";
import type { Host, Threads } from "../../../src/state_machine/main/live/host.ts";
import type { LiveState } from "../../../src/state_machine/main/storage/live_state.ts";
import type { LoadFilesOptions } from "../../../src/state_machine/main/load/load_files.ts";
import type { PendingWrite } from "../../../src/state_machine/main/writes/pending_write.ts";
import { StateMachine } from "../../../src/state_machine/main/state_machine.ts";
import type { CopiedState } from "../../../src/state_machine/jobs/copy/copied_state.ts";
import type { CopyRequest } from "../../../src/state_machine/jobs/copy/copy_worker.ts";
import type { GenerationPlace } from "../../../src/state_machine/shared/files/state_folders.ts";
import { ModelDatabase } from "./model_database.ts";
import { appliedOf, decodeState, type ModelState } from "./model_state.ts";
import { SimCrashes } from "./sim_crashes.ts";
import { SimLoadFiles } from "./sim_load_files.ts";
import { simThreads, STATS } from "./sim_threads.ts";
import { SqliteDatabase } from "./sqlite_database.ts";
import {
  generationFile,
  notSimulated,
  readWhole,
  type SimDatabase,
  STATE_DIRECTORY,
  type StateHost,
  writeDurably,
} from "./state_host.ts";

/** One per process. */
export class SimHost implements Host {
  /** The open database, or the last one during a switch. */
  database: SimDatabase | undefined;
  readonly #host: StateHost;
  readonly #transfers = new Map<string, Uint8Array>();
  #receivedCount = 0;
  #kept: ModelState | undefined;
  #stagedNames: readonly string[] = [];

  constructor(host: StateHost) {
    this.#host = host;
  }

  /** Mirrors startup/open_state.ts. `kept` is a state in memory that belongs to the log's history. */
  async open(generation: number, kept: ModelState | undefined): Promise<StateMachine> {
    const { fileSystem, mode, clock, onFatal } = this.#host;
    await this.#removeGenerations((other) => other !== generation);
    this.#stagedNames = await SimLoadFiles.findStaged(fileSystem);
    const { index } = stateIn(readWhole(fileSystem, generationFile(generation)));
    this.#kept = kept !== undefined && kept.index >= index ? kept : undefined;
    const isRam = mode === "ram";
    const live: LiveState = {
      library: testLibrary(),
      location: testLibraryLocation(),
      path: "live",
      dataDirectory: "/data",
      mode,
      isRam,
      generation,
      durableIndex: isRam ? index : 0,
      reseed: isRam ? () => Promise.resolve({}) : undefined,
    };
    return await StateMachine.start(
      { live, crashes: new SimCrashes(this.#host), clock, onFatal },
      this,
    );
  }

  async startThreads({ generation }: LiveState, pending: PendingWrite): Promise<Threads> {
    const [host, isSwitch] = [this.#host, this.database !== undefined];
    await host.clock.sleep(host.chance.within(0, 20));
    const Database = host.isSqlite ? SqliteDatabase : ModelDatabase;
    this.database = new Database(
      host,
      generationFile(generation),
      isSwitch ? undefined : this.#kept,
    );
    host.keepInMemory(this.database.state);
    if (isSwitch) host.onInstalled(this.database.state);
    return simThreads(host, this.database, pending);
  }

  async copyOnThread(request: CopyRequest): Promise<CopiedState> {
    const { fileSystem, clock, chance } = this.#host;
    await clock.sleep(chance.within(1, request.to === "export" ? 100 : 10));
    const bytes = request.to === "nowhere" ? this.read(request.from) : this.#database.content();
    this.#transfers.delete(request.from);
    if ("path" in request) this.#transfers.set(request.path, bytes);
    else if (request.to === "check") notSimulated();
    else await writeDurably(fileSystem, generationFile(request.generation), bytes);
    return { ...appliedOf(stateIn(bytes)), timeMs: 0 };
  }

  openLoads({ withGeneration }: LoadFilesOptions): SimLoadFiles {
    const state = () => this.#database.state;
    return new SimLoadFiles({ host: this.#host, state, withGeneration }, this.#stagedNames);
  }

  liveFileBytes(): number {
    return STATS.databaseBytes;
  }

  requireFile(path: string): number {
    return this.read(path).length;
  }

  outgoingPath(_dataDirectory: string, index: number): string {
    this.#transfers.delete(`outgoing/${index}`);
    return `outgoing/${index}`;
  }

  adoptFile(from: string): Promise<string> {
    const path = this.receive(this.read(from));
    this.#transfers.delete(from);
    return Promise.resolve(path);
  }

  removeUnused(path: string): Promise<void> {
    return Promise.resolve(void this.#transfers.delete(path));
  }

  removeOlderGenerations({ generation }: GenerationPlace): Promise<void> {
    return this.#removeGenerations((other) => other < generation);
  }

  /** Stores a snapshot from a peer. @returns its path. */
  receive(content: Uint8Array): string {
    const path = `incoming/${++this.#receivedCount}`;
    this.#transfers.set(path, content);
    return path;
  }

  read(path: string): Uint8Array {
    return assertDefined(this.#transfers.get(path), `SimHost: ${path} was deleted`);
  }

  release(): void {
    if (this.#host.isSqlite) this.database?.close();
  }

  get #database(): SimDatabase {
    return assertDefined(this.database, "SimHost: not open");
  }

  async #removeGenerations(shouldRemove: (generation: number) => boolean): Promise<void> {
    const { fileSystem } = this.#host;
    for (const generation of (await fileSystem.listFiles(STATE_DIRECTORY)).map(Number)) {
      if (shouldRemove(generation)) await fileSystem.remove(generationFile(generation));
    }
  }
}

/** Both kinds of database begin their files with an encoded state. */
function stateIn(bytes: Uint8Array): ModelState {
  const found = decodeState(bytes, 0);
  if (found === undefined) {
    throw new FatalError(65, "Cannot use a copy of the state: it is damaged");
  }
  return found.state;
}
