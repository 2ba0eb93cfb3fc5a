/**
 * Keeps a node that runs alone from becoming a second database beside the cluster that it belongs in (M7).
 *
 * There are two kinds of evidence. The members of a cluster keep calling the address of one that is
 * down, so a node that has lost its data hears from them. And the flags of a node may name another
 * cluster than that of its data.
 *
 * DATA_DIR/CALLED records the first kind, with the caller's address, because the callers may be down at
 * the next start.
 */
import { FatalError, unlessFailed } from "../../base/errors/errors.ts";
import { isSameIdentity } from "../../command/member_table.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import { readSmallFile, replaceSmallFile } from "../../base/os/files/small_file.ts";
import { isLoopback } from "../../config/address.ts";
import { readAncestors } from "../../data_directory/ancestry.ts";
import { CALLED_FILE, type OpenedData } from "../../data_directory/data_directory.ts";
import { inspectLoneMember } from "../../data_directory/lone_member.ts";
import type { Discovery } from "../../services/discovery/discovery.ts";
import { HANDSHAKE_TIMEOUT_MS, LOOPBACK_PROBE_MS, REDIAL_MS_MAX } from "../../transport/limits.ts";
import type { RemoteIdentity } from "../../transport/peer_identity.ts";
import type { PeerPort } from "../network/peer_port.ts";
import { type ClusterBootstrapOptions, hasProposed } from "./cluster_bootstrap.ts";

/**
 * How long a former peer takes to connect. The time for loopback passes while the node starts.
 * Elsewhere, an attempt to reach a machine that was off must time out first.
 */
const CONNECT_MS_MAX = {
  loopback: 4 * LOOPBACK_PROBE_MS,
  network: HANDSHAKE_TIMEOUT_MS + REDIAL_MS_MAX,
};

/** The first connection only opens the port, so its sender must dial again. */
const REDIAL_WAIT_MS = 1.25 * REDIAL_MS_MAX;

const PROBE_TIMEOUT_MS = 2_000;

interface Parts extends Pick<ClusterBootstrapOptions, "config" | "fileSystem" | "clock" | "stop"> {
  readonly discovery: Discovery;
  readonly sqliteLibrary: string | undefined;
}

/** One per start of a node. */
export class SecondClusterGuard {
  readonly #parts: Parts;
  readonly #path: string;
  #listening: { readonly port: PeerPort; readonly untilMs: number } | undefined;
  /** Rejects once the call is recorded. */
  #refusal: Promise<never> | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#path = joinPath(parts.config.dataDirectory, CALLED_FILE);
  }

  /** Call before an empty node founds a cluster alone. @throws {FatalError} (2) if it was called earlier. */
  async listen(port: PeerPort): Promise<void> {
    const { config, clock } = this.#parts;
    await this.#assertNotCalled();
    if (!port.openOnFirstConnection()) return;
    const waitMs = CONNECT_MS_MAX[isLoopback(config.raft.advertised) ? "loopback" : "network"];
    this.#listening = { port, untilMs: clock.monotonicMs() + waitMs };
  }

  /** Call before the node serves. Waits until former peers have had the time to call. @throws as `onCalled` */
  async untilUncalled(): Promise<void> {
    if (this.#listening === undefined) return;
    const [{ clock }, { port, untilMs }] = [this.#parts, this.#listening];
    await clock.sleep(Math.max(0, untilMs - clock.monotonicMs()));
    if (await port.untilOpened()) await clock.sleep(REDIAL_WAIT_MS);
    await this.#refusal;
  }

  /**
   * A member of another cluster has called this node, the only member that its own has ever had.
   * @throws {FatalError} (2) unless the data here continues that cluster, as after a quorum recovery.
   */
  async onCalled(caller: RemoteIdentity, clusterId: Uint8Array | undefined): Promise<void> {
    if (clusterId !== undefined && !await this.#isForeign(caller, clusterId)) return;
    const record = { path: this.#path, text: caller.raftAddress };
    await (this.#refusal ??= replaceSmallFile(this.#parts.fileSystem, record).then(() => {
      throw this.#calledBy(caller.raftAddress);
    }));
  }

  /**
   * Decides whether the node may serve its data. `openPort` is called if other nodes must be asked.
   * @returns false if that data is an unused cluster of one, in place of which the node must join another.
   * @throws {FatalError} (2)
   */
  async mayServe(data: OpenedData, openPort: () => PeerPort): Promise<boolean> {
    const { config, discovery, fileSystem, sqliteLibrary } = this.#parts;
    const { clusterId } = data.log.identity;
    const place = { path: config.dataDirectory, clusterId };
    const mayJoin = discovery.isConfigured && !await hasProposed(fileSystem, place);
    const lone = mayJoin ? await inspectLoneMember(data, sqliteLibrary) : undefined;
    const isFounder = lone?.isOnlyEver === true && (await this.#ancestors(clusterId)).length === 0;
    const isToldToJoin = isFounder &&
      (config.cluster.join.length > 0 || await fileSystem.exists(this.#path));
    if (isToldToJoin && !lone.mayHaveUserData) return false;
    if (isToldToJoin && config.cluster.join.length > 0 && await fileSystem.exists(this.#path)) {
      throw new FatalError(
        2,
        "Cannot join: this node has stored data while it ran alone, which the cluster does not have. " +
          `To save it, delete ${this.#path}, start without -join and with another -raft-addr, and run dust backup. ` +
          `To join, move ${config.dataDirectory} aside`,
      );
    }
    await this.#assertNotCalled();
    if (lone === undefined) return true;
    const conflict = await this.#findConflict(openPort(), { clusterId, needsAnswer: isToldToJoin });
    if (conflict === undefined || !lone.mayHaveUserData) return conflict === undefined;
    throw new FatalError(
      2,
      `Cannot start: ${config.dataDirectory} holds the data of a cluster of its own, and ${conflict}. ` +
        "To serve this data, or to save it with dust backup, start without -join and -disco-mode. " +
        "To join, move the data directory aside",
    );
  }

  /** Asks the nodes that the flags name. Empty ones, and this one itself, may be about to form its cluster. */
  async #findConflict(
    port: PeerPort,
    { clusterId, needsAnswer }: { readonly clusterId: Uint8Array; readonly needsAnswer: boolean },
  ): Promise<string | undefined> {
    const { config: { cluster }, discovery, clock, stop } = this.#parts;
    for (let round = 1;; round++) {
      const addresses = await unlessFailed(discovery.find()) ?? [];
      const asked = addresses.map((address) =>
        unlessFailed(port.identify(address, { timeoutMs: PROBE_TIMEOUT_MS }))
      );
      const found = (await Promise.all(asked)).filter((each) => each !== undefined);
      for (const each of found) {
        if (await this.#isForeign(each, clusterId)) {
          return `${each.name} at ${each.raftAddress} belongs to another cluster`;
        }
      }
      if (found.length > 0 || !needsAnswer) return undefined;
      if (round >= cluster.joinAttempts || stop.aborted) return "no node of -join responds";
      await clock.sleep(cluster.joinIntervalMs);
    }
  }

  async #isForeign({ clusterId: other }: RemoteIdentity, own: Uint8Array): Promise<boolean> {
    return other !== undefined && !isSameIdentity(other, own) &&
      !(await this.#ancestors(own)).includes(other.toHex());
  }

  #ancestors(clusterId: Uint8Array): Promise<readonly string[]> {
    const { config: { dataDirectory: path }, fileSystem } = this.#parts;
    return readAncestors(fileSystem, { path, clusterId: clusterId.toHex() });
  }

  async #assertNotCalled(): Promise<void> {
    const address = await readSmallFile(this.#parts.fileSystem, this.#path);
    if (address !== undefined) throw this.#calledBy(address);
  }

  #calledBy(address: string): FatalError {
    return new FatalError(
      2,
      `Cannot run alone: the cluster of the node at ${address} has a member at this node's address, ` +
        `so this node would be a second database. To take that member's place, add -join ${address}. ` +
        `To run alone, stop that cluster or choose another -raft-addr, and delete ${this.#path}`,
    );
  }
}
