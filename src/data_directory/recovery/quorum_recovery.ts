/**
 * Quorum recovery (M3): rebuilds a cluster that has permanently lost its majority.
 *
 * The operator puts DATA_DIR/raft/peers.json on each surviving node:
 * `[{"id": name, "address": "host:port"}, ...]`. These nodes exchange their last log positions. The
 * most up-to-date one, the winner, applies its whole log and creates a single-node cluster with a
 * new id. The others archive their data and join it as new members. Unlisted nodes still belong to
 * the old cluster and are rejected. A listed node without data asks all listed nodes to admit it,
 * which also tells them not to wait for its log position.
 *
 * Every step is crash-safe. The winner prepares DATA_DIR/recovery and changes nothing else until
 * the file READY exists there; from then on, any start completes the switch. The others keep the
 * winner's address in DATA_DIR/raft/winner until they are members, so that they never create a
 * cluster of their own. Once used, peers.json is renamed to peers.info.
 */
import { rm } from "node:fs/promises";
import { assert } from "../../base/errors/assert.ts";
import { FatalError, OperatingError } from "../../base/errors/errors.ts";
import { nodeId } from "../../base/names/ids.ts";
import { unlessInvalidJson } from "../../base/formats/json_syntax.ts";
import {
  InvalidSettingsError,
  parseSettings,
  type SettingsFile,
} from "../../base/formats/settings_file.ts";
import { INCARNATION_BYTES } from "../../command/member_table.ts";
import { SegmentedLog } from "../../log/segmented_log.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import { type FileSystem, joinPath } from "../../base/os/files/file_system.ts";
import {
  readSmallFile,
  readSmallFileBytes,
  replaceSmallFile,
} from "../../base/os/files/small_file.ts";
import { decodeGenesis } from "../../command/genesis.ts";
import { encodeConfiguration, votersOnly } from "../../raft/membership/configuration.ts";
import { onStartupThread } from "../../state_machine/startup/startup_thread.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import type { OpenedData } from "../data_directory.ts";
import { recordPredecessor } from "../ancestry.ts";
import type { PeerNetwork } from "../../transport/peer_network.ts";
import { replayLog, type ReplayOptions } from "./replay.ts";

/** The interval between rounds of sending this node's log position. */
const EXCHANGE_INTERVAL_MS = 200;
const CALL_TIMEOUT_MS = 2_000;

/** How long to wait for the other listed nodes to start. */
const RECOVERY_MS_MAX = 120_000;

/** An entry of peers.json. */
export interface ListedPeer {
  readonly id: string;
  readonly address: string;
  /** `non_voter`: the node joins the new cluster as a read replica. */
  readonly isReadOnly?: boolean;
}

/** The term and index of a node's last log entry. */
export interface LogEnd {
  readonly name: string;
  readonly term: number;
  readonly index: number;
  /** A read replica wins only if its log is newer than that of every voter. */
  readonly isReadOnly?: boolean;
}

/** How a node that does not create the new cluster joins it. */
export interface Winner {
  /** The winner's Raft address; for a node without data, those of all other listed nodes. */
  readonly addresses: readonly string[];
  /** Whether this node joins as a read replica. */
  readonly isReadOnly: boolean;
}

/** The last line of raft/winner on a node that joins as a read replica. */
const NON_VOTER_LINE = "non_voter";

export type RecoveryPort = Pick<PeerNetwork, "identity" | "call">;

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

/** Reads raft/peers.json; undefined if it does not exist. @throws {FatalError} (1) if invalid. */
export async function readPeersFile(
  fileSystem: FileSystem,
  dataDirectory: string,
  warn: (message: string) => void = () => undefined,
): Promise<readonly ListedPeer[] | undefined> {
  const path = peersPath(dataDirectory);
  const content = await readSmallFileBytes(fileSystem, path);
  return content && parseSettings({ subject: path, content, warn }, peersOf);
}

function peersOf({ json, fields }: SettingsFile): readonly ListedPeer[] {
  if (!Array.isArray(json) || json.length === 0) {
    throw new InvalidSettingsError('expected a list of {"id": ..., "address": ...}');
  }
  return json.map((entry, at) => {
    const place = `entry ${at + 1}`;
    const { id, address, non_voter: isReadOnly } = fields(entry, place, [
      "id",
      "address",
      "non_voter",
    ]);
    if (typeof id === "string" && typeof address === "string") {
      return { id, address, ...(isReadOnly === true ? { isReadOnly } : {}) };
    }
    const key = typeof id === "string" ? "address" : "id";
    throw new InvalidSettingsError(`${place}: "${key}" must be a string, in double quotes`);
  });
}

/** Exchanges log positions with the other listed nodes to determine the winner. */
export class RecoveryRound {
  readonly #own: LogEnd;
  readonly #others: readonly ListedPeer[];
  readonly #known = new Map<string, LogEnd>();
  /** Nodes that have already archived their data and are waiting to join this one. */
  readonly #joining = new Set<string>();

  constructor(options: { readonly own: LogEnd; readonly peers: readonly ListedPeer[] }) {
    this.#own = options.own;
    this.#others = options.peers.filter(({ id }) => id !== options.own.name);
  }

  /** Records a peer's log position. @throws {OperatingError} `bad_request` if it is not listed. */
  onReport(bytes: Uint8Array): void {
    const end = parseEnd(new TextDecoder().decode(bytes));
    if (!this.#others.some(({ id }) => id === end?.name) || end === undefined) {
      throw new OperatingError(
        "bad_request",
        `Cannot recover: ${end?.name ?? "the caller"} is not in this node's peers.json`,
      );
    }
    this.#known.set(end.name, end);
    this.#joining.delete(end.name);
  }

  /**
   * Records a join request from a node without data. If it is listed, it chose this node as the
   * winner before this process started, and will not send its log position again.
   */
  recordJoiner(name: string): void {
    this.#known.delete(name);
    this.#joining.add(name);
  }

  /**
   * Resolves when all positions have been exchanged, or a peer has already created the new cluster.
   * @returns the winner. @throws {FatalError} (1) if the listed nodes do not start in time.
   */
  async settle(
    port: RecoveryPort,
    { clock, stop }: Pick<RecoveryOptions, "clock" | "stop">,
  ): Promise<ListedPeer & { readonly isSelf: boolean }> {
    const untilMs = clock.monotonicMs() + RECOVERY_MS_MAX;
    const told = new Set<string>();
    while (!stop.aborted && clock.monotonicMs() < untilMs) {
      for (const peer of this.#others) {
        const outcome = await this.#sendPosition(port, peer);
        if (outcome === "told") told.add(peer.id);
        else if (outcome === "founded") return { ...peer, isSelf: false };
      }
      const isComplete = this.#others.every(({ id }) =>
        this.#joining.has(id) || (told.has(id) && this.#known.has(id))
      );
      // Sleep even when complete: the last responses are still in flight, and peers wait for them.
      await clock.sleep(EXCHANGE_INTERVAL_MS);
      if (isComplete) return this.#furthest();
    }
    const missing = this.#others
      .filter(({ id }) => !this.#known.has(id) && !this.#joining.has(id)).map(({ id }) => id);
    throw new FatalError(
      1,
      `Cannot recover: ${
        missing.join(", ")
      } in peers.json did not start; start all listed nodes, or list only the surviving ones`,
    );
  }

  async #sendPosition(
    port: RecoveryPort,
    peer: ListedPeer,
  ): Promise<"told" | "founded" | "missing"> {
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
      await this.#assertIsWinner(port, peer);
      return "founded";
    }
  }

  /**
   * A peer of another cluster is the winner only if it is the node that peers.json names. Otherwise
   * this node must keep its data: the address may be wrong, or may be this node's own.
   */
  async #assertIsWinner(port: RecoveryPort, { id, address }: ListedPeer): Promise<void> {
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
    throw new FatalError(1, `Cannot recover: cannot verify ${id} from peers.json: ${reason}`);
  }

  #furthest(): ListedPeer & { readonly isSelf: boolean } {
    const ends = [this.#own, ...this.#known.values()].sort((left, right) =>
      right.term - left.term || right.index - left.index ||
      Number(left.isReadOnly === true) - Number(right.isReadOnly === true) ||
      (left.name < right.name ? -1 : 1)
    );
    const name = ends[0]?.name;
    const peer = this.#others.find(({ id }) => id === name);
    return peer === undefined
      ? { id: this.#own.name, address: "", isSelf: true }
      : { ...peer, isSelf: false };
  }
}

/** @returns undefined if `text` is malformed. */
function parseEnd(text: string): LogEnd | undefined {
  const { name, term, index, isReadOnly } = Object(unlessInvalidJson(text));
  const isEnd = typeof name === "string" && Number.isSafeInteger(term) &&
    Number.isSafeInteger(index);
  return isEnd ? { name, term, index, isReadOnly: isReadOnly === true } : undefined;
}

/** Creates a new single-node cluster from every entry in this node's log, and closes `data`. */
export async function createRecoveredCluster(
  options: RecoveryOptions & Pick<ReplayOptions, "maxWriteMs">,
  data: OpenedData,
): Promise<void> {
  const { path, name, raftAddress, apiUrl, entropy, fileSystem, logger } = options;
  const { log, stateMachine } = data;
  await replayLog({ ...data, clock: options.clock, maxWriteMs: options.maxWriteMs });
  const old = decodeGenesis(stateMachine.genesis);
  assert(old !== undefined, "createRecoveredCluster: the database has no readable genesis");
  const exported = await stateMachine.exportState();
  const { foreignKeys } = await stateMachine.stats();
  const clusterId = entropy.bytes(INCARNATION_BYTES);
  const incarnation = entropy.bytes(INCARNATION_BYTES);
  const id = nodeId(
    Math.max(log.identity.nodeId, ...old.members.members.map((row) => row.nodeId)) + 1,
  );
  const row = { nodeId: id, incarnation, name, raftAddress, apiUrl, isReadOnly: false };
  const configuration = encodeConfiguration(votersOnly([id]));
  // The founding level is kept: it decides whether streams begin with foreign keys on (F4).
  const members = { nextNodeId: id + 1, members: [row] };
  const genesis = { ...old, configuration, members, foreignKeys };
  const folder = joinPath(path, "recovery");
  await removeFolder(folder);
  await fileSystem.makeDirectory(folder);
  await onStartupThread("createRecoveredState", {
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
    snapshotPoint: { index, term, entryChain, configuration, generation: 1 },
  });
  await made.close();
  const created = { path, clusterId: clusterId.toHex() };
  await recordPredecessor(fileSystem, created, log.identity.clusterId.toHex());
  await stateMachine.close();
  await log.close();
  fileSystem.createSync(joinPath(folder, READY)).close();
  await fileSystem.syncDirectory(folder);
  await finishRecovery(options);
  data.lock.release();
  logger.warn("Quorum recovery created a new cluster with this node as its only member", {
    index,
    cluster: clusterId.toHex(),
  });
}

/** Whether a crash interrupted the switch. If so, the next start replaces log/ and state/. */
export async function hasUnfinishedRecovery(
  fileSystem: FileSystem,
  path: string,
): Promise<boolean> {
  return await fileSystem.exists(joinPath(joinPath(path, "recovery"), READY));
}

/**
 * Switches to the recovered log and database; resumable after a crash. Without READY it deletes the
 * partial work instead, which can be as large as the database. The caller holds the directory lock.
 */
export async function finishRecovery(
  { path, fileSystem, clock }: Pick<RecoveryOptions, "path" | "fileSystem" | "clock">,
): Promise<void> {
  const folder = joinPath(path, "recovery");
  if (!(await hasUnfinishedRecovery(fileSystem, path))) return await removeFolder(folder);
  const archive = joinPath(path, `recovered-${clock.wallMs()}`);
  await fileSystem.makeDirectory(archive);
  for (const name of ["state", "log"]) {
    const made = joinPath(folder, name);
    // Already moved before a crash.
    if (!(await fileSystem.exists(made))) continue;
    const present = joinPath(path, name);
    if (await fileSystem.exists(present)) await fileSystem.rename(present, joinPath(archive, name));
    await fileSystem.rename(made, present);
  }
  // Copied, not moved: a repeat of this step after a crash must still find the file.
  const next = await readSmallFile(fileSystem, joinPath(folder, PEERS_NAME));
  if (next === undefined) await retirePeersFile(fileSystem, path);
  else await replaceSmallFile(fileSystem, { path: peersPath(path), text: next });
  await fileSystem.syncDirectory(archive);
  await fileSystem.syncDirectory(path);
  // Remove READY first, and durably. If it reappeared, the next start would retire a new peers.json
  // as if it had been used.
  fileSystem.removeSync(joinPath(folder, READY));
  await fileSystem.syncDirectory(folder);
  await removeFolder(folder);
}

/** Durably records that this node must join the winner and no other node. */
export async function saveWinner(
  fileSystem: FileSystem,
  { path, addresses, isReadOnly }: Winner & { readonly path: string },
): Promise<void> {
  const text = [...addresses, ...(isReadOnly ? [NON_VOTER_LINE] : [])].join("\n");
  await replaceSmallFile(fileSystem, { path: winnerPath(path), text });
}

/** The winner that this node must join, if any. */
export async function readWinner(
  fileSystem: FileSystem,
  path: string,
): Promise<Winner | undefined> {
  const lines = (await readSmallFile(fileSystem, winnerPath(path)))?.split("\n");
  if (lines === undefined) return undefined;
  const addresses = lines.filter((line) => line !== NON_VOTER_LINE);
  return { addresses, isReadOnly: lines.includes(NON_VOTER_LINE) };
}

/** Durably deletes the winner's address once this node is a member. */
export async function deleteWinner(fileSystem: FileSystem, path: string): Promise<void> {
  if (!(await fileSystem.exists(winnerPath(path)))) return;
  fileSystem.removeSync(winnerPath(path));
  await fileSystem.syncDirectory(joinPath(path, "raft"));
}

/** Renames peers.json to peers.info once it has been used. */
export async function retirePeersFile(fileSystem: FileSystem, path: string): Promise<void> {
  if (!(await fileSystem.exists(peersPath(path)))) return;
  const folder = joinPath(path, "raft");
  await fileSystem.rename(peersPath(path), joinPath(folder, "peers.info"));
  await fileSystem.syncDirectory(folder);
}

/** Marks DATA_DIR/recovery as complete: its contents must replace the old log and database. */
export const READY = "READY";

/** The operator's list of nodes. In DATA_DIR/recovery, it is the list for the next start. */
export const PEERS_NAME = "peers.json";

function winnerPath(dataDirectory: string): string {
  return joinPath(joinPath(dataDirectory, "raft"), "winner");
}

function peersPath(dataDirectory: string): string {
  return joinPath(joinPath(dataDirectory, "raft"), PEERS_NAME);
}

/** Removes a directory recursively. A missing directory is not an error. */
export async function removeFolder(path: string): Promise<void> {
  await rm(path, { recursive: true, force: true });
}
