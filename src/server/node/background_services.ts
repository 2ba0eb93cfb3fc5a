/**
 * The services that use the database as a client does: CDC, maintenance and automatic backups. Each
 * runs until the stop signal, and is restarted after a bug.
 */
import type { AutoBackup } from "../../services/backup/auto_backup.ts";
import { assert } from "../../base/errors/assert.ts";
import { requestFailure } from "../../base/errors/internal_errors.ts";
import type { OlderCopy } from "../../data_directory/older_copy.ts";
import type { ChangeFeed } from "../../services/cdc/change_feed.ts";
import type { AdminPort } from "../../api/http/shared/database_port.ts";
import { MaintenanceScheduler } from "../../services/maintenance/scheduler.ts";
import { type ProcessParts, untilStopped } from "./process_parts.ts";
import { MaintainedDatabase } from "../services/maintenance.ts";

/** How long an automatic backup waits for this node to apply all acknowledged writes. */
export const CATCH_UP_MS_MAX = 30_000;

const SERVICE_RESTART_MS = 10_000;

type Tools = Pick<ProcessParts, "config" | "database" | "clock" | "logger" | "stop">;

interface Services {
  readonly changes?: ChangeFeed | undefined;
  readonly backups?: AutoBackup | undefined;
  readonly maintenance: MaintenanceScheduler;
}

/** One per process. */
export class BackgroundServices {
  /** For /status and /metrics, which must have them even if the node is ready before they start. */
  readonly services: Services;
  /** Each resolves when its service has stopped. */
  readonly ends: Partial<Record<keyof Services, Promise<void>>> = {};
  readonly #tools: Tools;

  constructor(tools: Tools, services: Omit<Services, "maintenance">) {
    this.#tools = tools;
    const { config, clock, logger } = tools;
    const maintenance = new MaintenanceScheduler({ ...config.maintenance, clock, logger });
    this.services = { ...services, maintenance };
  }

  startChanges(olderCopy: Pick<OlderCopy, "isKnown">): void {
    const feed = this.services.changes;
    if (feed === undefined) return;
    const { status, writes, stateMachine } = this.#tools.database.require();
    this.ends.changes = this.#keepRunning((stop) =>
      feed.run({
        clusterId: status.clusterId.toHex(),
        isOlderCopy: () => olderCopy.isKnown,
        appliedIndex: () => status.isLeader && status.isReady ? status.appliedIndex : undefined,
        retainAfter: (deliveredIndex) =>
          writes.writeCommand({ kind: "keep_changes", deliveredIndex }),
        read: async (request) => {
          const outcome = await stateMachine.readers.changes(request);
          assert(outcome.kind === "answer", "BackgroundServices: changes turned into a write");
          return { payload: await new Response(outcome.results).text(), index: outcome.index };
        },
      }, stop)
    );
  }

  /** @param openedMs the time of the last write before the node started. */
  startMaintenance(openedMs: number): void {
    const scheduler = this.services.maintenance;
    const source = new MaintainedDatabase(this.#tools.database);
    this.ends.maintenance = this.#keepRunning((stop) => scheduler.run(source, { openedMs, stop }));
  }

  startBackups(admin: Pick<AdminPort, "backup">): void {
    const { backups } = this.services;
    if (backups === undefined) return;
    const { status, writes, stateMachine } = this.#tools.database.require();
    this.ends.backups = this.#keepRunning((stop) =>
      backups.run({
        clusterId: status.clusterId.toHex(),
        nowMs: () => writes.timeMs,
        term: () => status.term,
        unavailable: () => stateMachine.named.faults().map(({ name }) => name),
        writtenIndex: async () => {
          if (!status.isLeader || !status.isReady) return undefined;
          return Math.max(
            (await stateMachine.stats()).lastWriteIndex,
            stateMachine.named.lastIndex,
          );
        },
        backup: (request) =>
          admin.backup(
            { ...request, isWhole: true },
            { isStale: false, timeoutMs: CATCH_UP_MS_MAX },
          ),
      }, stop)
    );
  }

  /** Never rejects. */
  async #keepRunning(run: (stop: AbortSignal) => Promise<void>): Promise<void> {
    const { clock, stop } = this.#tools;
    while (!stop.aborted) {
      try {
        return await run(stop);
      } catch (error) {
        requestFailure(error);
      }
      await Promise.race([clock.sleep(SERVICE_RESTART_MS), untilStopped(stop)]);
    }
  }
}
