/** The two threads that turn a file into the database, for a load or a restore. */
import { runOnThread } from "../../../base/os/deno_worker_thread.ts";
import type { install, InstallJob, InstallReply } from "../../jobs/load/install_worker.ts";
import type { PrepareJob, PrepareReply } from "../../channels/prepare_messages.ts";
import type { Logger } from "../../../base/telemetry/logger.ts";
import type { prepare } from "../../jobs/load/prepare_worker.ts";

export const PREPARE_WORKER: URL = new URL("../../jobs/load/prepare_worker.ts", import.meta.url);
export const INSTALL_WORKER: URL = new URL("../../jobs/load/install_worker.ts", import.meta.url);

/** @throws {OperatingError} which says what is wrong with the file. */
export function prepareOnThread(job: PrepareJob): Promise<PrepareReply> {
  return runOnThread<typeof prepare>(PREPARE_WORKER, job);
}

/** @throws {OperatingError} no generation is left then. */
export function installOnThread(job: InstallJob): Promise<InstallReply> {
  return runOnThread<typeof install>(INSTALL_WORKER, job);
}

export function logWrongIndexes(logger: Logger | undefined, { notes }: PrepareReply): void {
  for (const note of notes) logger?.warn("A loaded database had a wrong index", { note });
}
