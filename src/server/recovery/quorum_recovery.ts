/**
 * Recovery of a cluster that lost its majority for good (rule M3). The operator puts DATA_DIR/raft/peers.json on each
 * node that is left: `[{"id": name, "address": "host:port"}, ...]`. These nodes tell each other how far their logs go.
 * The one that is furthest, the winner, applies its log and begins a new cluster alone, with a new id. The others set
 * their data aside and join it as new members. All other nodes belong to the old cluster, and are refused.
 *
 * A crash at any line is harmless. The winner prepares DATA_DIR/recovery, and touches nothing else before the file
 * READY is there; then each start finishes the switch. The others keep the winner's address in DATA_DIR/raft/winner
 * until they are members, so that they never begin a cluster of their own. peers.json is peers.info afterwards.
 */
import { assert } from "../../base/assert.ts";
import { FatalError, OperatingError } from "../../base/errors.ts";
import { logIndex, nodeId } from "../../base/ids.ts";
import { APPLY_BATCH_BYTES_MAX } from "../../base/limits.ts";
import { INCARNATION_BYTES } from "../../command/member_table.ts";
import { SegmentedLog } from "../../log/segmented_log.ts";
import type { VerdictCommand } from "../../command/command.ts";
import type { Parked } from "../../node/apply/apply_queue.ts";
import { VerdictSearch } from "../../node/runaway/decision_search.ts";
import type { ApplyEntry } from "../../node/ports.ts";
import type { Clock } from "../../os/clock.ts";
import type { Entropy } from "../../os/entropy.ts";
import { type FileSystem, joinPath } from "../../os/files/file_system.ts";
import { readSmallFile, replaceSmallFile } from "../../os/files/small_file.ts";
import { decodeGenesis } from "../../command/genesis.ts";
import { encodeConfiguration, votersOnly } from "../../raft/membership/configuration.ts";
import { isExtensionsEntry } from "../../state_machine/extensions/extensions.ts";
import { refoundState } from "../../state_machine/storage/recovered_state.ts";
import type { Logger } from "../../telemetry/logger.ts";
import type { OpenedData } from "../data_directory/data_directory.ts";
import type { PeerPort } from "../peer_port.ts";

/** Between two rounds of telling the others. */
const TELL_MS = 200;
const CALL_TIMEOUT_MS = 2_000;

/** How long the others may take to come up in recovery. */
const RECOVERY_MS_MAX = 120_000;

/** A node that is left, as the operator lists it. */
export interface ListedPeer {
  readonly id: string;
  readonly address: string;
}

/** How far a node's log goes. */
export interface LogEnd {
  readonly name: string;
  readonly term: number;
  readonly index: number;
}

/** By which others are asked. */
export type RecoveryPort = Pick<PeerPort, "identity" | "call">;

/** What recovery works with. */
export interface RecoveryOptions {
  readonly path: string;
  readonly name: string;
  readonly raftAddress: string;
  readonly apiUrl: string;
  readonly sqliteLibrary: string | undefined;
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly logger: Logger;
  readonly stop: AbortSignal;
}

/** The list of an operator; undefined when there is none. @throws {FatalError} (1) when it cannot be used. */
export async function readPeersFile(
  fileSystem: FileSystem,
  dataDirectory: string,
): Promise<readonly ListedPeer[] | undefined> {
  const path = peersPath(dataDirectory);
  const text = await readSmallFile(fileSystem, path);
  if (text === undefined) return undefined;
  const peers = parsePeers(text);
  if (peers === undefined) {
    throw new FatalError(1, `Cannot use ${path}: it is no list of {"id": ..., "address": ...}`);
  }
  return peers;
}

function parsePeers(text: string): readonly ListedPeer[] | undefined {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
  if (!Array.isArray(value) || value.length === 0) return undefined;
  const peers: ListedPeer[] = [];
  for (const each of value) {
    const { id, address } = typeof each === "object" && each !== null ? each : {};
    if (typeof id !== "string" || typeof address !== "string") return undefined;
    peers.push({ id, address });
  }
  return peers;
}

/** Learns how far the others' logs go, and tells them of this one's. */
export class RecoveryRound {
  readonly #own: LogEnd;
  readonly #others: readonly ListedPeer[];
  readonly #known = new Map<string, LogEnd>();
  /** Those that have no data any more, since they wait for this node to go on. */
  readonly #joining = new Set<string>();

  constructor(options: { readonly own: LogEnd; readonly peers: readonly ListedPeer[] }) {
    this.#own = options.own;
    this.#others = options.peers.filter(({ id }) => id !== options.own.name);
  }

  /** Another node says how far its log goes. @throws {OperatingError} `bad_request`: it is not listed here. */
  hear(bytes: Uint8Array): void {
    const end = parseEnd(new TextDecoder().decode(bytes));
    if (!this.#others.some(({ id }) => id === end?.name) || end === undefined) {
      throw new OperatingError(
        "bad_request",
        `Cannot recover: ${end?.name ?? "whoever asks"} is not in peers.json here`,
      );
    }
    this.#known.set(end.name, end);
    this.#joining.delete(end.name);
  }

  /**
   * A node without data asks to join this one. If it is listed, it chose this one before this process began, and will
   * not say again how far its log went.
   */
  hearJoiner(name: string): void {
    this.#known.delete(name);
    this.#joining.add(name);
  }

  /**
   * Ends when all know of all, or when one of them has begun the new cluster already.
   * @returns the one that is furthest. @throws {FatalError} (1) when they do not come up in time.
   */
  async settle(
    port: RecoveryPort,
    { clock, stop }: Pick<RecoveryOptions, "clock" | "stop">,
  ): Promise<ListedPeer & { readonly isSelf: boolean }> {
    const untilMs = clock.monotonicMs() + RECOVERY_MS_MAX;
    const told = new Set<string>();
    while (!stop.aborted && clock.monotonicMs() < untilMs) {
      for (const peer of this.#others) {
        const outcome = await this.#tell(port, peer);
        if (outcome === "told") told.add(peer.id);
        else if (outcome === "founded") return { ...peer, isSelf: false };
      }
      const isComplete = this.#others.every(({ id }) =>
        this.#joining.has(id) || (told.has(id) && this.#known.has(id))
      );
      // Also when it is: what others are told last is still on its way, and none of them may wait for it in vain.
      await clock.sleep(TELL_MS);
      if (isComplete) return this.#furthest();
    }
    const missing = this.#others
      .filter(({ id }) => !this.#known.has(id) && !this.#joining.has(id)).map(({ id }) => id);
    throw new FatalError(
      1,
      `Cannot recover: ${
        missing.join(", ")
      } of peers.json did not come up; start all of them, or list only those left`,
    );
  }

  async #tell(port: RecoveryPort, peer: ListedPeer): Promise<"told" | "founded" | "missing"> {
    const options = { timeoutMs: CALL_TIMEOUT_MS };
    const genesis = new TextEncoder().encode(JSON.stringify(this.#own));
    const clusterId = port.identity.clusterId ?? new Uint8Array(INCARNATION_BYTES);
    try {
      await port.call<"form">(
        peer.address,
        { kind: "form", clusterId, genesis, nodeId: nodeId(0) },
        options,
      );
      return "told";
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      if (error.code !== "conflict") return "missing";
      await this.#assertFounded(port, peer);
      return "founded";
    }
  }

  /**
   * It is of another cluster: the new one, if it is whom the list means. Else this node's data must stay: the
   * address may be wrong, or this node's own.
   */
  async #assertFounded(port: RecoveryPort, { id, address }: ListedPeer): Promise<void> {
    let reason: string;
    try {
      const options = { timeoutMs: CALL_TIMEOUT_MS };
      const { identity } = await port.call<"identify">(address, { kind: "identify" }, options);
      if (identity.name === id && identity.clusterId !== undefined) return;
      reason = `${address} is ${identity.name}`;
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      reason = error.message;
    }
    throw new FatalError(1, `Cannot recover: ${id} of peers.json cannot be asked: ${reason}`);
  }

  #furthest(): ListedPeer & { readonly isSelf: boolean } {
    const ends = [this.#own, ...this.#known.values()].sort((left, right) =>
      right.term - left.term || right.index - left.index || (left.name < right.name ? -1 : 1)
    );
    const name = ends[0]?.name;
    const peer = this.#others.find(({ id }) => id === name);
    return peer === undefined
      ? { id: this.#own.name, address: "", isSelf: true }
      : { ...peer, isSelf: false };
  }
}

/** @returns undefined for what is none. */
function parseEnd(text: string): LogEnd | undefined {
  try {
    const { name, term, index } = Object(JSON.parse(text));
    const isEnd = typeof name === "string" && Number.isSafeInteger(term) &&
      Number.isSafeInteger(index);
    return isEnd ? { name, term, index } : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/** Begins the new cluster of this node alone, from all that its log holds; `data` is closed behind it. */
export async function refound(options: RecoveryOptions, data: OpenedData): Promise<void> {
  const { path, name, raftAddress, apiUrl, entropy, fileSystem, logger } = options;
  const { log, stateMachine } = data;
  await applyAll(data);
  const old = decodeGenesis(stateMachine.genesis);
  assert(old !== undefined, "refound: a state that does not say how its cluster began");
  const exported = await stateMachine.exportState();
  const { foreignKeys } = await stateMachine.stats();
  const clusterId = entropy.bytes(INCARNATION_BYTES);
  const incarnation = entropy.bytes(INCARNATION_BYTES);
  const id = nodeId(
    Math.max(log.identity.nodeId, ...old.members.members.map((row) => row.nodeId)) + 1,
  );
  const row = { nodeId: id, incarnation, name, raftAddress, apiUrl, isReadOnly: false };
  const configuration = encodeConfiguration(votersOnly([id]));
  const genesis = {
    configuration,
    members: { nextNodeId: id + 1, members: [row] },
    foreignKeys,
    softLimitSteps: old.softLimitSteps,
  };
  const folder = joinPath(path, "recovery");
  await removeFolder(folder);
  await fileSystem.makeDirectory(folder);
  await refoundState({
    from: exported.path,
    dataDirectory: folder,
    sqliteLibrary: options.sqliteLibrary,
    clusterId,
    genesis,
  });
  const { index, term, entryChain } = exported;
  const made = await SegmentedLog.create({
    fileSystem,
    directory: joinPath(folder, "log"),
    identity: { clusterId, nodeId: id, incarnation },
    marker: { index, term, entryChain, configuration, generation: 1 },
  });
  await made.close();
  await stateMachine.close();
  await log.close();
  fileSystem.createSync(joinPath(folder, READY)).close();
  await fileSystem.syncDirectory(folder);
  await finishRefounding(options);
  data.lock.release();
  logger.warn("A new cluster begins with this node alone", { index, cluster: clusterId.toHex() });
}

/** Whether a crash came before the last step: what the directory holds is then not what the next start goes on with. */
export async function isHalfRefounded(fileSystem: FileSystem, path: string): Promise<boolean> {
  return await fileSystem.exists(joinPath(joinPath(path, "recovery"), READY));
}

/**
 * The last step, gone on with after a crash. Without READY what a crash has left is removed: it can be as large as the
 * database. The caller holds the directory's lock.
 */
export async function finishRefounding(
  { path, fileSystem, clock }: Pick<RecoveryOptions, "path" | "fileSystem" | "clock">,
): Promise<void> {
  const folder = joinPath(path, "recovery");
  if (!(await isHalfRefounded(fileSystem, path))) return await removeFolder(folder);
  const archive = joinPath(path, `recovered-${clock.wallMs()}`);
  await fileSystem.makeDirectory(archive);
  for (const name of ["state", "log"]) {
    const made = joinPath(folder, name);
    // What was moved before a crash is not moved again.
    if (!(await fileSystem.exists(made))) continue;
    const present = joinPath(path, name);
    if (await fileSystem.exists(present)) await fileSystem.rename(present, joinPath(archive, name));
    await fileSystem.rename(made, present);
  }
  // Copied, not moved: whoever goes on here once more must still find that there is one.
  const next = await readSmallFile(fileSystem, joinPath(folder, PEERS_NAME));
  if (next === undefined) await retirePeersFile(fileSystem, path);
  else await replaceSmallFile(fileSystem, { path: peersPath(path), text: next });
  await fileSystem.syncDirectory(archive);
  await fileSystem.syncDirectory(path);
  // First of what goes, and durably: with it back, the next start would take its own list for the one that was used.
  fileSystem.removeSync(joinPath(folder, READY));
  await fileSystem.syncDirectory(folder);
  await removeFolder(folder);
}

/** Durable when it resolves: this node joins the one at `address`, and nobody else. */
export async function keepWinner(
  fileSystem: FileSystem,
  { path, address }: { readonly path: string; readonly address: string },
): Promise<void> {
  await replaceSmallFile(fileSystem, { path: winnerPath(path), text: address });
}

/** Where the node is that this one has to join; undefined when there is none. */
export async function readWinner(
  fileSystem: FileSystem,
  path: string,
): Promise<string | undefined> {
  return await readSmallFile(fileSystem, winnerPath(path));
}

/** This node is a member; durable when it resolves. */
export async function forgetWinner(fileSystem: FileSystem, path: string): Promise<void> {
  if (!(await fileSystem.exists(winnerPath(path)))) return;
  fileSystem.removeSync(winnerPath(path));
  await fileSystem.syncDirectory(joinPath(path, "raft"));
}

/** Renames the operator's list once it has been used. */
export async function retirePeersFile(fileSystem: FileSystem, path: string): Promise<void> {
  if (!(await fileSystem.exists(peersPath(path)))) return;
  const folder = joinPath(path, "raft");
  await fileSystem.rename(peersPath(path), joinPath(folder, "peers.info"));
  await fileSystem.syncDirectory(folder);
}

/** Exists in the folder `recovery` once that is complete: then its content replaces the old log and state. */
export const READY = "READY";

/** The operator's list; in the folder `recovery`, one for the next start. */
export const PEERS_NAME = "peers.json";

function winnerPath(dataDirectory: string): string {
  return joinPath(joinPath(dataDirectory, "raft"), "winner");
}

function peersPath(dataDirectory: string): string {
  return joinPath(joinPath(dataDirectory, "raft"), PEERS_NAME);
}

/** What the log holds behind the state becomes state, committed or not: that is what recovery means. */
async function applyAll({ log, stateMachine }: OpenedData): Promise<void> {
  for (;;) {
    const from = logIndex(stateMachine.applied.index + 1);
    if (from > log.lastIndex) return;
    const to = logIndex(log.lastIndex + 1);
    const entries = await log.read({ from, to, sizeBytesMax: APPLY_BATCH_BYTES_MAX });
    // What follows a change of extensions is run by other threads, and a suspect of a crash runs alone.
    const cut = entries.findIndex((entry) =>
      isExtensionsEntry(entry) || stateMachine.crashes.isSuspect(entry.index)
    );
    const batch = entries.slice(0, cut < 0 ? undefined : Math.max(cut, 1)).map(
      (entry): ApplyEntry => {
        // Members of the old cluster: nothing of them goes on.
        return { ...entry, format: undefined, configuration: undefined };
      },
    );
    const { parked, diskFull, mustDrain, appliedIndex } = await stateMachine.apply(batch);
    if (diskFull) throw new FatalError(74, "Cannot recover: the disk is full");
    if (parked !== undefined) stateMachine.verdict(await decide(parked, { log, stateMachine }));
    else assert(appliedIndex >= from || mustDrain === true, "applyAll: nothing was applied");
  }
}

/** The log's verdict holds, since clients may have been answered by it. Without one, this node decides alone. */
async function decide(
  parked: Parked,
  { log, stateMachine }: Pick<OpenedData, "log" | "stateMachine">,
): Promise<Parameters<OpenedData["stateMachine"]["verdict"]>[0]> {
  const { index } = parked;
  const logged = await new Promise<VerdictCommand | undefined>((onFound, onFatal) => {
    const mayObey = ({ verdict }: VerdictCommand): boolean =>
      verdict === "void" || !stateMachine.crashes.mayAbort(index);
    const onMissing = (): void => onFound(undefined);
    new VerdictSearch({ parked, log, mayObey, onFound, onMissing, onFatal }).advance(log.lastIndex);
  });
  if (logged !== undefined) return { ...logged, index };
  const { ended, reason } = await stateMachine.tryParked(index);
  return { index, verdict: ended ? "run" : "void", reason };
}

/** Removes a folder with all that is in it; one that is missing is fine. */
export async function removeFolder(path: string): Promise<void> {
  try {
    await Deno.remove(path, { recursive: true });
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
}
