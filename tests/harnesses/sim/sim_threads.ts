/**
 * The threads of the production state machine, in simulated time. The writer takes one message at a
 * time, and uses the same shared memory as the real one. Reads take no time.
 */
import { RECORDS_FORMAT } from "../../../src/command/hrana/result_records.ts";
import type { QueryRequest } from "../../../src/command/request.ts";
import { runInBackground } from "../../../src/base/async/background.ts";
import { encodeMemberTable, NO_MEMBERS } from "../../../src/command/member_table.ts";
import type { ApplyEntry } from "../../../src/node/ports/apply.ts";
import type { StateDigest } from "../../../src/node/ports/integrity.ts";
import type { QueryOutcome } from "../../../src/node/ports/queries.ts";
import { NO_EXTENSIONS } from "../../../src/node/testing/fakes.ts";
import { logIndex, term } from "../../../src/base/names/ids.ts";
import type { Threads } from "../../../src/state_machine/main/live/host.ts";
import { ReadGate } from "../../../src/state_machine/shared/connections/read_gate.ts";
import type { PendingWrite } from "../../../src/state_machine/main/writes/pending_write.ts";
import { ApplyBatch } from "../../../src/state_machine/shared/apply_batch.ts";
import {
  packResults,
  type WriterState,
  type WriterStats,
} from "../../../src/state_machine/channels/writer_messages.ts";
import type { WriterPort } from "../../../src/state_machine/main/writes/writer_thread.ts";
import { appliedOf } from "./model_state.ts";
import { notSimulated, type SimDatabase, type StateHost } from "./state_host.ts";

const MEMBERS = encodeMemberTable(NO_MEMBERS);

export const STATS: WriterStats = {
  databaseBytes: 512,
  walBytes: 0,
  pages: { total: 0, free: 0, bytesEach: 4096 },
  lastWriteIndex: 0,
  foreignKeys: false,
  hasChecksums: false,
  resultChain: "",
  lastTimeMs: 0,
  hasFreeSpace: true,
};

export function simThreads(host: StateHost, database: SimDatabase, pending: PendingWrite): Threads {
  let last: Promise<unknown> = Promise.resolve();
  let isClosed = false;
  let digest: StateDigest | undefined;
  const sleep = (delayMs: number) => new Promise<void>((resolve) => host.later(delayMs, resolve));

  /** As with a real writer, a failure is fatal, and no reply follows it. */
  function send<Reply>(work: () => Reply | Promise<Reply>, takesMs = 0): Promise<Reply> {
    if (isClosed) host.onFatal(new Error("A message was sent to a closed writer"));
    const { promise, resolve } = Promise.withResolvers<Reply>();
    runInBackground(last.then(() => sleep(takesMs)).then(work).then(resolve), host.onFatal);
    return last = promise;
  }

  async function untilDurable([entry]: readonly ApplyEntry[]): Promise<void> {
    host.count("earlyEntries");
    const result = entry && database.earlyResult?.(entry);
    if (result !== undefined) pending.hold.leave(result);
    for (let waitMs = 0.1; pending.hold.isClosed; waitMs *= 2) await sleep(Math.min(waitMs, 5));
  }

  const workMs = () => host.chance.below(host.applyMs() * 100) / 100;
  const writer: WriterPort = {
    apply: (batch) =>
      send(async () => {
        const entries = entriesOf(new ApplyBatch(batch));
        if (pending.hold.isClosed) await untilDurable(entries);
        const { answers, wasLong = false, ...outcome } = await database.apply(entries, pending);
        const rest = { id: 0, written: [], wasLong, costMs: 0, hasFreeSpace: true };
        return {
          kind: "applied",
          ...outcome,
          ...rest,
          state: stateOf(database),
          answers: packResults(answers),
        };
      }, workMs()),
    step: (step) => {
      const copy = { ...step, payload: step.payload.slice() };
      return send(() => database.runStep?.(copy) ?? notSimulated(), workMs());
    },
    sync: () =>
      send(
        async () => ({
          index: await database.sync?.() ?? notSimulated(),
          catalog: database.capture?.(),
        }),
        workMs(),
      ),
    repair: (id, repair) => send(() => database.repair?.(id, repair) ?? notSimulated(), workMs()),
    stats: () => send(() => STATS),
    notify: (request) => {
      if (request.kind === "decision") host.onDecision(request.decision);
      runInBackground(send(() => database.notify(request)), host.onFatal);
    },
    poll: host.pollWriter,
  };
  const query = (): Promise<QueryOutcome> =>
    Promise.resolve({ kind: "answer", results: "[]", index: database.state.index });
  const reads = { query, cancel: () => {}, finish: () => Promise.resolve() };
  /** Only the queries of a transaction need their rows. */
  const queryShort = async ({ body, format }: QueryRequest, { unified }: { unified: boolean }) => {
    const snapshot = format === RECORDS_FORMAT ? database.openSnapshot?.() : undefined;
    try {
      return await (snapshot?.query({ body, format, isUnified: unified }) ?? query());
    } finally {
      snapshot?.close();
    }
  };
  return {
    opened: stateOf(database),
    extensions: { ...NO_EXTENSIONS, isStalled: false },
    writer,
    pool: {
      ...reads,
      readers: 0,
      inFlight: 0,
      failAll: () => {},
      changes: notSimulated,
      encode: notSimulated,
    },
    shortReads: { ...reads, query: queryShort, waiting: 0 },
    snapshots: { open: () => Promise.resolve(database.openSnapshot?.() ?? notSimulated()) },
    readGate: new ReadGate(ReadGate.allocate()),
    comparisons: {
      begin: () => Promise.resolve(void (digest = database.digest?.())),
      digest: async (index) => {
        await sleep(host.chance.within(1, 300));
        return digest?.index === index && !isClosed ? digest : undefined;
      },
    },
    scans: { scan: notSimulated, cancel: () => {} },
    forget: () => {},
    shareReads: () => {},
    close: () => {
      const closed = send(() => {
        database.close();
        return database.capture?.();
      });
      isClosed = true;
      return closed;
    },
  };
}

function stateOf({ state }: SimDatabase): WriterState {
  return { ...appliedOf(state), resultChain: String(state.digest), members: MEMBERS, timeMs: 0 };
}

function entriesOf(batch: ApplyBatch): readonly ApplyEntry[] {
  return Array.from({ length: batch.count }, (_, at) => ({
    index: logIndex(batch.index(at)),
    term: term(batch.term(at)),
    kind: batch.configuration(at) === undefined ? "normal" : "conf_change",
    payload: batch.bytes.subarray(batch.from(at), batch.to(at)),
    format: batch.format(at),
    configuration: batch.configuration(at),
  }));
}
