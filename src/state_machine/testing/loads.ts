/** Runs the threads of a load on files, without a node. */
import { logIndex, term } from "../../base/names/ids.ts";
import { FEATURE_LEVEL } from "../../command/feature_level.ts";
import { NO_MEMBERS } from "../../command/member_table.ts";
import type { ResultFormat } from "../../command/request.ts";
import { Connection } from "../../sqlite/connection.ts";
import {
  type TemporaryFolder,
  testLibrary,
  testLibraryLocation,
} from "../../sqlite/testing/fixtures.ts";
import type { ReadValue } from "../../sqlite/values.ts";
import { fillState } from "../startup/restore_state.ts";
import { prepareOnThread } from "../main/load/load_threads.ts";
import { JobControl, type PrepareJob, type PrepareReply } from "../channels/prepare_messages.ts";
import { createInitialState } from "../startup/initial_state.ts";
import { generationPath } from "../shared/files/state_folders.ts";
import { CLUSTER_ID, CONFIGURATION, createTestState, TestWriter } from "./fixtures.ts";

export function prepare(
  path: string,
  { control = new JobControl(), script }: {
    readonly control?: JobControl | undefined;
    readonly script?: PrepareJob["script"];
  } = {},
): Promise<PrepareReply> {
  return prepareOnThread({
    library: testLibraryLocation(),
    path,
    script,
    control: control.memory,
  });
}

/** Runs a script on a new state, to which one write with the statements `before` was applied. */
export async function runOnState(
  folder: TemporaryFolder,
  sql: string | Uint8Array,
  { before = [], format = 0, control }: {
    readonly before?: readonly string[];
    readonly format?: ResultFormat;
    readonly control?: JobControl;
  } = {},
): Promise<{ readonly path: string; readonly reply: PrepareReply }> {
  const path = folder.file(crypto.randomUUID());
  createTestState(path);
  if (before.length > 0) {
    using writer = TestWriter.reopen(path);
    writer.run(before);
  }
  const script = { path: `${path}.sql`, format };
  Deno.writeFileSync(script.path, typeof sql === "string" ? new TextEncoder().encode(sql) : sql);
  return { path, reply: await prepare(path, { control, script }) };
}

/** Founds a cluster in `folder`/data from the file. @returns its state file. */
export async function restore(
  folder: TemporaryFolder,
  from: string,
): Promise<string> {
  const place = { dataDirectory: folder.file("data"), sqliteLibrary: undefined };
  const members = { configuration: CONFIGURATION, members: NO_MEMBERS };
  const snapshotPoint = await createInitialState({
    ...{ ...place, identity: { clusterId: CLUSTER_ID }, index: logIndex(1), term: term(1) },
    genesis: {
      ...members,
      featureLevel: FEATURE_LEVEL,
      foreignKeys: true,
      softLimitSteps: 100_000_000,
    },
  });
  const { generation } = await fillState({ ...place, snapshotPoint, from, extensions: "" });
  return generationPath({ ...place, generation });
}

export function rowsOf(path: string, sql: string): ReadValue[][] {
  using connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
  return connection.query(sql);
}
