/**
 * The durable generations of the state: takes snapshots, exports them, stages those of peers and the
 * files of loads, and scans what is on disk.
 */
import { OperatingError } from "../../base/errors/errors.ts";
import { type LogIndex, logIndex } from "../../base/names/ids.ts";
import { DEFAULT_DATABASE } from "../../command/database_id.ts";
import type { Installed } from "../../node/ports/load_port.ts";
import type { StateScan } from "../../node/ports/integrity.ts";
import type { SnapshotOutcome, StageOptions, StateExport } from "../../node/ports/snapshots.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Applier } from "./applier.ts";
import { Catalog } from "../catalog/catalog.ts";
import { appliedStateOf, type NamedDatabases } from "./catalog/named_databases.ts";
import type { CurrentDatabase } from "./live/current_database.ts";
import type { CutTarget, ExportedCut } from "../catalog/cut_target.ts";
import type { Host } from "./live/host.ts";
import type { LoadFilesOptions } from "./load/load_files.ts";
import type { OpenDatabase } from "./live/open_database.ts";
import type { PendingWrite } from "./writes/pending_write.ts";
import type { CopiedState } from "../jobs/copy/copied_state.ts";
import { generationPath, type GenerationPlace } from "../shared/files/state_folders.ts";
import { ApplyBatch, packBatch } from "../shared/apply_batch.ts";
import type { Synced } from "../channels/writer_messages.ts";

export interface SnapshotsOptions {
  readonly current: CurrentDatabase;
  readonly applier: Pick<Applier, "applied">;
  readonly named: NamedDatabases;
  readonly pending: PendingWrite;
  readonly host: Host;
  readonly clock: Clock;
  readonly cacheBytes?: number | undefined;
}

export class Snapshots {
  durableIndex: LogIndex;
  /** When the last complete check of the files on disk began. */
  verifiedMs: number | undefined;
  readonly #options: SnapshotsOptions;
  readonly #current: CurrentDatabase;
  /** The newest durable generation: the live file itself, or its latest copy. */
  #generation: number;
  #lastGeneration: number;

  constructor(options: SnapshotsOptions) {
    this.#options = options;
    const { live } = this.#current = options.current;
    this.#generation = this.#lastGeneration = live.generation;
    this.durableIndex = logIndex(live.durableIndex);
  }

  /** @see SnapshotPort.snapshot */
  async take(): Promise<SnapshotOutcome> {
    const { named, applier, current: { gate } } = this.#options;
    if (gate.isClosed) await gate.wait();
    const isOnDisk = this.#current.live.mode === "disk";
    if (!isOnDisk) {
      const plain = await named.plainCopy(() => this.#copyToGeneration());
      if (plain !== undefined) return plain;
      if (gate.isClosed) await gate.wait();
    }
    const { applied } = applier;
    // This also moves the default database to the catalog's position.
    const { index, catalog } = await this.sync();
    if (index === undefined) {
      throw new OperatingError("disk_full", "Cannot sync the database: the disk is full");
    }
    if (catalog === undefined) return { ...applied, generation: this.#generation };
    const generation = isOnDisk ? this.#generation : (await this.#copyToGeneration()).generation;
    await this.#current.use((database) => database.keepFileFor(named.save(catalog)));
    return { ...appliedStateOf(catalog), generation };
  }

  async sync(): Promise<Synced> {
    const synced = await this.#current.threads.writer.sync();
    if (synced.index !== undefined && this.#current.live.mode === "disk") {
      this.durableIndex = logIndex(synced.index);
    }
    return synced;
  }

  #copyToGeneration(): Promise<SnapshotOutcome & CopiedState> {
    const { named, clock, cacheBytes } = this.#options;
    return this.#current.use(async (database) => {
      const place = this.#newPlace();
      const copied = await database.copy({ to: "generation", ...place, cacheBytes });
      // A snapshot from a peer, newer than this copy, may have been installed meanwhile.
      if (copied.index >= this.durableIndex) {
        this.#generation = place.generation;
        this.durableIndex = copied.index;
        if (!named.hasCatalog) this.verifiedMs = clock.monotonicMs();
        this.#current.threads.scans.cancel();
      }
      return { ...copied, generation: place.generation };
    });
  }

  /** @see SnapshotPort.exportState */
  async exportState(): Promise<StateExport> {
    const { named, host } = this.#options;
    const plain = await named.plainCopy(
      () => this.exportDatabase(DEFAULT_DATABASE),
      ({ path }) => host.removeUnused(path),
    );
    if (plain !== undefined) return plain;
    const path = this.#outgoingPath();
    const folder = `${path}.parts`;
    try {
      const { catalog, skipPoints } = await this.cut({ purpose: "transfer", path, folder });
      return { ...appliedStateOf(catalog), path, skipPoints, sizeBytes: host.requireFile(path) };
    } catch (error) {
      await host.removeUnused(path);
      throw error;
    } finally {
      await host.removeUnused(folder);
    }
  }

  /** Copies one database into a file, as `exportState` does with all. */
  async exportDatabase(id: number | undefined): Promise<StateExport & CopiedState> {
    const path = this.#outgoingPath();
    const copied = await this.#current.use((database) => database.copy({ to: "export", path }, id));
    return { ...copied, path, sizeBytes: this.#options.host.requireFile(path) };
  }

  cut(target: CutTarget): Promise<ExportedCut> {
    return this.#current.use((database) =>
      database.keepFileFor(database.exportCut(target, this.#options.pending))
    );
  }

  /** @see SnapshotPort.stageFile */
  async stageFile(path: string, { mayKeepFiles }: StageOptions): Promise<SnapshotOutcome> {
    const { named, host, applier } = this.#options;
    const { location: library, reseed } = this.#current.live;
    const place = this.#newPlace();
    const from = await host.adoptFile(path, place);
    const isCopy = reseed !== undefined;
    const { list: extensions } = this.#current.threads.extensions;
    const request = { library, from, to: "nowhere", isCopy, extensions, ...place } as const;
    const { catalog, ...copied } = await host.copyOnThread(request);
    const staged = { ...copied, generation: place.generation };
    if (catalog === undefined) return staged;
    const own = { appliedIndex: applier.applied.index, mayKeepFiles };
    return { ...staged, keepsOwnFiles: await named.stage(place, catalog, own) };
  }

  /** @see LoadFilesOptions.withGeneration. Beside named databases, it gets the catalog after `entry`. */
  readonly stageLoad: LoadFilesOptions["withGeneration"] = (entry, work) => {
    const { named, pending, applier } = this.#options;
    const stage = async (database: OpenDatabase): Promise<Installed> => {
      const place = this.#newPlace();
      if (!named.hasCatalog) return await work(place.generation, database.live);
      const catalog = new Catalog(await database.captureCatalog(pending));
      catalog.advance(new ApplyBatch(packBatch([entry])), 0);
      const made = await work(place.generation, database.live);
      await named.stage(place, catalog.capture(), {
        appliedIndex: applier.applied.index,
        mayKeepFiles: true,
      });
      return made;
    };
    return this.#current.use((database) => database.keepFileFor(stage(database)));
  };

  activate(generation: number): Promise<void> {
    return this.#current.gate.closeFor(async () => {
      await this.#current.activate(generation);
      this.#generation = generation;
      this.durableIndex = this.#options.applier.applied.index;
    });
  }

  /** @see SnapshotPort.releaseGenerations */
  async release(generation: number): Promise<void> {
    const { host, named, current: { live: { dataDirectory } } } = this.#options;
    await host.removeOlderGenerations({ dataDirectory, generation });
    await named.onSnapshotRecorded({ isCopying: this.#current.database.isCopying });
  }

  /** @see IntegrityPort.scan */
  scan(): Promise<StateScan | undefined> {
    const { named, clock } = this.#options;
    return this.#current.use(async ({ live, threads: { scans } }) => {
      const isCopy = live.reseed !== undefined;
      const place = { dataDirectory: live.dataDirectory, generation: this.#generation };
      const path = isCopy ? generationPath(place) : live.path;
      const startedMs = clock.monotonicMs();
      const scanned = await named.scan(async (files) => {
        const results = await scans.scan(
          files.with(0, { id: DEFAULT_DATABASE, path }),
          isCopy ? place : undefined,
        );
        // A generation that is no longer current may have been deleted while it was read.
        const isOutdated = results.length === 1 && place.generation !== this.#generation;
        return isOutdated ? [] : results;
      });
      if (scanned?.isComplete) this.verifiedMs = startedMs;
      return scanned && { ...scanned, path, isCopy };
    });
  }

  #newPlace(): GenerationPlace {
    return { dataDirectory: this.#current.live.dataDirectory, generation: ++this.#lastGeneration };
  }

  #outgoingPath(): string {
    const { host, applier } = this.#options;
    return host.outgoingPath(this.#current.live.dataDirectory, applier.applied.index);
  }
}
