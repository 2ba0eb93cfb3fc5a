/**
 * The subscribers of one node. A stream begins only once the node has all acknowledged writes, so a
 * client that comes from another node never goes back in time. All streams end when the node can no
 * longer tell whether it is current.
 *
 * An index identifies a write only within one run of a log. A restored or recovered cluster uses the
 * indexes of its predecessor again, so it takes an index only together with its id. A cluster on an older
 * copy of its disk has even kept its id, so it takes none.
 */
import { isCode, OperatingError } from "../../base/errors/errors.ts";
import type { Statement } from "../../command/command.ts";
import { parseStatements } from "../../command/parsing/statement_parser.ts";
import { FORMAT } from "../../command/request.ts";
import type { ChangesSubscription, LiveSubscription, Message } from "../../command/subscription.ts";
import type { Subscription } from "../../node/ports/subscription.ts";
import type { MemberReads } from "../../node/member/read/member_reads.ts";
import type { NodeStatus } from "../../node/member/status/node_status.ts";
import type { Clock, Timer } from "../../base/os/clock.ts";
import { isBlank, isScript, mainKeyword } from "../../base/sql_text/statements.ts";
import { counter, gauge, metricText } from "../../base/telemetry/prometheus.ts";
import { ChangeTail, readChanges } from "./change_tail.ts";
import { CONTACT_MS_MAX, QUERY_CHARACTERS_MAX, RESULTS_BYTES_MAX, RETRY_MS } from "./limits.ts";
import { LiveQuery } from "./live_query.ts";
import type { LocalDatabase } from "./local_database.ts";
import { RunQueue } from "./run_queue.ts";
import { type Cursor, Subscriber } from "./subscriber.ts";

const TICK_MS = 250;
const TICKS_PER_ADVANCE = 4;

/** After a write that concerned a subscriber, a follower expects more of them for this long. */
const WATCHED_MS = 5_000;

/** How long a new subscriber waits for a new leader to turn capture on. */
const CAPTURE_WAIT_MS_MAX = 2_000;

const CAPTURED_TABLES =
  "SELECT name FROM pragma_table_list WHERE schema = 'main' AND type = 'table'";

const NEEDS_CLUSTER =
  "this cluster was restored or recovered from another, whose indexes it uses again; read the tables " +
  "again with state_index, and pass the cluster of that response along with since";

const OLDER_COPY =
  "Cannot resume a stream of changes: this node was started on an older copy of its data directory, so its " +
  "indexes may stand for other writes; run a quorum recovery (dust recover), which gives the cluster a new id, " +
  "and read the tables again";

export interface SubscriptionsOptions {
  /** 0 if this node does not ask for change events. The leader may. */
  readonly changesRetentionMs: number;
  readonly countMax: number;
  readonly clock: Clock;
  /** Returns undefined while the node starts. */
  readonly opened: () => SubscribedNode | undefined;
}

export interface SubscribedNode {
  readonly status: Pick<NodeStatus, "clusterId" | "leaderContactAgeMs">;
  readonly reads: Pick<MemberReads, "isWatched">;
  /** False in quarantine (V2). */
  readonly isTrusted: () => boolean;
  /** Whether the node has found that its data directory is an older copy. */
  readonly olderCopy: { readonly isKnown: boolean; check(): Promise<void> };
  readonly database: LocalDatabase;
  /** Waits until all acknowledged writes are applied here. @throws {OperatingError} */
  readonly catchUp: (timeoutMs: number) => Promise<void>;
}

export class Subscriptions {
  readonly #options: SubscriptionsOptions;
  readonly #queue: RunQueue;
  readonly #subscribers = { changes: new Set<Subscriber>(), live: new Set<Subscriber>() };
  /** The streams that began at a client's index. */
  readonly #resumed = new WeakSet<Subscriber>();
  readonly #tails = new Map<string, ChangeTail>();
  readonly #queries = new Map<string, LiveQuery>();
  #resultsLength = 0;
  #timer: Timer | undefined;
  #tickCount = 0;
  #wakeCount = 0;
  #wokenMs = -Infinity;
  #isStopped = false;

  constructor(options: SubscriptionsOptions) {
    this.#options = options;
    this.#queue = new RunQueue(options.clock);
  }

  /** Ends all streams, and refuses new ones. */
  stop(): void {
    this.#isStopped = true;
    this.#tick();
  }

  /** @see SubscriptionsPort */
  async changes(request: ChangesSubscription): Promise<Subscription> {
    const { status, reads, olderCopy, database: root } = await this.#admit();
    const database = root.of(request.database);
    const cluster = status.clusterId.toHex();
    if (request.cluster !== undefined && request.cluster.toLowerCase() !== cluster) {
      throw refusal(`the index is from another cluster; this one is ${cluster}`);
    }
    const tables = [...new Set(request.tables.map((name) => name.toLowerCase()))].sort();
    // Only the default database knows whether the cluster keeps events, and how it began.
    const { isSuccessor } = await this.#findStart(undefined, root);
    if (request.since !== undefined) {
      if (isSuccessor && request.cluster === undefined) throw refusal(NEEDS_CLUSTER);
      await olderCopy.check();
      if (olderCopy.isKnown) throw new OperatingError("conflict", OLDER_COPY);
    }
    const { since } = await this.#findStart(request.since, database);
    await assertCaptured(request.tables, database);
    this.#assertRoom();
    const key = JSON.stringify([request.database, tables]);
    const onUnused = (): void => void this.#tails.delete(key);
    const tail = this.#tails.get(key) ??
      new ChangeTail({ ...this.#options, database, tables, onUnused });
    this.#tails.set(key, tail);
    const lines = `{"index":${since},"events":[],"cluster":"${cluster}"}`;
    reads.isWatched = true;
    const subscriber = this.#add("changes", tail.open(since, { lines }));
    if (isSuccessor) subscriber.requiredCluster = cluster;
    if (request.since !== undefined) this.#resumed.add(subscriber);
    return subscriber;
  }

  /** @see SubscriptionsPort */
  async live(asked: LiveSubscription): Promise<Subscription> {
    const statement = liveStatement(asked);
    // A result with its duration would differ after every run.
    const request = { ...asked, format: asked.format & ~FORMAT.timings };
    const database = (await this.#admit()).database.of(request.database);
    this.#assertRoom();
    const key =
      `${request.database} ${request.format} ${request.timeoutMs} ${request.body.kind} ${request.body.text}`;
    const query = this.#queries.get(key) ?? new LiveQuery({
      ...{ request, statement, database, queue: this.#queue, clock: this.#options.clock },
      reserve: (length) => this.#reserve(length),
      onUnused: () => this.#queries.delete(key),
    });
    this.#queries.set(key, query);
    return await afterFirstResult(this.#add("live", query.open(database.appliedIndex)));
  }

  metricsText(): string {
    const samples = Object.entries(this.#subscribers)
      .map(([kind, { size }]) => ({ labels: { kind }, value: size }));
    return [
      metricText({ name: "dust_subscribers", type: "gauge", help: "Open streams", samples }),
      gauge("dust_live_queries", this.#queries.size, "Different live queries"),
      counter("dust_live_query_runs_total", this.#queue.runCount, "Runs of live queries"),
    ].join("");
  }

  async #admit(): Promise<SubscribedNode> {
    const opened = this.#options.opened();
    if (opened === undefined) throw new OperatingError("not_ready", "This node is starting");
    this.#assertRoom();
    await opened.catchUp(CONTACT_MS_MAX);
    return opened;
  }

  #assertRoom(): void {
    const reason = this.#reasonToEnd();
    if (reason !== undefined) throw reason;
    const { countMax } = this.#options;
    if (this.#count < countMax) return;
    const text = `Too many subscribers: this node has ${countMax}, the limit of -max-subscribers`;
    throw new OperatingError("overloaded", text);
  }

  get #count(): number {
    return this.#subscribers.changes.size + this.#subscribers.live.size;
  }

  /** Checks that the events after `since` are kept. */
  async #findStart(
    since: number | undefined,
    database: LocalDatabase,
  ): Promise<{ readonly since: number; readonly isSuccessor: boolean }> {
    const { clock, changesRetentionMs } = this.#options;
    if (since !== undefined && since > database.appliedIndex) {
      throw refusal(
        `index ${since} is from the future or from another cluster; this one is at ${database.appliedIndex}`,
      );
    }
    for (const untilMs = clock.monotonicMs() + CAPTURE_WAIT_MS_MAX;; await clock.sleep(RETRY_MS)) {
      const index = since ?? database.appliedIndex;
      try {
        const range = { afterIndex: index, untilIndex: index };
        const { isSuccessor } = await readChanges({ database, tables: [] }, range);
        return { since: index, isSuccessor };
      } catch (error) {
        const isStarting = isCode(error, "stale_read")
          ? changesRetentionMs > 0
          : since === undefined && isCode(error, "conflict");
        if (isStarting && clock.monotonicMs() < untilMs) continue;
        throw isCode(error, "stale_read") ? new OperatingError("conflict", error.message) : error;
      }
    }
  }

  #add(kind: "changes" | "live", cursor: Cursor): Subscriber {
    const subscribers = this.#subscribers[kind];
    const subscriber: Subscriber = new Subscriber(cursor, () => subscribers.delete(subscriber));
    subscribers.add(subscriber);
    this.#timer ??= this.#options.clock.startTimer(TICK_MS, () => this.#tick());
    return subscriber;
  }

  #reserve(length: number): void {
    if (length > 0 && this.#resultsLength + length > RESULTS_BYTES_MAX) {
      const limit = `${RESULTS_BYTES_MAX / 2 ** 20} MiB`;
      throw new OperatingError(
        "too_large",
        `The results of this node's live queries exceed ${limit}`,
      );
    }
    this.#resultsLength += length;
  }

  #tick(): void {
    const { clock } = this.#options;
    const { changes, live } = this.#subscribers;
    const reason = this.#reasonToEnd();
    const opened = this.#options.opened();
    for (const subscriber of [...changes, ...live]) {
      if (reason !== undefined) subscriber.end(reason);
      else if (opened?.olderCopy.isKnown === true && this.#resumed.has(subscriber)) {
        subscriber.end(new OperatingError("conflict", OLDER_COPY));
      } else subscriber.onTick(TICK_MS);
    }
    this.#timer?.cancel();
    this.#timer = this.#count > 0 ? clock.startTimer(TICK_MS, () => this.#tick()) : undefined;
    if (opened === undefined) return;
    const { reads, database: { wakeCount } } = opened;
    const nowMs = clock.monotonicMs();
    if (wakeCount !== this.#wakeCount) [this.#wakeCount, this.#wokenMs] = [wakeCount, nowMs];
    reads.isWatched = changes.size > 0 || (live.size > 0 && nowMs - this.#wokenMs < WATCHED_MS);
    // Writes to other tables advance the index of heartbeats.
    if (++this.#tickCount % TICKS_PER_ADVANCE === 0) {
      for (const tail of this.#tails.values()) tail.advance();
    }
  }

  #reasonToEnd(): OperatingError | undefined {
    const node = this.#options.opened();
    const cause = this.#isStopped
      ? "is stopping"
      : node?.isTrusted() === false
      ? "is quarantined"
      : (node?.status.leaderContactAgeMs ?? Infinity) > CONTACT_MS_MAX
      ? "has no contact with a leader"
      : undefined;
    return cause && new OperatingError("not_ready", `This node ${cause}; subscribe on another`);
  }
}

function refusal(reason: string): OperatingError {
  return new OperatingError("bad_request", `Cannot stream changes: ${reason}`);
}

async function assertCaptured(tables: readonly string[], database: LocalDatabase): Promise<void> {
  if (tables.length === 0) return;
  const [{ values = [], error } = {}] = await database.rows([CAPTURED_TABLES]);
  if (error !== undefined) {
    throw new OperatingError("overloaded", `Cannot list the tables: ${error}`);
  }
  const known = new Set(values.map(([name]) => String(name).toLowerCase()));
  const unknown = tables.find((name) => !known.has(name.toLowerCase()) || /^sqlite_/i.test(name));
  if (unknown === undefined) return;
  throw refusal(
    `no such table: ${JSON.stringify(unknown)}; views and virtual tables have no events`,
  );
}

function liveStatement({ body }: LiveSubscription): Statement {
  if (body.text.length > QUERY_CHARACTERS_MAX) {
    const limit = `${QUERY_CHARACTERS_MAX / 1024} KiB`;
    throw new OperatingError(
      "too_large",
      `A live query with its parameters may have at most ${limit}`,
    );
  }
  const [statement, other] = parseStatements(body);
  const cause = statement === undefined || isBlank(statement.sql)
    ? "the request has none"
    : other !== undefined || isScript(statement.sql)
    ? "the request has several statements"
    : !["SELECT", "VALUES"].includes(mainKeyword(statement.sql))
    ? `this is ${mainKeyword(statement.sql) || "no statement"}`
    : undefined;
  if (statement !== undefined && cause === undefined) return statement;
  throw new OperatingError("bad_request", `A live query must be one SELECT statement; ${cause}`);
}

/** Waits for the first result, so that a query that fails gets an error status. */
async function afterFirstResult(subscriber: Subscriber): Promise<Subscription> {
  let first: Message | undefined;
  try {
    while (!first?.lines) first = await subscriber.next();
  } catch (error) {
    subscriber.close();
    throw error;
  }
  return {
    next: () => {
      const message = first;
      first = undefined;
      return message === undefined ? subscriber.next() : Promise.resolve(message);
    },
    close: () => subscriber.close(),
  };
}
