/**
 * Loads of any size (S6). The node that has the client stores the upload, and checks it if it is a
 * database file. The leader (load_leader.ts) has a majority copy the file, and proposes an entry
 * that names it. Each replica switches to its copy at that entry (load_switch.ts).
 *
 * This file has the part of the client's node, and answers the calls of the others.
 */
import { assert } from "../../../base/errors/assert.ts";
import { crc32c } from "../../../base/checksums/crc32c.ts";
import { hasReason } from "../../../base/errors/error_reasons.ts";
import { isCode, OperatingError } from "../../../base/errors/errors.ts";
import { nodeId } from "../../../base/names/ids.ts";
import { withKnownFormat } from "../../../command/feature_level.ts";
import { parseStagedName } from "../../../command/load_name.ts";
import type { DatabaseResponse, ForkRequest, LoadRequest } from "../../../command/request.ts";
import { callLeader } from "../forwarding/leader_call.ts";
import type { NodeObserver } from "../../member/node.ts";
import type { MemberReads } from "../../member/read/member_reads.ts";
import {
  type HealingCall,
  type LoadCall,
  LONG_CALL_MS,
  type RunLoad,
  SILENCE_MS_MAX,
} from "../../ports/load_calls.ts";
import { LoadLeader, type LoadLeaderOptions } from "./load_leader.ts";
import type { Upload } from "../../ports/load_port.ts";

/** Loads that one node accepts from clients at a time. */
export const LOADS_MAX = 4;

const DONE: DatabaseResponse = { results: "[]", raftIndex: 0 };

export type LoadsOptions = Omit<LoadLeaderOptions, "fetch" | "stage"> & {
  readonly reads: Pick<MemberReads, "local">;
  readonly serveHealing: (call: HealingCall) => Promise<DatabaseResponse>;
};

/** One per node. */
export class Loads implements NodeObserver {
  readonly #options: LoadsOptions;
  readonly #leader: LoadLeader;
  #count = 0;

  constructor(options: LoadsOptions) {
    this.#options = options;
    this.#leader = new LoadLeader({
      ...options,
      fetch: (file, signal) => this.#fetch(file, signal),
      stage: (file, signal) => this.#stage(file, signal),
    });
  }

  get isLoading(): boolean {
    return this.#leader.isRunning;
  }

  onRoleChanged(): void {
    this.#leader.onRoleChanged();
  }

  /** @see DatabasePort.load */
  async load(request: LoadRequest): Promise<DatabaseResponse> {
    const { status, files, entropy, progress } = this.#options;
    const { kind, signal, expectedBytes, idempotencyKey: key, idempotencyUser: user = "" } =
      request;
    this.#assertPossible();
    const id = entropy.bytes(16).toHex();
    const checksum = { value: 0 };
    const content = key === undefined ? request.content : withChecksum(request.content, checksum);
    this.#count++;
    try {
      const received = await progress.during(
        "receiving",
        expectedBytes,
        (onProgress) => files.receive(id, content, { expectedBytes, signal, onProgress }),
      );
      const { sizeBytes, freeBytes } = kind === "sql" ? received : await progress.during(
        "checking",
        received.sizeBytes,
        (onProgress) => files.prepare(received, { signal, onProgress }),
      );
      const idempotency = key === undefined
        ? undefined
        : { user, key, checksum: `${received.sizeBytes} ${checksum.value}` };
      const { database, format, timeoutMs } = withKnownFormat(request, status.featureLevel);
      const run = {
        source: status.id,
        uploadId: id,
        sizeBytes,
        freeBytes,
        format,
        timeoutMs,
        idempotency,
      };
      return await this.#runOnLeader({ step: "run", content: kind, database, ...run }, request);
    } finally {
      this.#count--;
      await files.discard(id);
    }
  }

  /** A fork is a load that creates its database, from this node's copy of another. */
  async fork(request: ForkRequest): Promise<DatabaseResponse> {
    const { status, files, entropy, progress } = this.#options;
    const { database, name, settings, signal } = request;
    this.#assertPossible();
    const uploadId = entropy.bytes(16).toHex();
    this.#count++;
    try {
      const { sizeBytes, foreignKeys } = await progress.during(
        "checking",
        0,
        (onProgress) => files.copyDatabase(uploadId, { database, signal, onProgress }),
      );
      const run = {
        source: status.id,
        uploadId,
        sizeBytes,
        format: 0,
        timeoutMs: 0,
        idempotency: undefined,
      };
      return await this.#runOnLeader({
        step: "run",
        content: "file",
        creates: { name, foreignKeys, settings, request: request.key },
        ...run,
      }, request);
    } finally {
      this.#count--;
      await files.discard(uploadId);
    }
  }

  #assertPossible(): void {
    if (this.#count < LOADS_MAX) return;
    throw new OperatingError("overloaded", `Cannot load: ${this.#count} others are in progress`);
  }

  async #runOnLeader(
    run: RunLoad,
    { signal, credentials }: Pick<LoadRequest, "signal" | "credentials">,
  ): Promise<DatabaseResponse> {
    const { status, reads, call, progress } = this.#options;
    try {
      const response = await callLeader(status, {
        deadlineMs: status.clock.monotonicMs() + LONG_CALL_MS,
        isRepeatable: false,
        signal,
        local: () => this.#leader.run(run, signal),
        remote: (leader, { timeoutMs, signal }) =>
          progress.during(
            "replicating",
            run.sizeBytes,
            () => call(leader, run, { timeoutMs, signal, credentials }),
          ),
      });
      // Without an index, its SQL has failed. A read of a fork asks the leader until this node has it.
      if (response.raftIndex > 0 && run.creates === undefined) {
        reads.local?.onResponse(response, run.database);
      }
      return response;
    } catch (error) {
      throw isCode(error, "outcome_unknown") ? unknownOutcome(error) : error;
    }
  }

  /** Answers another node, or this one. @throws {OperatingError} */
  async serve(call: LoadCall, signal: AbortSignal): Promise<DatabaseResponse> {
    switch (call.step) {
      case "run":
        return await this.#leader.run(call, signal);
      case "stage":
        await this.#stage(call, signal);
        return DONE;
      case "read":
        return { results: this.#options.files.read(call.name), raftIndex: 0 };
      case "find":
      case "copy":
        return await this.#options.serveHealing(call);
      case "status":
        return { ...DONE, raftIndex: this.#leader.endIndexOf(call.name) };
    }
  }

  async #stage(
    file: Omit<LoadCall & { step: "stage" }, "step">,
    signal: AbortSignal,
  ): Promise<void> {
    const { status, files } = this.#options;
    if (file.source === status.id) return await files.stage(file.name);
    const { id } = await this.#fetch(file, signal);
    try {
      await files.stage(file.name);
    } finally {
      await files.discard(id);
    }
  }

  /** Copies an upload or a staged file from `source`, as an upload with the same id. */
  async #fetch(
    { name, source, sizeBytes }: Omit<LoadCall & { step: "stage" }, "step">,
    signal: AbortSignal,
  ): Promise<Upload> {
    const { files, call, progress } = this.#options;
    const id = parseStagedName(name)?.uploadId;
    if (id === undefined) {
      throw new OperatingError("bad_request", `Invalid name of a load: ${name}`);
    }
    const read = { step: "read", name } as const;
    const { results } = await call(nodeId(source), read, { timeoutMs: SILENCE_MS_MAX, signal });
    assert(typeof results !== "string", "Loads: a file was not streamed");
    const upload = await progress.during(
      "copying",
      sizeBytes,
      (onProgress) => files.receive(id, results, { expectedBytes: sizeBytes, signal, onProgress }),
    );
    if (upload.sizeBytes === sizeBytes) return upload;
    await files.discard(id);
    throw new OperatingError("conflict", `The copy has ${upload.sizeBytes} of ${sizeBytes} bytes`);
  }
}

async function* withChecksum(
  content: AsyncIterable<Uint8Array>,
  checksum: { value: number },
): AsyncGenerator<Uint8Array> {
  for await (const chunk of content) {
    checksum.value = crc32c(chunk, checksum.value);
    yield chunk;
  }
}

function unknownOutcome(cause: unknown): OperatingError {
  const text = hasReason(cause, "write_timed_out")
    ? "The load has not finished in time, and may still take effect: see store.load in the leader's /status"
    : "The leader was lost during the load: the database is either the old or the new one, " +
      "so check it or repeat the load";
  return new OperatingError("outcome_unknown", text, { cause });
}
