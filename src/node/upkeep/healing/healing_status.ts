/** What operators see of the databases that are damaged or missing on this node (healing, V3). */
import { DEFAULT_NAME, noCopyText } from "../../../base/names/named_database.ts";
import type { Logger } from "../../../base/telemetry/logger.ts";
import type { StatusTree } from "../../../base/telemetry/status_tree.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { DatabaseFault, NamedList } from "../../ports/named_databases.ts";
import type { HealingEvent } from "./healer.ts";

const LISTED_MAX = 100;

/** The faults of the named databases, after that of the default one. */
export function allFaults(named: NamedList): readonly DatabaseFault[] {
  const { cause, isHealing } = named.defaultDamage;
  if (cause === undefined) return named.faults();
  return [
    { id: DEFAULT_DATABASE, name: DEFAULT_NAME, cause, hasNoCopy: !isHealing },
    ...named.faults(),
  ];
}

/** For /status, by name. */
export function faultsStatus(faults: readonly DatabaseFault[]): StatusTree {
  return Object.fromEntries(
    faults.slice(0, LISTED_MAX).map(({ name, cause, hasNoCopy }) => [
      name,
      hasNoCopy
        ? { state: "no_good_copy", cause, advice: noCopyText(name) }
        : { state: "healing", cause },
    ]),
  );
}

/** One line for alarms; undefined without a fault. */
export function faultsText([first, ...others]: readonly DatabaseFault[]): string | undefined {
  return first &&
    `database ${first.name}: ${first.cause}${
      others.length > 0 ? ` (and ${others.length} more)` : ""
    }`;
}

export function logHealing(
  logger: Logger,
  { kind, name: database = "(a new fork)", detail }: HealingEvent,
): void {
  switch (kind) {
    case "damaged":
      return logger.error(
        "A database's file is damaged or missing; the other databases stay in service",
        { database, cause: detail },
      );
    case "healed":
      return logger.warn("Fetched a database's file from another member", {
        database,
        member: detail,
      });
    case "failed":
      return logger.warn("Cannot fetch a database's file from another member yet", {
        database,
        reason: detail,
      });
    case "no_copy":
      return logger.error(noCopyText(database), { database });
  }
}
