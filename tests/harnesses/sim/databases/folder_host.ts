/**
 * What the state machine runs on in a run with named databases: the production catalog, snapshots, cuts and
 * loads, in a real folder. The log stays on the simulated disk.
 */
import { copyFileSync, existsSync, renameSync, rmSync } from "node:fs";
import { assert } from "../../../../src/base/errors/assert.ts";
import type { ApplyEntry } from "../../../../src/node/ports/apply.ts";
import { Connection } from "../../../../src/sqlite/connection.ts";
import type { Host } from "../../../../src/state_machine/main/live/host.ts";
import type { LiveState } from "../../../../src/state_machine/main/storage/live_state.ts";
import {
  LoadFiles,
  type LoadFilesOptions,
} from "../../../../src/state_machine/main/load/load_files.ts";
import { StateMachine } from "../../../../src/state_machine/main/state_machine.ts";
import * as folders from "../../../../src/state_machine/shared/files/state_folders.ts";
import type { ModelState } from "../model_state.ts";
import { SimCrashes } from "../sim_crashes.ts";
import { simThreads, STATS } from "../sim_threads.ts";
import type { FolderOwner } from "./folder_calls.ts";
import { OpenDatabases, rowsIn, type Surroundings } from "./open_databases.ts";
import { testLibrary, testLibraryLocation } from "../../../../src/sqlite/testing/fixtures.ts";
import { copyOnThread } from "../../../../src/state_machine/main/storage/copy_thread.ts";
import { moveStaged } from "../../../../src/state_machine/catalog/staged_catalog.ts";
import { findCatalog } from "../../../../src/state_machine/catalog/saved_catalogs.ts";
import { databasesFolder } from "../../../../src/state_machine/shared/files/catalog_paths.ts";
import { readState } from "../../../../src/state_machine/system_tables/state_record.ts";
import { parseEntryChain } from "../../../../src/base/checksums/entry_chain.ts";

/** One per process. */
export class FolderHost implements FolderOwner {
  /** The open ones, or the last ones during a switch. */
  database: OpenDatabases | undefined;
  readonly held = new DisposableStack();
  readonly #around: Surroundings;
  readonly #dataDirectory: string;
  #receivedCount = 0;

  constructor(around: Surroundings) {
    this.#around = around;
    this.#dataDirectory = around.host.realFolder();
  }

  async later<Result>(work: () => Result): Promise<Awaited<Result>> {
    const { clock, chance, isCalm } = this.#around.host;
    await clock.sleep(!isCalm && chance.happens(0.03) ? chance.within(20, 300) : chance.below(3));
    return await work();
  }

  beginSync(path: string): () => void {
    return path.endsWith("-wal") ? this.#around.wals.beginSync(path.slice(0, -4)) : () => {};
  }

  /** Mirrors startup/open_state.ts. */
  async open(generation: number, kept: ModelState | undefined): Promise<StateMachine> {
    const { mode, clock, onFatal } = this.#around.host;
    const [dataDirectory, isRam] = [this.#dataDirectory, mode === "ram"];
    const [place, first] = [{ dataDirectory, generation }, `${dataDirectory}/first`];
    if (existsSync(first)) renameSync(first, folders.prepareGeneration(place));
    const durable = folders.generationPath(place);
    const path = isRam ? `${dataDirectory}/live` : durable;
    const durableIndex = isRam ? recordOf(durable).appliedIndex : 0;
    const reseed = (generation: number) => {
      for (const end of ["-wal", "-shm"]) rmSync(path + end, { force: true });
      copyFileSync(folders.generationPath({ dataDirectory, generation }), path);
      return Promise.resolve({});
    };
    if (isRam && (!kept || recordOf(path).appliedIndex < durableIndex)) await reseed(generation);
    await folders.removeOtherGenerations(place);
    folders.removeTransfers(dataDirectory);
    await moveStaged(place);
    const live: LiveState = {
      ...{
        library: testLibrary(),
        location: testLibraryLocation(),
        ...place,
        path,
        mode,
        isRam,
        durableIndex,
      },
      catalog: findCatalog(databasesFolder(dataDirectory), recordOf(path)),
      reseed: isRam ? reseed : undefined,
    };
    return await StateMachine.start(
      { live, crashes: new SimCrashes(this.#around.host), clock, onFatal },
      {
        ...folders,
        copyOnThread,
        liveFileBytes: () => STATS.databaseBytes,
        startThreads: this.#startThreads,
        openLoads: (options) => new WatchedLoads(options, this.#around),
      },
    );
  }

  readonly #startThreads: Host["startThreads"] = (live, pending) =>
    this.later(() => {
      const [{ host }, isSwitch] = [this.#around, this.database !== undefined];
      this.database = new OpenDatabases(this.#around, live);
      host.keepInMemory(this.database.state);
      if (isSwitch) host.onInstalled(this.database.state);
      return simThreads(host, this.database, pending);
    });

  /** Stores a snapshot from a peer. @returns its path. */
  receive(content: Uint8Array): string {
    const path = `${folders.makeIncomingFolder(this.#dataDirectory)}/${++this.#receivedCount}`;
    Deno.writeFileSync(path, content);
    return path;
  }

  read(path: string): Uint8Array {
    return Deno.readFileSync(path);
  }

  release({ isPowerCut }: { readonly isPowerCut: boolean }): void {
    const { host, wals } = this.#around;
    this.held.dispose();
    this.database?.close();
    if (isPowerCut && wals.losePower(host.chance) > 0) host.count("walsCut");
  }
}

function recordOf(path: string) {
  using connection = Connection.open(testLibrary(), { path, mode: "readonly" });
  return readState(connection).record;
}

/** Tells the reference which request each file belongs to. */
class WatchedLoads extends LoadFiles {
  readonly #around: Surroundings;

  constructor(options: LoadFilesOptions, around: Surroundings) {
    super(options);
    this.#around = around;
  }

  override receive(...[id, content, options]: Parameters<LoadFiles["receive"]>) {
    this.#link(id, options.signal);
    return super.receive(id, content, options);
  }

  override runScript(...[upload, options]: Parameters<LoadFiles["runScript"]>) {
    this.#link(options.resultId, upload.id);
    return super.runScript(upload, options);
  }

  override async copyDatabase(...[id, options]: Parameters<LoadFiles["copyDatabase"]>) {
    const { host, reference } = this.#around;
    const upload = await super.copyDatabase(id, options);
    const path = `${folders.makeIncomingFolder(host.realFolder())}/load-${id}/db.sqlite`;
    using connection = Connection.open(testLibrary(), { path, mode: "readonly" });
    const fork = this.#link(id, options.signal);
    assert(fork !== undefined, "a copy without a fork");
    fork.rows = rowsIn(connection);
    assert(reference.isCurrent(fork), `fork ${fork.id} has rows that its source did not have`);
    return upload;
  }

  override async install(entry: ApplyEntry, name: string) {
    const installed = await super.install(entry, name);
    const { snapshot, result } = installed;
    const chain = parseEntryChain(snapshot.entryChain);
    this.#around.host.onApplied(entry, { ...snapshot, chain, digest: undefined });
    this.#around.reference.apply(entry, { isFailed: typeof result === "object" });
    return installed;
  }

  #link(id: string, known: AbortSignal | string) {
    const { loads } = this.#around.reference;
    const request = loads.get(known);
    if (request !== undefined) loads.set(id, request);
    return request;
  }
}
