/**
 * An empty database with which a node starts if it cannot open its own. The node then still votes and
 * stores entries, until it is re-seeded (V2). Nothing reads it or is applied to it. The damaged files stay as they
 * are, so the next start makes a new one.
 */
import { parseEntryChain } from "../../../base/checksums/entry_chain.ts";
import { FEATURE_LEVEL_FIRST } from "../../../command/feature_level.ts";
import type { SnapshotPoint } from "../../../node/ports/log.ts";
import { joinPath } from "../../../base/os/files/file_system.ts";
import { Connection } from "../../../sqlite/connection.ts";
import type { Library } from "../../../sqlite/library.ts";
import { createState, firstRecord, readState } from "../../system_tables/state_record.ts";
import { livePath, makeFolder, makeIncomingFolder } from "../../shared/files/state_folders.ts";

/** It has the position and the voters of the log's snapshot, but no member table. @returns its path. */
export function createPlaceholder(
  library: Library,
  { dataDirectory, clusterId, point }: {
    readonly dataDirectory: string;
    readonly clusterId: Uint8Array;
    readonly point: SnapshotPoint;
  },
): string {
  const folder = joinPath(makeIncomingFolder(dataDirectory), "placeholder");
  makeFolder(folder);
  using connection = Connection.open(library, { path: livePath(folder), mode: "create" });
  connection.exec("PRAGMA synchronous=OFF");
  const position = {
    appliedIndex: point.index,
    appliedTerm: point.term,
    entryChain: parseEntryChain(point.entryChain),
    lastTimeMs: 0,
    logClockMs: 0,
    featureLevel: FEATURE_LEVEL_FIRST,
  };
  createState(connection, {
    record: firstRecord(position, { clusterId, foreignKeys: false }),
    identity: { clusterId, configuration: point.configuration },
  });
  return connection.path;
}

/** A placeholder has none, so it comes from the file that replaces it. */
export function readGenesis(library: Library, path: string): Uint8Array {
  using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
  return readState(connection).identity.genesis;
}
