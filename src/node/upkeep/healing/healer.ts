/**
 * Healing (V3): gets the file of a database that is damaged or missing on this node, and decides when to
 * go on without it. copy_fetch.ts asks the members, and copy_source.ts answers them.
 *
 * Apply waits for the file of a missed load or fork. In any majority, a member has either applied that
 * entry or still has its staged file (S6), so the member that is furthest ahead can always go on.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { failureOf, OperatingError } from "../../../base/errors/errors.ts";
import { logIndex, type NodeId } from "../../../base/names/ids.ts";
import { DEFAULT_NAME } from "../../../base/names/named_database.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import { isQuorum } from "../../../raft/membership/quorum.ts";
import { NO_NODE } from "../../../raft/types.ts";
import type { AwaitedLoad } from "../../loop/apply/apply_queue.ts";
import type { Quarantine } from "../integrity/quarantine.ts";
import type { ReplicaHealth } from "../../member/health/replica_health.ts";
import type { Need } from "../../ports/load_calls.ts";
import type { LoadPort } from "../../ports/load_port.ts";
import type { Node, NodeObserver } from "../../member/node.ts";
import {
  type CopyFetchOptions,
  fetchFrom,
  findSource,
  type Search,
  type Source,
} from "./copy_fetch.ts";

/** The file that apply waits for is fetched beside these. */
const FETCHES_MAX = 4;
const RETRY_MS = 100;
/** How long apply waits for the copy of a damaged database that does not begin to arrive. */
const PATIENCE_MS = 2_000;
/** The pause after giving up: at least this, and a multiple of the time for which apply may have waited. */
const PAUSE_MS_MIN = 2_000;
const PAUSE_FACTOR = 3;
const SOURCE_SILENCE_MS_MAX = 5_000;
/** A leader hands over if healing takes longer. That ends open transactions, so a small file is not worth it. */
const HANDOVER_DELAY_MS = 2_000;
const HANDOVER_PAUSE_MS = 10_000;

export interface HealingEvent {
  readonly kind: "damaged" | "healed" | "failed" | "no_copy";
  /** Undefined for a fork that this node has not applied yet. */
  readonly name: string | undefined;
  readonly detail: string;
}

export interface HealerOptions extends CopyFetchOptions, Pick<Node, "apply" | "leadership"> {
  readonly health: Pick<ReplicaHealth, "mayRead" | "awaitsCopy" | "markCopy">;
  readonly quarantine: Pick<Quarantine, "begin" | "onLoadPossible">;
  readonly files: Pick<LoadPort, "stagedNames">;
  /** @see LeaderCalls.silentMs */
  readonly silentMs: (member: NodeId) => number;
  readonly onEvent: (event: HealingEvent) => void;
  readonly onFatal: (error: unknown) => void;
}

/** The attempts for one database. Times are on the monotonic clock. */
interface Job {
  readonly sinceMs: number;
  dueMs: number;
  /** Set during an attempt. */
  abort: AbortController | undefined;
  /** The member of the last fetch, and when a running one began. */
  member: NodeId;
  fetchingMs: number;
  /** Members that would serve more databases as the leader. */
  betterLeaders: readonly NodeId[];
  /** Whether every member has answered that it has no copy. */
  isHopeless: boolean;
  /** Since when every search has found no copy; Infinity if the last has not. */
  noCopyMs: number;
  /** What apply was waiting for when the last attempt began. */
  awaited: AwaitedLoad | undefined;
  reported: string;
}

/** One per node. */
export class Healer implements NodeObserver {
  healedCount = 0;
  readonly #options: HealerOptions;
  readonly #jobs = new Map<number, Job>();
  #runningCount = 0;
  #handoverMs = -Infinity;
  #isStopped = false;

  constructor(options: HealerOptions) {
    this.#options = options;
  }

  onStop(): Promise<void> {
    this.#isStopped = true;
    for (const { abort } of this.#jobs.values()) {
      abort?.abort(new OperatingError("canceled", "The node is stopping"));
    }
    return Promise.resolve();
  }

  onTick(nowMs: number): void {
    const { health, stateMachine: { named } } = this.#options;
    if (this.#isStopped) return;
    const [load, faults] = [this.#missingLoad(), named.faults()];
    if (load === undefined && faults.length + this.#jobs.size === 0) return;
    const ids = new Set([...load ? [load.database] : [], ...faults.map(({ id }) => id)]);
    for (const [id, job] of this.#jobs) {
      if (job.abort !== undefined) this.#watchSource(job, nowMs);
      else if (!ids.has(id)) this.#jobs.delete(id);
    }
    for (const { id, name, cause } of faults) {
      if (!this.#jobs.has(id)) this.#options.onEvent({ kind: "damaged", name, detail: cause });
    }
    for (const id of ids) this.#advance(id, id === load?.database ? load : undefined, nowMs);
    health.awaitsCopy = faults.some(({ id }) => this.#jobs.get(id)?.isHopeless === false);
  }

  /** What apply waits for, unless that file is here by now. */
  #missingLoad(): AwaitedLoad | undefined {
    const { apply, log, files, quarantine } = this.#options;
    const load = apply.awaitedLoad;
    // A switch deletes the staged file once its snapshot is recorded.
    if (load === undefined || load.entry.index <= log.snapshotPoint.index) return undefined;
    if (!files.stagedNames.includes(load.name)) return load;
    if (load.database === DEFAULT_DATABASE) quarantine.onLoadPossible();
    else apply.retryLoad(load.database);
    return undefined;
  }

  #advance(id: number, awaited: AwaitedLoad | undefined, nowMs: number): void {
    const job = this.#jobs.get(id) ?? newJob(nowMs);
    this.#jobs.set(id, job);
    if (nowMs - job.sinceMs >= HANDOVER_DELAY_MS) this.#maybeHandOver(job, nowMs);
    const isDue = awaited === undefined
      ? nowMs >= job.dueMs && this.#runningCount < FETCHES_MAX
      : nowMs >= job.dueMs || awaited !== job.awaited;
    if (!isDue || job.abort !== undefined) return;
    const { signal } = job.abort = new AbortController();
    job.awaited = awaited;
    this.#runningCount += 1;
    const ended = this.#attempt(id, job, signal).then((pauseMs) => {
      // A copy that was not read to its end would stay on the member.
      job.abort?.abort();
      job.abort = undefined;
      job.dueMs = this.#nowMs + pauseMs;
      this.#runningCount -= 1;
    });
    runInBackground(ended, this.#options.onFatal);
  }

  /** @returns the pause before the next attempt. */
  async #attempt(id: number, job: Job, signal: AbortSignal): Promise<number> {
    const { named } = this.#options.stateMachine;
    const need = this.#needOf(id);
    if (need === undefined) return 0;
    const { source, answers } = await findSource(this.#options, need, {
      avoided: job.member,
      signal,
    });
    // A snapshot, a restore or a drop may have come first.
    const current = this.#needOf(id);
    if (signal.aborted || current === undefined || current.name !== need.name) return 0;
    const kinds = [...answers.values()];
    const hasNoCopy = source === undefined && !kinds.includes("later");
    job.isHopeless = hasNoCopy && !kinds.includes(undefined);
    job.noCopyMs = hasNoCopy ? Math.min(job.noCopyMs, this.#nowMs) : Infinity;
    job.betterLeaders = [];
    if (source !== undefined) return await this.#fetch(job, source, { need, signal });
    if (need.name !== undefined) {
      return hasNoCopy ? await this.#onFileNotFound(need, answers) : RETRY_MS;
    }
    if (!job.isHopeless && this.#nowMs - job.sinceMs < PATIENCE_MS) return RETRY_MS;
    // The operator must not be told to restore only because a member is busy or starting.
    const isFinal = job.isHopeless ||
      this.#nowMs - job.noCopyMs > SOURCE_SILENCE_MS_MAX;
    named.setNoCopy(id, { hasNoCopy: isFinal });
    if (isFinal) this.#report(job, id, { kind: "no_copy", detail: "" });
    await this.#release(need);
    return PAUSE_MS_MIN;
  }

  async #fetch(job: Job, source: Source, fetch: Parameters<typeof fetchFrom>[2]): Promise<number> {
    const { members, stateMachine: { named } } = this.#options;
    const [{ member, offer }, { need }] = [source, fetch];
    const ownCount = named.faults().length + (need.name === undefined ? 0 : 1);
    job.betterLeaders = offer.kind === "copy" && offer.faultCount < ownCount ? [member] : [];
    job.member = member;
    const startedMs = job.fetchingMs = this.#nowMs;
    named.setNoCopy(need.database, { hasNoCopy: false });
    const failure = await failureOf(fetchFrom(this.#options, source, fetch));
    job.fetchingMs = Infinity;
    if (this.#isStopped) return 0;
    if (failure === undefined) {
      this.#jobs.delete(need.database);
      this.#resumeApply(need);
      if (offer.kind === "dropped") return 0;
      this.healedCount += 1;
      this.#report(job, need.database, {
        kind: "healed",
        detail: members.row(member)?.name ?? String(member),
      });
      return 0;
    }
    this.#report(job, need.database, { kind: "failed", detail: failure.message });
    if (need.database === DEFAULT_DATABASE) return this.#reseed(need);
    // Without space for one database, the others must go on.
    const isPatient = failure.code !== "disk_full" &&
      (need.name !== undefined || this.#nowMs - job.sinceMs < PATIENCE_MS);
    if (isPatient) return RETRY_MS;
    await this.#release(need);
    return Math.max(PAUSE_MS_MIN, PAUSE_FACTOR * (this.#nowMs - startedMs));
  }

  /** No member that has answered has the file of a load or a fork. Only damage can take it from a majority. */
  async #onFileNotFound(need: Need, answers: Search["answers"]): Promise<number> {
    const { status, members } = this.#options;
    if (need.database === DEFAULT_DATABASE) return this.#reseed(need);
    const isLost = answers.get(status.leaderId) === "lost" ||
      isQuorum(
        members.configuration,
        (voter) => voter === status.id || answers.get(voter) !== undefined,
      );
    if (isLost) await this.#release(need);
    return RETRY_MS;
  }

  /** Asks for a snapshot (V2). The search for the staged file goes on, because no member may have one to give. */
  #reseed(need: Need): number {
    const { status, health, quarantine } = this.#options;
    const index = logIndex(need.index);
    if (health.mayRead && status.appliedIndex < index) {
      quarantine.begin({ index, verdictIndex: index }, "missed_load");
    }
    return PAUSE_MS_MIN;
  }

  #needOf(database: number): Need | undefined {
    const { apply: { awaitedLoad: load }, stateMachine: { named } } = this.#options;
    const isAwaited = load?.database === database;
    if (isAwaited && load.name !== "") {
      return { database, index: load.entry.index, name: load.name };
    }
    return isAwaited || named.hasFault(database)
      ? { database, index: named.lastIndexOf(database) ?? 0 }
      : undefined;
  }

  async #release(need: Need): Promise<void> {
    const missedIndex = need.name === undefined ? undefined : need.index;
    await this.#options.stateMachine.copies.repair(need.database, { kind: "release", missedIndex });
    this.#resumeApply(need);
  }

  #resumeApply({ database }: Need): void {
    if (database !== DEFAULT_DATABASE) this.#options.apply.retryLoad(database);
  }

  /** A frozen member neither sends its copy nor closes the connection. */
  #watchSource({ member, fetchingMs, abort }: Job, nowMs: number): void {
    if (
      nowMs - fetchingMs <= SOURCE_SILENCE_MS_MAX ||
      this.#options.silentMs(member) <= SOURCE_SILENCE_MS_MAX
    ) return;
    abort?.abort(new OperatingError("timeout", "The member has stopped responding"));
  }

  #maybeHandOver({ betterLeaders }: Job, nowMs: number): void {
    const { status, leadership } = this.#options;
    if (!status.isLeader || betterLeaders.length === 0 || nowMs < this.#handoverMs) return;
    const successor = leadership.successors().find((voter) => betterLeaders.includes(voter));
    if (successor === undefined || leadership.isTransferring) return;
    this.#handoverMs = nowMs + HANDOVER_PAUSE_MS;
    leadership.transferLeadership(successor);
  }

  /** Reports only what differs in kind from the job's last event. */
  #report(job: Job, id: number, event: Omit<HealingEvent, "name">): void {
    const { onEvent, stateMachine: { named } } = this.#options;
    const name = id === DEFAULT_DATABASE ? DEFAULT_NAME : named.find(id)?.name;
    if (job.reported !== event.kind) onEvent({ ...event, name });
    job.reported = event.kind;
  }

  get #nowMs(): number {
    return this.#options.status.clock.monotonicMs();
  }
}

function newJob(nowMs: number): Job {
  return {
    sinceMs: nowMs,
    dueMs: nowMs,
    abort: undefined,
    member: NO_NODE,
    fetchingMs: Infinity,
    betterLeaders: [],
    isHopeless: false,
    noCopyMs: Infinity,
    awaited: undefined,
    reported: "",
  };
}
