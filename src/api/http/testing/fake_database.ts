/**
 * A fake database for the tests of src/api/http. Records calls and returns what the test configures.
 */
import type { TransactionRequest } from "../../../command/request.ts";
import { VerdictError } from "../../../command/verdict.ts";
import type { ResumeOptions } from "../../../node/ports/transaction.ts";
import { notLeader, OperatingError } from "../../../base/errors/errors.ts";
import type {
  Backup,
  Cancellation,
  DatabaseResponse,
  ExecuteRequest,
  LoadRequest,
  MixedRequest,
  QueryRequest,
  ReadLevel,
  RunningWrite,
} from "../../../command/request.ts";
import type { DatabasesPort, StreamsPort } from "../../../node/ports/clients.ts";
import type { Readiness } from "../../../node/upkeep/status/node_report.ts";
import type { MemberReport } from "../../../node/upkeep/status/cluster_view.ts";
import type { StatusTree } from "../../../base/telemetry/status_tree.ts";
import type { AdminPort, DatabasePort, SubscriptionsPort } from "../shared/database_port.ts";
import type { ClusterActivity } from "../../../command/activity.ts";

/** Each method returns the value of a public field, or rejects with it if it is an Error. */
export class FakeDatabase implements DatabasePort, AdminPort, SubscriptionsPort {
  readonly nodeId = "1";
  readonly isRemoved = false;
  readonly calls: { readonly name: string; readonly argument: unknown }[] = [];
  answer: DatabaseResponse | Error | (() => Promise<DatabaseResponse>) = {
    results: "[]",
    raftIndex: 0,
  };
  /** A single node on which every transaction fails. */
  readonly named = { isInUse: false, count: 0, find: () => undefined } as Partial<
    DatabasesPort
  > as DatabasesPort;
  readonly streams: StreamsPort = {
    nodeId: 1,
    clusterId: new Uint8Array(16),
    timeMs: 0,
    hostsTransactions: true,
    hasStopped: false,
    hasLocalReads: false,
    readsLocally: () => Promise.resolve(false),
    healing: () => undefined,
    leadingTerm: 1,
    newTransaction: () => {
      const transaction = {
        ...{ isOpen: true, hasFailed: false, isWriting: false, keepsLock: false, commitIndex: 0 },
        begin: () => Promise.resolve(),
        resume: (_: unknown, __: unknown, { loss }: ResumeOptions) =>
          Promise.reject(new VerdictError("rolled_back", loss ?? "fake")),
        run: (_: unknown, { isCommit }: TransactionRequest) => {
          transaction.isOpen = isCommit !== true;
          return Promise.reject(new OperatingError("conflict", "fake"));
        },
        rollback: () => Promise.resolve(!(transaction.isOpen = false)),
        abort: () => {},
        interrupt: () => {},
        checkpoint: () =>
          Promise.resolve({
            ...{ id: "id", sinceMs: 1, journal: "", digest: "", basis: undefined },
            ...{ hadLock: false, mayWrite: true, hasWritten: false },
          }),
      };
      return transaction;
    },
    callNode: () => Promise.reject(notLeader()),
    callLeader: () => Promise.resolve(undefined),
    revoke: () => Promise.resolve(),
    relayLeases: {
      grant: () => () => {},
      isSilent: () => false,
      poll: () => {},
      watchPause: () => () => {},
    },
    onCall: () => {},
  };
  readonly lookUp: DatabasePort["lookUp"] = ({ note }) =>
    Promise.resolve({ kind: note === undefined ? "none" : "failed", text: note ?? "", index: 1 });
  leaderKnown = true;
  /** The leader's API URL, if another node is the leader. */
  leaderUrl: string | undefined;
  /** The error that `remove` and the other changes of the cluster fail with. */
  change: Error | undefined;
  sections: { readonly [section: string]: StatusTree } | Error = { store: { open: false } };
  members: readonly MemberReport[] | Error = [];
  role: AdminPort["role"] = "leader";
  ready: Readiness | Error = { state: "ready" };
  running: RunningWrite | undefined;
  cancellation: Cancellation | Error = { index: 7, outcome: "aborted" };
  snapshotOutcome: "taken" | "nothing_new" | Error = "taken";
  metrics: string | Error = "metric 1\n";
  /** The content of a backup. */
  backupText: string | Error = "backup";

  readonly changes = (): Promise<never> => Promise.reject(new OperatingError("conflict", "fake"));
  readonly live = this.changes;

  writeRefusal(): undefined {}

  execute(request: ExecuteRequest): Promise<DatabaseResponse> {
    return this.#answer("execute", request);
  }

  query(request: QueryRequest): Promise<DatabaseResponse> {
    return this.#answer("query", request);
  }

  request(request: MixedRequest): Promise<DatabaseResponse> {
    return this.#answer("request", request);
  }

  async backup(request: unknown, options: unknown): Promise<Backup> {
    const argument = { request, options };
    const text = await this.#reply("backup", { argument, reply: this.backupText });
    const blob = new Blob([text]);
    return { content: blob.stream(), sizeBytes: blob.size, stateIndex: 7 };
  }

  async load({ content, ...request }: LoadRequest): Promise<DatabaseResponse> {
    const bytes = await new Response(ReadableStream.from(content)).bytes();
    return await this.#answer("load", { ...request, content: bytes });
  }

  cancel(id: number): void {
    this.calls.push({ name: "cancel", argument: id });
  }

  hasLeader(): Promise<boolean> {
    return Promise.resolve(this.leaderKnown);
  }

  status(): Promise<{ readonly [section: string]: StatusTree }> {
    return this.#reply("status", { argument: undefined, reply: this.sections });
  }

  nodes(argument: unknown): Promise<readonly MemberReport[]> {
    return this.#reply("nodes", { argument, reply: this.members });
  }

  readiness(argument: unknown): Promise<Readiness> {
    return this.#reply("readiness", { argument, reply: this.ready });
  }

  snapshot(argument: unknown): Promise<"taken" | "nothing_new"> {
    return this.#reply("snapshot", { argument, reply: this.snapshotOutcome });
  }

  purgeLog(): Promise<void> {
    return this.#reply("purgeLog", { argument: undefined, reply: undefined });
  }

  variables(): { readonly [name: string]: StatusTree } {
    return { memstats: { Sys: 7 } };
  }

  metricsText(): Promise<string> {
    return this.#reply("metricsText", { argument: undefined, reply: this.metrics });
  }

  leader(): Promise<MemberReport | undefined> {
    const { members } = this;
    if (members instanceof Error) return Promise.reject(members);
    return Promise.resolve(
      members.find(({ contact }) => contact.reachable && contact.leader),
    );
  }

  leaderUrlFor(level: ReadLevel | undefined): Promise<string | undefined> {
    if (!this.leaderKnown) {
      return Promise.reject(new OperatingError("not_leader", "leader not found"));
    }
    return Promise.resolve(level === "none" ? undefined : this.leaderUrl);
  }

  remove(id: string, options: unknown): Promise<void> {
    return this.#reply("remove", { argument: { id, options }, reply: this.change });
  }

  setRole(kind: string, id: string, options: unknown): Promise<void> {
    return this.#reply(kind, { argument: { id, options }, reply: this.change });
  }

  optimize({ limit }: { readonly limit: number }): Promise<number> {
    return this.#reply("optimize", { argument: { limit }, reply: this.change ?? 2 });
  }

  stepDown(id: string | undefined, options: unknown): Promise<void> {
    return this.#reply("stepDown", { argument: { id, options }, reply: this.change });
  }

  setTime(options: unknown): Promise<void> {
    return this.#reply("setTime", { argument: { options }, reply: this.change });
  }

  flushHistory(): ReturnType<AdminPort["flushHistory"]> {
    return Promise.resolve({
      clusterId: "c1",
      writeIndex: 1,
      timeMs: 0,
      isEnabled: true,
      error: undefined,
    });
  }

  runningWrite(): Promise<RunningWrite | undefined> {
    return Promise.resolve(this.running);
  }

  cancelWrite(index: number | undefined, options: unknown): Promise<Cancellation> {
    return this.#reply("cancelWrite", { argument: { index, options }, reply: this.cancellation });
  }

  activity(): Promise<ClusterActivity> {
    return Promise.resolve({ activity: [], omittedCount: 0, unreachable: [] });
  }

  cancelActivity(id: string, options: unknown): Promise<Cancellation["outcome"]> {
    return this.#reply("cancelActivity", { argument: { id, options }, reply: "aborted" });
  }

  #answer(name: string, argument: unknown): Promise<DatabaseResponse> {
    if (typeof this.answer !== "function") {
      return this.#reply(name, { argument, reply: this.answer });
    }
    this.calls.push({ name, argument });
    return this.answer();
  }

  #reply<T>(
    name: string,
    call: { readonly argument: unknown; readonly reply: T | Error },
  ): Promise<T> {
    this.calls.push({ name, argument: call.argument });
    return call.reply instanceof Error ? Promise.reject(call.reply) : Promise.resolve(call.reply);
  }
}
