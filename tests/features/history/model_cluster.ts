/**
 * Three history services on one fake clock, log and storage. Raft and SQLite are a model: all nodes
 * have applied the whole log, and a state is a hash of the writes so far. The wall clocks of two
 * nodes are wrong by a year.
 */
import { setImmediate } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import {
  type BackupStorage,
  NotFoundError,
  type SaveOptions,
} from "../../../src/services/backup/storage.ts";
import { assertDefined } from "../../../src/base/errors/assert.ts";
import { crc32c } from "../../../src/base/checksums/crc32c.ts";
import { type LogIndex, logIndex, term } from "../../../src/base/names/ids.ts";
import { encodeCommand } from "../../../src/command/command_encoder.ts";
import { stagedName } from "../../../src/command/load_name.ts";
import { clusterHistories } from "../../../src/services/history/cluster_history.ts";
import { HistoryService } from "../../../src/services/history/history_service.ts";
import type { HistorySource } from "../../../src/services/history/history_source.ts";
import { HistoryStore } from "../../../src/services/history/history_store.ts";
import { planRestore, type RestorePlan } from "../../../src/services/history/restore_plan.ts";
import { isWrite } from "../../../src/services/history/segment.ts";
import { entry, write } from "../../../src/services/history/testing/log_entries.ts";
import { A, B } from "../../../src/services/history/testing/named_files.ts";
import type { AppliedState } from "../../../src/node/ports/apply.ts";
import type { LogEntry } from "../../../src/node/ports/log.ts";
import type { NamedDatabase } from "../../../src/node/ports/named_databases.ts";
import { DecisionScan } from "../../../src/node/loop/apply/decision_scan.ts";
import type { Clock } from "../../../src/base/os/clock.ts";
import { FakeClock } from "../../../src/base/os/testing/fake_clock.ts";
import { Logger } from "../../../src/base/telemetry/logger.ts";

export const DAY_MS = 86_400_000;
export const RETENTION_MS = 7 * DAY_MS;
export const START_MS = Date.UTC(2026, 0);

const SKEWS_MS = [365 * DAY_MS, -365 * DAY_MS, 0];
const TICK_MS = 250;
const DATABASE_HEAD = "SQLite format 3\0".padEnd(512);

export class ModelStorage implements BackupStorage {
  readonly place = "model";
  readonly files = new Map<string, Uint8Array<ArrayBuffer>>();
  /** With "unconfirmed", the file is stored and the response is lost. */
  faultOf: (name: string) => "refused" | "unconfirmed" | undefined = () => undefined;
  /** Runs before and after each effect. */
  delay: () => Promise<void> | undefined = () => undefined;

  async save(content: ReadableStream<Uint8Array>, { name, signal }: SaveOptions): Promise<number> {
    const bytes = await new Response(content).bytes();
    signal.throwIfAborted();
    await this.delay();
    const fault = this.faultOf(name);
    if (fault !== "refused") this.files.set(name, bytes);
    await this.delay();
    if (fault !== undefined) throw new Error(`the upload is ${fault}`);
    return bytes.length;
  }

  read({ name }: SaveOptions): Promise<ReadableStream<Uint8Array>> {
    const bytes = this.files.get(name);
    return bytes
      ? Promise.resolve(ReadableStream.from([bytes]))
      : Promise.reject(new NotFoundError());
  }

  async list(): Promise<readonly string[]> {
    const names = [...this.files.keys()];
    await this.delay();
    return names;
  }

  async remove({ name }: SaveOptions): Promise<void> {
    await this.delay();
    this.files.delete(name);
  }
}

export class ModelCluster {
  readonly clock = new FakeClock();
  readonly storage = new ModelStorage();
  /** Each write's index and time, and the state after it. */
  readonly writes: { readonly index: number; readonly timeMs: number; readonly state: number }[] =
    [];
  /** The errors that the nodes have logged. */
  readonly errors: string[] = [];
  readonly #entries: LogEntry[] = [entry(1)];
  readonly #nodes: { readonly service: HistoryService; readonly stop: AbortController }[] = [];
  /** By id, what the copy of each fork waits for. */
  readonly #copyDelays = new Map<number, Promise<void>>();
  #firstIndex = 2;
  #leader = 0;
  #term = 1;

  get nowMs(): number {
    return START_MS + this.clock.monotonicMs();
  }

  get leader(): HistoryService {
    return this.node(this.#leader);
  }

  node(at: number): HistoryService {
    return assertDefined(this.#nodes[at], "ModelCluster: no such node").service;
  }

  /** Starts a node, or kills and restarts it. Only node 0 knows that the cluster continues B. */
  async start(
    at: number,
    options: { recipients?: string[]; storage?: ModelStorage; isBucket?: boolean } = {},
  ): Promise<void> {
    const { recipients = [], storage = this.storage, isBucket = false } = options;
    this.#nodes[at]?.stop.abort();
    const [stop, clock] = [new AbortController(), this.#clockOf(at)];
    const sink = (line: string): void => void this.errors.push(line);
    const service = new HistoryService({
      ...{ source: this.#sourceOf(at), stop, clock, isBucket },
      ...{ intervalMs: 500, retentionMs: RETENTION_MS, logBytesMax: Infinity },
      store: storeOn(storage, { recipients, signal: stop.signal }),
      logger: new Logger({
        level: "ERROR",
        format: "text",
        component: "test",
        sink,
        wallClockMs: () => 0,
      }),
    });
    await service.open();
    this.#nodes[at] = { service, stop };
    if (at === this.#leader) this.elect(at);
  }

  elect(at: number): void {
    this.#leader = at;
    this.#term += 1;
    this.#entries.push(entry(this.#entries.length + 1));
  }

  write(): void {
    this.#append((index) => write(index, `write ${index}`, this.nowMs));
  }

  async load(): Promise<void> {
    const options = { transaction: false, rows: false, timeoutMs: 0, loadedFile: stagedName(1, A) };
    const command = { kind: "execute", options, elapsedMs: 0, seed: 1n, statements: [] } as const;
    this.#append((index) => entry(index, encodeCommand({ ...command, nowMs: this.nowMs })));
    for (const { service } of this.#nodes) await service.onLoaded();
  }

  /** Stands for a fork whose copy is ready after `copied`. The model has no catalog, and cannot restore it. */
  async fork(copied: Promise<void>): Promise<void> {
    this.write();
    const index = this.#entries.length;
    this.#copyDelays.set(index, copied);
    await this.leader.onDatabaseLoaded({ id: index, fileIndex: index } as NamedDatabase);
  }

  /** Deletes the log as far as the history allows, or all of it. */
  compact({ isForced }: { readonly isForced: boolean }): void {
    const held = isForced ? [] : this.#nodes.map(({ service }) => service.heldIndex ?? Infinity);
    this.#firstIndex = Math.max(this.#firstIndex, Math.min(this.#entries.length, ...held) + 1);
  }

  async pass(durationMs: number): Promise<void> {
    for (let leftMs = durationMs; leftMs > 0; leftMs -= TICK_MS) {
      this.clock.advance(TICK_MS);
      for (const { service } of this.#nodes) service.onTick(this.clock.monotonicMs());
      await setImmediate();
    }
  }

  stateAt(timeMs: number): number {
    return this.writes.findLast((each) => each.timeMs <= timeMs)?.state ?? 0;
  }

  /** @returns a function that plans a restore from the present files, or throws. */
  async planner(): Promise<(timeMs: number) => RestorePlan> {
    const histories = clusterHistories(await storeOn(this.storage).list());
    const { nowMs } = this;
    return (timeMs) =>
      planRestore(histories, { target: { kind: "at", timeMs, nowMs }, cluster: "" });
  }

  /** @returns the state at `timeMs`, from the content of the plan's files. */
  async replay(
    { base, segments }: RestorePlan,
    timeMs: number,
    identities: string[] = [],
  ): Promise<number> {
    const store = storeOn(this.storage, { identities });
    let [index, state] = [base.index, 0];
    await store.readBase(base, async (database) => {
      state = Number((await new Response(database).text()).slice(DATABASE_HEAD.length));
    });
    for (const file of segments) {
      for (const each of (await store.readSegment(file)).entries) {
        if (each.index <= index) continue;
        if (each.timeMs > timeMs) return state;
        index = each.index;
        if (isWrite(each)) state = crc32c(each.payload, state);
      }
    }
    return state;
  }

  #append(make: (index: number) => LogEntry): void {
    this.clock.advanceWithoutTimers(5);
    const made = make(this.#entries.length + 1);
    this.#entries.push(made);
    const state = crc32c(made.payload, this.stateAt(Infinity));
    this.writes.push({ index: made.index, timeMs: this.nowMs, state });
  }

  #clockOf(at: number): Clock {
    const { clock } = this;
    return {
      wallMs: () => this.nowMs + (SKEWS_MS[at] ?? 0),
      monotonicMs: () => clock.monotonicMs(),
      startTimer: (delayMs, callback) => clock.startTimer(delayMs, callback),
      atEndOfTurn: (callback) => clock.atEndOfTurn(callback),
      sleep: (delayMs, signal) => clock.sleep(delayMs).then(() => signal?.throwIfAborted()),
    };
  }

  #sourceOf(at: number): HistorySource {
    const chainOf = (value: number): string => String(value).padStart(16, "0");
    const applied = (): AppliedState => ({
      ...{ index: logIndex(this.#entries.length), term: term(1), configuration: new Uint8Array() },
      ...{ entryChain: chainOf(this.#entries.length), resultChain: chainOf(this.writes.length) },
      timeMs: this.writes.at(-1)?.timeMs ?? 0,
    });
    const firstIndex = (): LogIndex => logIndex(this.#firstIndex);
    return {
      ...{ clusterId: A, ancestors: at === 0 ? [B] : [], applied },
      build: { version: "3", id: "0123abcd", options: "" },
      log: {
        get firstIndex(): LogIndex {
          return firstIndex();
        },
        get lastIndex(): LogIndex {
          return applied().index;
        },
        snapshotPoint: { ...applied(), index: logIndex(1), generation: 1 },
        sizeBytes: 0,
        read: ({ from, to }) =>
          Promise.resolve(from < firstIndex() ? [] : this.#entries.slice(from - 1, to - 1)),
        entryChain: (index) => Promise.resolve(chainOf(index)),
      },
      databaseBytes: () => 0,
      hasFreeSpace: () => true,
      commitIndex: () => applied().index,
      newDecisionScan: () => new DecisionScan(),
      leaderTerm: () => at === this.#leader ? this.#term : undefined,
      nowMs: () => this.nowMs,
      copyState: () => {
        const { index, timeMs = 0 } = applied();
        const content = ReadableStream.from([gzipSync(DATABASE_HEAD + this.stateAt(Infinity))]);
        return Promise.resolve({ index, timeMs, content });
      },
      copyDatabase: async (index, onCopied) => {
        onCopied?.();
        await this.#copyDelays.get(index);
        return { index, content: ReadableStream.from([gzipSync(DATABASE_HEAD)]) };
      },
      askLeader: () =>
        Promise.resolve({ appliedIndex: applied().index, history: this.leader.health() }),
    };
  }
}

function storeOn(
  storage: BackupStorage,
  options: { recipients?: string[]; identities?: string[]; signal?: AbortSignal } = {},
): HistoryStore {
  const baseStorage: BackupStorage = Object.create(storage);
  return new HistoryStore({
    ...{ storage, baseStorage, place: storage.place, recipients: [], identities: [] },
    ...{ clock: { sleep: () => Promise.resolve() }, signal: new AbortController().signal },
    ...options,
  });
}
