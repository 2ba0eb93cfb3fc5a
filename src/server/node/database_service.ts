/**
 * Implements the HTTP API's port for status and administration. It serves from startup on: until the
 * node is open, it reports the store as closed and not ready. Reads and writes do not pass through
 * this class: the HTTP API calls `RequestRouter` directly.
 */
import { formatDuration } from "../../base/formats/duration.ts";
import type { ClusterActivity } from "../../command/activity.ts";
import { extensionNames } from "../../command/extension_list.ts";
import { FEATURE_LEVEL } from "../../command/feature_level.ts";
import { DUST_VERSION } from "../../config/version.ts";
import type {
  AdminRequestOptions,
  Backup,
  BackupRequest,
  Cancellation,
  ReadLevel,
  RunningWrite,
} from "../../command/request.ts";
import type { AdminPort, HistoryFlush } from "../../api/http/shared/database_port.ts";
import { historyStatus } from "../../api/http/response/history_status.ts";
import type { HttpThreads } from "../../api/http_threads/http_threads.ts";
import { allFaults, faultsStatus } from "../../node/upkeep/healing/healing_status.ts";
import type { Subscriptions } from "../../api/subscriptions/subscriptions.ts";
import type { StatusTree } from "../../base/telemetry/status_tree.ts";
import { notLeader, OperatingError } from "../../base/errors/errors.ts";
import { NO_NODE } from "../../raft/types.ts";
import { LEADER_WAIT_MS_MAX } from "../../node/limits.ts";
import type { Readiness } from "../../node/upkeep/status/node_report.ts";
import type { MemberReport } from "../../node/upkeep/status/cluster_view.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { PeerStatus } from "../../transport/peer_status.ts";
import type { ClusterNode } from "./cluster_node.ts";
import type { NodeLog } from "../process/node_log.ts";
import { otherMembers } from "./operator_log.ts";
import { crash } from "../process/crash.ts";
import type { ProcessParts } from "./process_parts.ts";
import { type BackgroundServices, CATCH_UP_MS_MAX } from "./background_services.ts";
import { analyzeTables } from "../../services/maintenance/tasks.ts";
import { MaintainedDatabase } from "../services/maintenance.ts";
import { settingsStatus } from "./settings_status.ts";
import { clusterMetricsText } from "./metrics/cluster_metrics.ts";
import { NOT_OPEN_METRICS } from "./metrics/node_metrics.ts";
import {
  certificateMetricsText,
  descriptorMetricsText,
  diskMetricsText,
  processMetricsText,
  reachabilityMetricsText,
  reloadMetricsText,
  resourceIdMetricsText,
} from "./metrics/resource_metrics.ts";
import type { TlsFiles } from "../../transport/tls/tls_files.ts";
import { EXPVAR } from "../../base/telemetry/expvar.ts";
import { statementCounts } from "../../base/telemetry/statement_counters.ts";

export interface DatabaseServiceOptions
  extends Pick<ProcessParts, "config" | "identity" | "discovery" | "database"> {
  /** Returns undefined while the node opens. */
  readonly cluster: () => ClusterNode | undefined;
  /** Names of the discovered nodes that belong to a different cluster, by Raft address. */
  readonly foreignNodes: ReadonlyMap<string, string>;
  readonly background: Pick<BackgroundServices, "services">;
  readonly subscriptions: Pick<Subscriptions, "metricsText">;
  readonly log: Pick<NodeLog, "metricsText">;
  readonly httpTls: TlsFiles | undefined;
  /** For the files of users and token keys, whether the last reload has failed. */
  readonly failingReloads: ReadonlyMap<string, boolean>;
  readonly httpThreads?: () => Pick<HttpThreads, "countResourceIds"> | undefined;
  /** Returns undefined without `--otlp-endpoint`. */
  readonly otlpStatus: () => StatusTree | undefined;
  /** The build fingerprint (Q16). */
  readonly fingerprint: string;
  readonly clock: Clock;
}

/** One per process. */
export class DatabaseService implements AdminPort {
  readonly #options: DatabaseServiceOptions;
  readonly #startedMs: number;
  /** When the last backup was made; undefined if there was none. */
  #backupMs: number | undefined;

  constructor(options: DatabaseServiceOptions) {
    this.#options = options;
    this.#startedMs = options.clock.wallMs();
  }

  get nodeId(): string {
    return this.#options.identity.name;
  }

  get isRemoved(): boolean {
    return this.#options.cluster()?.isRemoved === true;
  }

  get role(): AdminPort["role"] {
    const status = this.#options.cluster()?.node.status;
    if (status === undefined || this.isRemoved) return "closed";
    return status.isLeader ? "leader" : "follower";
  }

  async backup(
    request: BackupRequest,
    options: { readonly isStale: boolean; readonly timeoutMs: number },
  ): Promise<Backup> {
    const backup = await this.#options.database.backup(request, options);
    this.#backupMs = this.#options.clock.wallMs();
    EXPVAR.store.num_backups += 1;
    return backup;
  }

  async hasLeader({ timeoutMs }: { readonly timeoutMs: number }): Promise<boolean> {
    const cluster = this.#options.cluster();
    if (cluster === undefined) return false;
    const { leaderId, leaderWaiters } = cluster.node.status;
    if (leaderId !== NO_NODE) return true;
    return await leaderWaiters.untilKnown(Math.min(timeoutMs, LEADER_WAIT_MS_MAX)) !== NO_NODE;
  }

  async status(): Promise<{ readonly [section: string]: StatusTree }> {
    const { identity: { raftAddress, apiUrl }, foreignNodes, background } = this.#options;
    const cluster = this.#options.cluster();
    const store = cluster === undefined ? { open: false } : await this.#storeStatus(cluster);
    const { backups, changes } = background.services;
    const api = apiUrl.replace(/^https?:\/\//, "");
    const discovery = this.#options.discovery.status();
    const history = cluster?.parts.history?.health();
    const otlp = this.#options.otlpStatus();
    return {
      ...(backups === undefined ? {} : { auto_backups: backups.status() }),
      build: {
        build_time: "",
        commit: "",
        compiler_command: "deno",
        compiler_toolchain: Deno.version.deno,
        feature_level: FEATURE_LEVEL,
        fingerprint: this.#options.fingerprint,
        version: DUST_VERSION,
      },
      ...(changes === undefined ? {} : { cdc: changes.status() }),
      cluster: {
        addr: raftAddress,
        api_addr: api,
        ...(cluster && { feature_level: cluster.node.status.featureLevel }),
        https: String(apiUrl.startsWith("https:")),
        ...(foreignNodes.size === 0
          ? {}
          : { nodes_of_other_clusters: Object.fromEntries(foreignNodes) }),
        ...(cluster && { peers: cluster.parts.port.peers().map(peerStatusTree) }),
        ...(cluster && { replicas: cluster.replicas.status() }),
      },
      ...(discovery === undefined ? {} : { disco: discovery }),
      extensions: { dir: "", names: extensionNames(cluster?.node.status.extensions.list) },
      ...(history === undefined ? {} : { history: historyStatus(history, history.otherPeriods) }),
      ...(this.#backupMs === undefined
        ? {}
        : { last_backup_time: new Date(this.#backupMs).toISOString() }),
      mux: { addr: raftAddress, handlers: "0", timeout: "30s", tls: "disabled" },
      network: { interfaces: networkInterfaces() },
      node: this.#processStatus(),
      os: osStatus(),
      ...(otlp === undefined ? {} : { otlp_metrics: otlp }),
      runtime: runtimeStatus(),
      store,
    };
  }

  async nodes(
    options: { readonly timeoutMs: number; readonly nonVoters: boolean },
  ): Promise<readonly MemberReport[]> {
    // Taken first, like those of the others, so that the indexes are comparable.
    const health = this.#require().memberHealth();
    const reports = await this.#require().view.reports(options);
    return reports.filter(({ voter }) => voter || options.nonVoters).map((entry) =>
      entry.id === this.nodeId ? { ...entry, contact: { ...entry.contact, health } } : entry
    );
  }

  /** Undefined if no leader is known, the leader does not respond, or this node is still opening. */
  async leader(options: { readonly timeoutMs: number }): Promise<MemberReport | undefined> {
    const leader = await this.#options.cluster()?.view.leaderReport(options);
    return leader?.contact.reachable && leader.contact.leader ? leader : undefined;
  }

  async leaderUrlFor(
    level: ReadLevel | undefined,
    { timeoutMs }: { readonly timeoutMs: number },
  ): Promise<string | undefined> {
    const { status, reads, members } = this.#require().node;
    const ownLevel = level === "auto" ? reads.automaticLevel : level;
    const isLocal = level === "default" && this.#options.database.readsLocally;
    if (status.isLeader || ownLevel === "none" || isLocal) return undefined;
    const leaderId = await status.leaderWaiters.untilKnown(Math.min(timeoutMs, LEADER_WAIT_MS_MAX));
    if (leaderId === status.id) return undefined;
    // Redirect even to a newly elected leader: it responds as soon as it is ready.
    const leader = members.row(leaderId);
    if (leader === undefined) throw notLeader();
    // If all nodes advertise one address, as behind a load balancer, a redirect would loop.
    return leader.apiUrl === this.#options.identity.apiUrl ? undefined : leader.apiUrl;
  }

  async remove(name: string, options: AdminRequestOptions): Promise<void> {
    const { view, node: { status } } = this.#require();
    const isRemote = !status.isLeader;
    await view.remove(name, options);
    if (isRemote) EXPVAR.proxy.remote_remove_node += 1;
  }

  async setRole(
    kind: "promote" | "demote",
    name: string,
    options: AdminRequestOptions,
  ): Promise<void> {
    await this.#require().view.setRole({ kind, name }, options);
  }

  async optimize(
    { database, limit, signal }: Parameters<AdminPort["optimize"]>[0],
  ): Promise<number> {
    this.#require().node.writes.assertWritable();
    const maintained = new MaintainedDatabase(this.#options.database, database?.id);
    return await analyzeTables(maintained, { limit, countMsMax: 0, stop: signal });
  }

  async stepDown(
    to: string | undefined,
    options: AdminRequestOptions,
  ): Promise<void> {
    const { view, node: { status } } = this.#require();
    const isRemote = !status.isLeader;
    await view.transfer(to, options);
    if (isRemote) EXPVAR.proxy.remote_stepdowns += 1;
  }

  async setTime(options: AdminRequestOptions): Promise<void> {
    await this.#require().view.setTime(options);
  }

  async flushHistory(): Promise<HistoryFlush> {
    const { node: { status, writes }, parts: { stateMachine, history } } = this.#require();
    const { timeMs } = writes;
    await this.#options.database.catchUp(CATCH_UP_MS_MAX);
    const writeIndex = Math.max(
      (await stateMachine.stats()).lastWriteIndex,
      stateMachine.named.lastIndex,
    );
    const isEnabled = history !== undefined;
    const error = isEnabled ? await history.confirm(writeIndex) : "this node has no -history";
    return { clusterId: status.clusterId.toHex(), writeIndex, timeMs, isEnabled, error };
  }

  async runningWrite(): Promise<RunningWrite | undefined> {
    return await this.#require().longWrites.running();
  }

  async cancelWrite(
    index: number | undefined,
    options: AdminRequestOptions,
  ): Promise<Cancellation> {
    return await this.#require().view.cancelWrite(index, options);
  }

  async activity(options: AdminRequestOptions): Promise<ClusterActivity> {
    return await this.#require().activity.list(options);
  }

  async cancelActivity(
    id: string,
    options: AdminRequestOptions,
  ): ReturnType<AdminPort["cancelActivity"]> {
    return await this.#require().activity.cancel(id, options);
  }

  async readiness(
    options: { readonly sync: boolean; readonly timeoutMs: number },
  ): Promise<Readiness> {
    return await this.#options.cluster()?.report.readiness(options) ?? { state: "no_leader" };
  }

  async snapshot(
    options: { readonly trailingLogs: number },
  ): Promise<"taken" | "nothing_new"> {
    const { compaction } = this.#require();
    const trailing = options.trailingLogs > 0 ? options.trailingLogs : undefined;
    try {
      if (!(await compaction.snapshotOnRequest(trailing))) return "nothing_new";
    } catch (error) {
      EXPVAR.store.num_user_snapshots_failed += 1;
      throw error;
    }
    EXPVAR.store.num_user_snapshots += 1;
    return "taken";
  }

  async purgeLog(): Promise<void> {
    const cluster = this.#require();
    const { node: { status }, parts: { log, history, stateMachine } } = cluster;
    const refusal = (reason: string): OperatingError =>
      new OperatingError("conflict", `Cannot purge the log: ${reason}`);
    // The history would get a gap.
    const { error } = await this.flushHistory();
    if (history !== undefined && error !== undefined) throw refusal(error);
    const { appliedIndex } = status;
    await stateMachine.named.untilRemoved();
    // A snapshot that is already running is too old.
    for (let attempt = 0; attempt < 2 && log.firstIndex <= appliedIndex; attempt++) {
      await cluster.dropLog().catch(crash);
    }
    if (log.firstIndex > appliedIndex) return;
    throw refusal("this node is behind, short of disk space, in quarantine or stopping; try again");
  }

  /** Memory figures use Go's names, which dashboards for rqlite expect. */
  variables(): { readonly [name: string]: StatusTree } {
    const { heapTotal, heapUsed, rss } = Deno.memoryUsage();
    const snapshotCount = this.#options.cluster()?.compaction.snapshotCount ?? 0;
    return {
      ...EXPVAR,
      db: statementCounts("db"),
      memstats: {
        Alloc: heapUsed,
        HeapAlloc: heapUsed,
        HeapIdle: heapTotal - heapUsed,
        HeapInuse: heapUsed,
        HeapSys: heapTotal,
        Sys: rss,
      },
      // Every snapshot is a whole database.
      store: { ...EXPVAR.store, num_snapshots: snapshotCount, num_snapshots_full: snapshotCount },
    };
  }

  async metricsText(): Promise<string> {
    const { config, httpTls, subscriptions, log, background } = this.#options;
    const cluster = this.#options.cluster();
    const parts = cluster?.parts;
    const { backups, changes, maintenance } = background.services;
    const ports = { http: httpTls, peer: await parts?.port.tlsFiles() };
    const services = [backups, parts?.history, changes, maintenance];
    return [
      cluster ? await clusterMetricsText(cluster) : NOT_OPEN_METRICS,
      diskMetricsText(config.dataDirectory),
      // From the state of the connections, so a scrape never waits for a member.
      reachabilityMetricsText(
        cluster ? otherMembers(cluster.parts.port, cluster.node.members) : [],
      ),
      certificateMetricsText(ports),
      reloadMetricsText(this.#options.failingReloads, ports),
      ...[subscriptions, ...services, log].map((part) => part?.metricsText()),
      processMetricsText(this.#startedMs),
      await descriptorMetricsText(),
      resourceIdMetricsText(await this.#options.httpThreads?.()?.countResourceIds() ?? []),
    ].join("");
  }

  #require(): ClusterNode {
    const cluster = this.#options.cluster();
    if (cluster === undefined) throw new OperatingError("not_ready", "store not open");
    return cluster;
  }

  async #storeStatus(cluster: ClusterNode): Promise<StatusTree> {
    const stats = await cluster.report.stats();
    const store = cluster.report.store(stats);
    const settings = settingsStatus(this.#options.config);
    const { changes, maintenance } = this.#options.background.services;
    const faults = allFaults(cluster.parts.stateMachine.named);
    const load = cluster.loadProgress.status();
    return {
      ...store,
      ...settings.store,
      cdc: changes?.status() ?? { enabled: false, registered: false },
      observer: { observed: EXPVAR.store.leader_changes_observed },
      raft: { ...store.raft, commit_stall: cluster.commitStall.reason, config: settings.raft },
      long_writes: cluster.longWrites.status(),
      ...cluster.streams.status(stats),
      ...(load === undefined ? {} : { load }),
      ...(faults.length === 0 ? {} : { damaged_databases: faultsStatus(faults) }),
      ...(cluster.parts.stateMachine.named.hasCatalog &&
        { named_databases: await cluster.namedTotals.status() }),
      databases_without_checksums: cluster.namedTotals.countUnchecked(stats),
      scrub: cluster.scrubber.status(),
      state_scan: cluster.stateScrubber.status(),
      ...maintenance?.status(),
    };
  }

  #processStatus(): { readonly [key: string]: StatusTree } {
    const nowMs = this.#options.clock.wallMs();
    return {
      current_time: new Date(nowMs).toISOString(),
      start_time: new Date(this.#startedMs).toISOString(),
      uptime: formatDuration(nowMs - this.#startedMs),
    };
  }
}

function peerStatusTree(peer: PeerStatus): StatusTree {
  return {
    address: peer.address,
    bulk_connected: peer.bulk.isConnected,
    control_connected: peer.control.isConnected,
    dropped_messages: peer.droppedMessages,
    fingerprint: peer.fingerprint ?? "",
    last_error: peer.lastError ?? "",
    node_id: peer.nodeId,
    queued_bytes: peer.control.queuedBytes + peer.bulk.queuedBytes,
    received_bytes: peer.receivedBytes,
    received_messages: { ...peer.receivedMessages },
    round_trip_ms: peer.roundTripMs ?? null,
    sent_bytes: peer.sentBytes,
    sent_messages: { ...peer.sentMessages },
    version: peer.version ?? "",
  };
}

function osStatus(): { readonly [key: string]: StatusTree } {
  return {
    executable: Deno.execPath(),
    hostname: Deno.hostname(),
    page_size: 4096,
    pid: Deno.pid,
    ppid: Deno.ppid,
  };
}

function runtimeStatus(): { readonly [key: string]: StatusTree } {
  return {
    GOARCH: Deno.build.arch,
    GOMAXPROCS: navigator.hardwareConcurrency,
    GOOS: Deno.build.os,
    kubernetes_hint: false,
    num_cpu: navigator.hardwareConcurrency,
    num_goroutine: 0,
    version: `deno${Deno.version.deno}`,
  };
}

function networkInterfaces(): { readonly [name: string]: StatusTree } {
  const interfaces: Record<string, { hardware_address: string; addresses: { address: string }[] }> =
    {};
  for (const { name, mac, cidr } of Deno.networkInterfaces()) {
    interfaces[name] ??= { hardware_address: mac, addresses: [] };
    interfaces[name].addresses.push({ address: cidr });
  }
  return interfaces;
}
