/**
 * The leader's part of a load (S6): it has the members copy the file, and proposes the entry once a
 * majority of the voters has it durably. Large SQL first becomes such a file: the leader runs it on
 * a copy of the database, and holds the write lock (F2) from then until the entry is proposed.
 */
import { formatDuration } from "../../../base/formats/duration.ts";
import { isCode, notLeader, OperatingError } from "../../../base/errors/errors.ts";
import type { NodeId } from "../../../base/names/ids.ts";
import { blockedText } from "../../../base/names/named_database.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";
import { DEFAULT_DATABASE, withDatabase } from "../../../command/database_id.ts";
import { parseStagedName, stagedName } from "../../../command/load_name.ts";
import type { DatabaseResponse } from "../../../command/request.ts";
import type { Timer } from "../../../base/os/clock.ts";
import type { Entropy } from "../../../base/os/entropy.ts";
import { allMembers, allVoters } from "../../../raft/membership/configuration.ts";
import { jointVote } from "../../../raft/membership/quorum.ts";
import { quotaRefusal } from "../../member/write/write_limits.ts";
import type { Node, NodeObserver } from "../../member/node.ts";
import type { HistoryPort } from "../../ports/history.ts";
import type { NamedList } from "../../ports/named_databases.ts";
import type { Proposal } from "../../loop/write/proposals.ts";
import { type CallMember, LONG_CALL_MS, type RunLoad } from "../../ports/load_calls.ts";
import type { LoadPort, ScriptOutcome, Upload } from "../../ports/load_port.ts";
import type { LoadProgress } from "./load_progress.ts";

/**
 * Once a majority has the file, the others get as much time again, and at least this. A member that
 * is later needs healing (V3) instead.
 */
const STRAGGLER_MS_MIN = 5_000;

/** Once the voters have the file of a fork, read replicas get only this long. It spares a near one the healing. */
const REPLICA_MS_MAX = 50;

/** Without `db_timeout`, SQL may run for `--max-write-time`, or for this long per MB if that is more. */
const SCRIPT_MS_PER_MB = 1_000;

/** A file, and the member that has it. */
interface Source {
  readonly name: string;
  readonly source: number;
  readonly sizeBytes: number;
}

export interface LoadLeaderOptions extends Pick<Node, "status" | "writes" | "members" | "gauges"> {
  readonly files: LoadPort;
  readonly named?: NamedList;
  readonly history?: Pick<HistoryPort, "admitLoad"> | undefined;
  /** Whether the default database enforces foreign keys. */
  readonly defaultForeignKeys: () => Promise<boolean>;
  readonly entropy: Entropy;
  readonly call: CallMember;
  readonly progress: LoadProgress;
  /** Copies another member's file to this node, as an upload. */
  readonly fetch: (file: Source, signal: AbortSignal) => Promise<Upload>;
  /** Stages a member's file on this node. */
  readonly stage: (file: Source, signal: AbortSignal) => Promise<void>;
}

/** One per node. */
export class LoadLeader implements NodeObserver {
  readonly #options: LoadLeaderOptions;
  /** The loads in progress, by the name of their file. */
  readonly #running = new Map<string, AbortController>();

  constructor(options: LoadLeaderOptions) {
    this.#options = options;
  }

  get isRunning(): boolean {
    return this.#running.size > 0;
  }

  onRoleChanged(): void {
    if (this.#options.status.isLeader) return;
    for (const abort of this.#running.values()) abort.abort(deposed());
  }

  /** @see LoadCall `status` @throws {OperatingError} `not_leader` */
  endIndexOf(name: string): number {
    const { status, gauges } = this.#options;
    if (!status.isLeader || parseStagedName(name)?.term !== status.term) throw notLeader();
    return this.#running.has(name) ? 0 : gauges.lastIndex;
  }

  /**
   * `client` aborts when the client has gone, which stops the load unless it is already proposed.
   * @throws {OperatingError} only `outcome_unknown` if the load may have taken effect.
   */
  async run(load: RunLoad, client: AbortSignal): Promise<DatabaseResponse> {
    const { status, writes, history } = this.#options;
    writes.assertWritable();
    const name = stagedName(status.term, load.uploadId);
    const abort = new AbortController();
    const onGone = (): void =>
      abort.abort(new OperatingError("canceled", "The client has disconnected"));
    client.addEventListener("abort", onGone);
    if (client.aborted) onGone();
    this.#running.set(name, abort);
    const file = { name, source: load.source, sizeBytes: load.sizeBytes };
    try {
      const isNamed = load.creates !== undefined ||
        (load.database ?? DEFAULT_DATABASE) !== DEFAULT_DATABASE;
      // The load holds no lock yet, and no member has its file, so giving up here has no effect.
      if (history !== undefined && isNamed) {
        await history.admitLoad(load.content === "sql" ? Infinity : load.sizeBytes, abort.signal);
      }
      if (load.content === "sql") return await this.#loadSql(load, file, abort);
      this.#assertFits(load, load);
      const refusal = await this.#replicate(file, abort.signal, {
        waitsForReplicas: load.creates === undefined,
      });
      return await writes.commit(await this.#restoreOf(load, name) ?? entryOf(load, { name }), {
        format: load.format,
        ticket: undefined,
        refusal,
      }).catch((error) => {
        // Another attempt would reuse the name of a file that the members now delete.
        throw isCode(error, "not_leader") ? deposed() : error;
      });
    } finally {
      client.removeEventListener("abort", onGone);
      this.#running.delete(name);
    }
  }

  /** The entry for a database that is damaged here. An ordinary load needs the system tables of the old file. */
  async #restoreOf(
    { database: id, uploadId: nonce }: RunLoad,
    loadedFile: string,
  ): Promise<Uint8Array | undefined> {
    const { named, defaultForeignKeys } = this.#options;
    const database = named?.hasFault(id) === true ? named.find(id) : undefined;
    if (database === undefined) return undefined;
    const { id: replaces, name } = database;
    const foreignKeys = await defaultForeignKeys();
    return encodeCommand({
      kind: "create_database",
      name,
      nonce,
      foreignKeys,
      loadedFile,
      replaces,
    });
  }

  async #loadSql(load: RunLoad, sql: Source, abort: AbortController): Promise<DatabaseResponse> {
    const { status, writes, files, fetch, entropy } = this.#options;
    const { signal } = abort;
    const upload = load.source === status.id
      ? { id: load.uploadId, sizeBytes: load.sizeBytes }
      : await fetch(sql, signal);
    // The result has an id of its own, so that the source keeps its SQL for another attempt.
    const resultId = entropy.bytes(16).toHex();
    const name = stagedName(status.term, resultId);
    const ticket = writes.locks.of(load.database ?? DEFAULT_DATABASE).lock.acquire(() =>
      abort.abort(deposed())
    );
    signal.addEventListener("abort", ticket.release);
    this.#running.set(name, abort);
    try {
      if (signal.aborted) ticket.release();
      await ticket.granted;
      signal.throwIfAborted();
      const outcome = await this.#runScript(load, { upload, resultId, abort });
      if (outcome.kind === "failed") return { results: outcome.results, raftIndex: 0 };
      this.#assertFits(load, outcome);
      const refusal = await this.#replicate({
        name,
        source: status.id,
        sizeBytes: outcome.sizeBytes,
      }, signal);
      const entry = entryOf(load, { name, lastWriteIndexMax: outcome.lastWriteIndex });
      const { raftIndex } = await writes.commit(entry, { format: load.format, ticket, refusal });
      return { results: outcome.results, raftIndex };
    } catch (error) {
      throw isCode(error, "canceled") && signal.aborted ? signal.reason : error;
    } finally {
      ticket.release();
      this.#running.delete(name);
      await files.discard(resultId);
      if (load.source !== status.id) await files.discard(upload.id);
    }
  }

  #assertFits(
    { database }: RunLoad,
    { sizeBytes, freeBytes = 0 }: Pick<RunLoad, "sizeBytes" | "freeBytes">,
  ): void {
    const settings = this.#options.named?.find(database)?.settings;
    if (settings?.blocksWrites === true) {
      throw new OperatingError("bad_request", blockedText("Writes", settings));
    }
    const refusal = settings && quotaRefusal(sizeBytes - freeBytes, settings);
    if (refusal !== undefined) throw refusal;
  }

  async #runScript(
    { database, format, timeoutMs }: RunLoad,
    { upload, resultId, abort }: {
      readonly upload: Upload;
      readonly resultId: string;
      readonly abort: AbortController;
    },
  ): Promise<ScriptOutcome> {
    const { status, writes, files, progress } = this.#options;
    const limitMs = timeoutMs ||
      Math.max(writes.maxWriteMs, Math.ceil(upload.sizeBytes / 1e6) * SCRIPT_MS_PER_MB);
    const timer = status.clock.startTimer(limitMs, () => {
      const advice = "set db_timeout to allow it more time";
      const text = `Cannot load: the SQL ran longer than ${formatDuration(limitMs)}; ${advice}`;
      abort.abort(new OperatingError("timeout", text));
    });
    try {
      const options = { database, resultId, format, signal: abort.signal };
      return await progress.during(
        "running",
        upload.sizeBytes,
        (onProgress) => files.runScript(upload, { ...options, onProgress }),
      );
    } finally {
      timer.cancel();
    }
  }

  /**
   * Resolves once this node and a majority of the voters have staged the file, and the other members
   * have either done so, failed or taken too long.
   * @returns the check of that majority, because the voters may change while the entry waits.
   */
  async #replicate(
    file: Source,
    load: AbortSignal,
    { waitsForReplicas } = { waitsForReplicas: true },
  ): Promise<Proposal["refusal"]> {
    const { status, members, call, stage, progress } = this.#options;
    const { clock } = status;
    const startedMs = clock.monotonicMs();
    const stragglers = new AbortController();
    const signal = AbortSignal.any([load, stragglers.signal]);
    const staged = new Set<NodeId>();
    const failures = new Map<NodeId, OperatingError>();
    const vote = (): ReturnType<typeof jointVote> =>
      failures.has(status.id) ? "lost" : jointVote(
        members.configuration,
        (voter) => staged.has(voter) || (failures.has(voter) ? false : undefined),
      );
    let timer: Timer | undefined;
    let replicaTimer: Timer | undefined;
    const stageOn = async (member: NodeId): Promise<void> => {
      try {
        if (member === status.id) await stage(file, signal);
        else await call(member, { step: "stage", ...file }, { timeoutMs: LONG_CALL_MS, signal });
        staged.add(member);
      } catch (error) {
        if (!(error instanceof OperatingError)) throw error;
        if (!signal.aborted) failures.set(member, error);
      }
      const giveUp = (): void =>
        stragglers.abort(new OperatingError("canceled", "The load goes on"));
      if (vote() === "lost") giveUp();
      if (vote() !== "won" || !staged.has(status.id)) return;
      timer ??= clock.startTimer(
        Math.max(clock.monotonicMs() - startedMs, STRAGGLER_MS_MIN),
        giveUp,
      );
      const haveVotersEnded = allVoters(members.configuration).every((voter) =>
        staged.has(voter) || failures.has(voter)
      );
      if (haveVotersEnded && !waitsForReplicas) {
        replicaTimer ??= clock.startTimer(REPLICA_MS_MAX, giveUp);
      }
    };
    const ids = allMembers(members.configuration);
    await progress.during("replicating", file.sizeBytes, () => Promise.all(ids.map(stageOn)));
    timer?.cancel();
    replicaTimer?.cancel();
    load.throwIfAborted();
    if (vote() !== "won" || !staged.has(status.id)) throw this.#refusal(failures);
    return () => vote() === "won" ? undefined : this.#refusal(failures);
  }

  #refusal(failures: ReadonlyMap<NodeId, OperatingError>): OperatingError {
    const causes = [...failures].map(([member, { code, message }]) => {
      const name = this.#options.members.row(member)?.name ?? member;
      return `${name}: ${code === "not_leader" ? "a node is unreachable" : message}`;
    });
    const isFull = [...failures.values()].some(({ code }) => code === "disk_full");
    return new OperatingError(
      isFull ? "disk_full" : "overloaded",
      `Cannot load: the leader and a majority must store the file, and nothing was changed (${
        causes.join("; ") || "the members have changed"
      })`,
    );
  }
}

function deposed(): OperatingError {
  return new OperatingError(
    "overloaded",
    "Cannot load: the leader changed, and nothing was loaded",
  );
}

function entryOf(
  { idempotency, format, database, creates, uploadId }: RunLoad,
  { name, ...precondition }: { readonly name: string; readonly lastWriteIndexMax?: number },
): Uint8Array {
  if (creates !== undefined) {
    return encodeCommand({
      kind: "create_database",
      ...creates,
      nonce: uploadId,
      loadedFile: name,
    });
  }
  const { user = "", key, checksum } = idempotency ?? {};
  const payload = encodeCommand({
    kind: "execute",
    options: { transaction: false, rows: false, timeoutMs: 0, loadedFile: name, ...precondition },
    ...{ nowMs: 0, elapsedMs: 0, seed: 0n },
    // It never runs, but a retry with the same key is compared by it.
    statements: checksum === undefined
      ? []
      : [{ sql: `-- ${checksum}`, positional: [], named: [] }],
    ...(key === undefined ? {} : { retry: { kind: "key", user, key, format } }),
  });
  return withDatabase(payload, database);
}
