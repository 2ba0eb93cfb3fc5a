/** The components that exist before the node does, and outlive a node that rejoins (M4). */
import type { Config } from "../../config/config.ts";
import type { Discovery } from "../../services/discovery/discovery.ts";
import type { RequestRouter } from "../../node/requests/request_router.ts";
import type { NodeIdentity } from "../../node/upkeep/status/store_status.ts";
import type { DenoClock } from "../../base/os/deno_clock.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import type { FileSystem } from "../../base/os/files/file_system.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import type { Access } from "../access/access.ts";
import type { Registration } from "../bootstrap/registration.ts";
import type { OpenHistory } from "../services/history.ts";
import type { Build } from "../../transport/fingerprint.ts";

export interface ProcessParts {
  readonly config: Config;
  readonly identity: NodeIdentity;
  readonly access: Access;
  readonly discovery: Discovery;
  /** The same object as `discovery` if nodes register in etcd or Consul; otherwise undefined. */
  readonly registration: Registration | undefined;
  readonly database: RequestRouter;
  readonly fileSystem: FileSystem;
  readonly entropy: Entropy;
  readonly clock: DenoClock;
  readonly logger: Logger;
  /** Aborted when the process receives a stop signal. */
  readonly stop: AbortSignal;
  /** Path of the SQLite library that this process uses. */
  readonly sqliteLibrary: string;
  readonly build: Build;
  /** The configured SQLite extensions, in the format of command/extension_list.ts. */
  readonly extensions: string;
  /** Undefined without `-history`. */
  readonly openHistory: OpenHistory | undefined;
}

/** Resolves when the process receives a stop signal. */
export function untilStopped(stop: AbortSignal): Promise<undefined> {
  return new Promise((resolve) => {
    if (stop.aborted) resolve(undefined);
    else stop.addEventListener("abort", () => resolve(undefined), { once: true });
  });
}
