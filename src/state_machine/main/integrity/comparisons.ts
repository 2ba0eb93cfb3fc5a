/**
 * Computes digests of the replicated database for the consistency check (V1), on a dedicated
 * thread. A compare entry requests the digest at its index. At most one digest runs at a time: a
 * newer request cancels the older. The thread starts with the first request and keeps the file open
 * until `close`.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { FatalError, OperatingError } from "../../../base/errors/errors.ts";
import { CHECKED_DATABASES_MAX, type CheckRange } from "../../../command/check_plan.ts";
import type { CompareCommand } from "../../../command/command.ts";
import { decodeCommand } from "../../../command/command_decoder.ts";
import { KIND, kindByteOf } from "../../../command/command_format.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { StateDigest } from "../../../node/ports/integrity.ts";
import type { LogEntry } from "../../../node/ports/log.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { ReusedThread } from "../../../base/os/deno_reused_thread.ts";
import { WorkerThread } from "../../../base/os/deno_worker_thread.ts";
import type { LibraryLocation } from "../../../sqlite/library_location.ts";
import type { DatabaseFile } from "../../shared/files/catalog_paths.ts";
import type { CutJob, CutService } from "../../jobs/cut/cut_reader.ts";
import { Cut, type Cuts } from "./cuts.ts";
import type { FileDamage } from "../../shared/files/file_damage.ts";
import { combineDigests, type Digest } from "../../shared/combined_digest.ts";
import type { DigestListener, DigestService } from "../../jobs/integrity/digest_worker.ts";
import { WantedDigest } from "../../channels/wanted_digest.ts";

const DIGEST_WORKER = new URL("../../jobs/integrity/digest_worker.ts", import.meta.url);

/** All databases at a compare entry, by id. */
interface Databases {
  readonly files: readonly DatabaseFile[];
  readonly hasFault: (id: number) => boolean;
  readonly cuts: Cuts;
}

export interface ComparisonsOptions {
  readonly location: LibraryLocation;
  readonly path: string;
  /** Shared memory of the read gate (shared/connections/read_gate.ts). */
  readonly gate: SharedArrayBuffer;
  readonly clock: Clock;
  readonly onDamage?: (damage: FileDamage) => void;
  readonly onFatal: (error: unknown) => void;
}

interface Running {
  readonly index: number;
  readonly pinned: PromiseWithResolvers<void>;
  readonly digest: PromiseWithResolvers<StateDigest | undefined>;
}

/** One instance per live file, on the main thread. */
export class Comparisons {
  readonly #options: ComparisonsOptions;
  readonly #wanted = new WantedDigest();
  #thread: WorkerThread<DigestService, DigestListener> | undefined;
  #newest: Running | undefined;
  /** The cuts for checks of all rows, and their ends. */
  readonly #cuts = new Map<Cut<CutJob, Digest>, Promise<unknown>>();
  readonly #cutThreads: ReusedThread<CutService<CutJob, Digest>>;

  constructor(options: ComparisonsOptions) {
    this.#options = options;
    this.#cutThreads = new ReusedThread(DIGEST_WORKER, options.clock);
  }

  /**
   * Starts a digest of the current state, whose last applied entry is this one.
   * @returns a promise that resolves when entries may be applied again.
   */
  begin(
    { index, payload }: Pick<LogEntry, "index" | "payload">,
    databases: Databases,
  ): Promise<void> {
    if (this.#wanted.isStopped) return Promise.resolve();
    this.#thread ??= this.#start();
    this.#wanted.set(index);
    const running: Running = {
      index,
      pinned: Promise.withResolvers(),
      digest: Promise.withResolvers(),
    };
    this.#newest = running;
    const { range, omitted } = (decodeCommand(payload) as CompareCommand).plan ?? {};
    this.#abortCuts();
    const omittedIds = new Set(omitted);
    const files = databases.files.filter(({ id }) => !omittedIds.has(id));
    const reached = filesIn(range, files);
    // A damaged database is healed alone (V3), and must not make this whole replica differ.
    if ((range === undefined ? files : reached.files).some(({ id }) => databases.hasFault(id))) {
      return Promise.resolve(running.digest.resolve(undefined));
    }
    // Too many files to hold open at once may follow the default one, so a cut reads them.
    const whole = range === undefined && files.length > 1
      ? this.#beginCut(index, { ...databases, files: files.slice(1) })
      : undefined;
    const own = this.#thread.call("compare", { index, range, ...reached })
      .finally(running.pinned.resolve);
    const compared = Promise.all([own, whole]).then(([first, rest]) => {
      const digest = whole === undefined ? first : first && rest && combineDigests([first, rest]);
      running.digest.resolve(digest && { index, ...digest });
    });
    runInBackground(compared, this.#options.onFatal);
    return running.pinned.promise;
  }

  /** The digest at `index`; undefined if it was canceled or never started. */
  async digest(index: number): Promise<StateDigest | undefined> {
    return this.#newest?.index === index ? await this.#newest.digest.promise : undefined;
  }

  /** Cancels any running digest and closes the file. Idempotent. */
  async close(): Promise<void> {
    this.#wanted.set(undefined);
    using thread = this.#thread;
    this.#thread = undefined;
    this.#abortCuts();
    this.#cutThreads.endAll();
    await Promise.all([thread?.call("close", undefined), ...this.#cuts.values()]);
  }

  #beginCut(index: number, { files, cuts }: Databases): Promise<Digest | undefined> {
    const { location: library, gate } = this.#options;
    const cut = new Cut(this.#cutThreads, cuts);
    const digest = digestOfCut(cut, { library, gate, index, files }, this.#options).finally(() =>
      this.#cuts.delete(cut)
    );
    this.#cuts.set(cut, digest);
    return digest;
  }

  #abortCuts(): void {
    for (const cut of this.#cuts.keys()) {
      cut.abort(new OperatingError("canceled", "The digest is not needed"));
    }
  }

  #start(): WorkerThread<DigestService, DigestListener> {
    const { onFatal, location: library, path, gate } = this.#options;
    const service: DigestListener = {
      onDamage: (damage) => this.#options.onDamage?.(damage),
      onPinned: (index) => {
        if (index === this.#newest?.index) this.#newest.pinned.resolve();
      },
    };
    const thread = new WorkerThread<DigestService, DigestListener>(DIGEST_WORKER, {
      service,
      onFatal,
    });
    thread.notify("open", { library, path, gate, wanted: this.#wanted.memory });
    return thread;
  }
}

/** As for the default database, a digest that cannot be made is missed. */
async function digestOfCut(
  started: Cut<CutJob, Digest>,
  job: CutJob,
  { onDamage }: ComparisonsOptions,
): Promise<Digest | undefined> {
  await using cut = started;
  try {
    await cut.begin(job);
    const { result, damages } = await cut.finish();
    for (const damage of damages) onDamage?.(damage);
    return damages.length === 0 ? result : undefined;
  } catch (error) {
    if (error instanceof FatalError || error instanceof OperatingError) return undefined;
    throw error;
  }
}

function filesIn(
  range: CheckRange | undefined,
  all: readonly DatabaseFile[],
): { readonly files: readonly DatabaseFile[]; readonly nextId: number | undefined } {
  const files = all.filter(({ id }) =>
    range?.kind === "next"
      ? id >= (range.from?.database ?? 0)
      : id === DEFAULT_DATABASE || range?.databases?.includes(id)
  );
  const count = CHECKED_DATABASES_MAX + (files[0]?.id === DEFAULT_DATABASE ? 1 : 0);
  return { files: files.slice(0, count), nextId: files[count]?.id };
}

/** Whether an entry requests a digest of the state at its index. */
export function isCompareEntry({ kind, payload }: Pick<LogEntry, "kind" | "payload">): boolean {
  return kind === "normal" && kindByteOf(payload) === KIND.compare;
}
