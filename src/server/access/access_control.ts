/**
 * Keeps a node without users or token keys from serving the data of a cluster that has them. Each node
 * checks its own clients, so one such node would open the whole cluster.
 *
 * DATA_DIR/ACCESS_CONTROL exists once the node has had access control, or has found it on another member.
 * A node without that record asks the other members when it starts. A node that is already serving is left
 * alone, so that a rolling restart can turn access control on. `--no-auth` waives all of this.
 */
import { runInBackground } from "../../base/async/background.ts";
import { FatalError, unlessFailed } from "../../base/errors/errors.ts";
import { type FileSystem, joinPath } from "../../base/os/files/file_system.ts";
import { replaceSmallFile } from "../../base/os/files/small_file.ts";
import type { Config } from "../../config/config.ts";
import type { NodeObserver } from "../../node/member/node.ts";
import type { NodeStatus } from "../../node/member/status/node_status.ts";
import type { PeerStatus } from "../../transport/peer_status.ts";
import type { PeerPort } from "../network/peer_port.ts";

const RECORD_NAME = "ACCESS_CONTROL";

/** A member that does not respond delays a start by this much. */
const ASK_TIMEOUT_MS = 1_000;

const ADVICE = "start it with -auth or -auth-jwt-key-file like the other nodes, or with -no-auth " +
  "to give every client all data";

type Port = Pick<PeerPort, "call" | "peers" | "identity">;

interface Parts {
  readonly config: Pick<Config, "dataDirectory" | "http">;
  readonly fileSystem: FileSystem;
}

export function hasAccessControl({ http }: Pick<Config, "http">): boolean {
  return http.usersPath !== undefined || http.tokenKeysPath !== undefined;
}

/** Whether this node is open to all clients, although its operator has not asked for that. */
export function isOpenByDefault(config: Pick<Config, "http">): boolean {
  return !hasAccessControl(config) && !config.http.waivesAccessControl;
}

/** The error for the node `name`, which is open by default. */
export function joinRefusal(name: string): string {
  return `Cannot join: this cluster has access control, and ${name} has none; ${ADVICE}`;
}

/** @throws {FatalError} (2) if this node has had access control, and lacks it now. */
export async function assertAccessControlKept({ config, fileSystem }: Parts): Promise<void> {
  if (!isOpenByDefault(config) || !await fileSystem.exists(recordPath(config))) return;
  throw new FatalError(
    2,
    `Cannot start: the data in ${config.dataDirectory} has had access control, and this node has none; ${ADVICE}`,
  );
}

/** Makes the record match the flags. The data directory must be locked. */
export async function recordAccessControl(parts: Parts): Promise<void> {
  const { config, fileSystem } = parts;
  if (hasAccessControl(config)) return await writeRecord(parts);
  if (!config.http.waivesAccessControl || !await fileSystem.exists(recordPath(config))) return;
  await fileSystem.remove(recordPath(config));
  await fileSystem.syncDirectory(config.dataDirectory);
}

/** Whether a connected member has access control. One that does not respond counts as open. */
export async function hasControlledMember(port: Port): Promise<boolean> {
  const asked = port.peers().filter(isConnected).map((peer) => unlessFailed(ask(port, peer)));
  return (await Promise.all(asked)).includes(true);
}

interface MemberAccessCheckOptions extends Parts {
  readonly port: Port;
  readonly status: Pick<NodeStatus, "isReady">;
  readonly onFatal: (error: unknown) => void;
}

/**
 * The check of a node that is open by default. Members that are down at its start are asked once they
 * connect, until the node is ready.
 */
export class MemberAccessCheck implements NodeObserver {
  readonly #options: MemberAccessCheckOptions;
  /** The members that have no access control either. */
  readonly #open = new Set<number>();
  #state: "waiting" | "asking" | "done" = "waiting";

  constructor(options: MemberAccessCheckOptions) {
    this.#options = options;
  }

  /** Call before the node serves. @throws {FatalError} (2) if a member has access control. */
  askAll(): Promise<void> {
    return this.#ask(this.#options.port.peers());
  }

  onTick(): void {
    if (this.#state !== "waiting") return;
    const { port, status, onFatal } = this.#options;
    const peers = port.peers().filter((peer) => isConnected(peer) && !this.#open.has(peer.nodeId));
    if (peers.length > 0) runInBackground(this.#ask(peers), onFatal);
    else if (status.isReady) this.#state = "done";
  }

  async #ask(peers: readonly PeerStatus[]): Promise<void> {
    const { port } = this.#options;
    this.#state = "asking";
    const answers = await Promise.all(peers.map((peer) => unlessFailed(ask(port, peer))));
    const controlled = peers.find((_, at) => answers[at] === true);
    if (controlled !== undefined) {
      await writeRecord(this.#options);
      throw new FatalError(
        2,
        `Cannot start: the member at ${controlled.address} has access control, and this node has none; ${ADVICE}`,
      );
    }
    for (const { nodeId } of peers.filter((_, at) => answers[at] === false)) this.#open.add(nodeId);
    this.#state = "waiting";
  }
}

function isConnected({ control }: PeerStatus): boolean {
  return control.isConnected;
}

/**
 * Whether the member has access control; undefined if it does not say, or another node has its address.
 * @throws {OperatingError} if nothing responds there.
 */
async function ask(port: Port, { address, nodeId }: PeerStatus): Promise<boolean | undefined> {
  const options = { timeoutMs: ASK_TIMEOUT_MS };
  const response = await port.call<"identify">(address, { kind: "identify" }, options);
  const { clusterId, nodeId: found } = response.identity;
  if (found !== nodeId || clusterId?.toHex() !== port.identity.clusterId?.toHex()) return undefined;
  return response.hasAccessControl;
}

async function writeRecord({ config, fileSystem }: Parts): Promise<void> {
  const path = recordPath(config);
  // An earlier process may have crashed before the name was durable.
  if (await fileSystem.exists(path)) await fileSystem.syncDirectory(config.dataDirectory);
  else await replaceSmallFile(fileSystem, { path, text: "" });
}

function recordPath({ dataDirectory }: Parts["config"]): string {
  return joinPath(dataDirectory, RECORD_NAME);
}
