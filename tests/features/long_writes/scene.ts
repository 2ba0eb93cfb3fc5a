/**
 * A cluster for the tests of long writes (A4), with writes that last as long as a test wants. Its
 * extension provides:
 *
 *   tally(folder)   appends a byte to the file in `folder` that is named after the process id
 *   waiting(path)   true, after a millisecond, while the file does not exist
 */
import { doesNotMatch, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import {
  eventually,
  execute,
  get,
  type Member,
  STEADY_LEADER,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { compileSource } from "../../support/test_extension.ts";

const CODE = `
#include <stdio.h>
#include <unistd.h>
#include "sqlite3ext.h"
SQLITE_EXTENSION_INIT1
static void tally(sqlite3_context *context, int count, sqlite3_value **values) {
  char *path = sqlite3_mprintf("%s/%d", sqlite3_value_text(values[0]), (int)getpid());
  FILE *file = fopen(path, "a");
  sqlite3_free(path);
  if (!file || fputc('x', file) == EOF || fclose(file)) sqlite3_result_error(context, "tally", -1);
}
static void waiting(sqlite3_context *context, int count, sqlite3_value **values) {
  usleep(1000);
  sqlite3_result_int(context, access((const char *)sqlite3_value_text(values[0]), F_OK) != 0);
}
int sqlite3_probe_init(sqlite3 *db, char **error, const sqlite3_api_routines *api) {
  SQLITE_EXTENSION_INIT2(api);
  sqlite3_create_function(db, "tally", 1, SQLITE_UTF8, 0, tally, 0, 0);
  return sqlite3_create_function(db, "waiting", 1, SQLITE_UTF8, 0, waiting, 0, 0);
}
`;

/** Inserts a row, which an abort must take back, and then never ends. */
export const ENDLESS: readonly unknown[] = [
  ["INSERT INTO t VALUES(?)", "secret"],
  "INSERT INTO t WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c) SELECT max(x) FROM c",
];

/** The response of GET /running-write. */
export interface Shown {
  readonly index: number;
  readonly sql: string;
  readonly state: string;
  readonly elapsed_seconds: number;
  readonly limit_seconds: number | null;
}

/** A cluster with a table `t` that holds the row "first". */
export class Scene implements AsyncDisposable {
  readonly #folder: TemporaryFolder;
  readonly cluster: TestCluster;

  constructor(folder: TemporaryFolder, cluster: TestCluster) {
    this.#folder = folder;
    this.cluster = cluster;
  }

  static async start(size: number, flags: readonly string[] = []): Promise<Scene> {
    const folder = new TemporaryFolder();
    const extension = ["--extensions-path", compileSource(`${folder.path}/probe`, CODE)];
    const cluster = await TestCluster.start(size, {
      flags: [...STEADY_LEADER, ...extension, ...flags],
    });
    const scene = new Scene(folder, cluster);
    try {
      const leader = await cluster.leader();
      const isCurrent = async (): Promise<boolean> =>
        await get(leader, "/status?key=cluster.feature_level") ===
        await get(leader, "/status?key=build.feature_level");
      await eventually(isCurrent, "the feature level of this build");
      const setup = ["CREATE TABLE t(a)", "INSERT INTO t VALUES('first')", "SELECT waiting('/')"];
      doesNotMatch(await execute(leader, setup), /error/);
      return scene;
    } catch (error) {
      await scene[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** The leader and the two followers of a cluster of three. */
  async roles(): Promise<[Member, Member, Member]> {
    const leader = await this.cluster.leader();
    return [leader, ...this.cluster.others(leader) as [Member, Member]];
  }

  /** Inserts the row "gated" once `open` is called. It uses almost no CPU, so it is not abortable. */
  get gated(): string {
    return `INSERT INTO t WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x FROM c
      WHERE waiting('${this.#folder.path}/gate')) SELECT 'gated' FROM c GROUP BY x`;
  }

  open(): void {
    Deno.writeTextFileSync(`${this.#folder.path}/gate`, "");
  }

  /** A statement whose runs `runsOn` counts. */
  get tally(): string {
    return `SELECT tally('${this.#folder.path}')`;
  }

  runsOn({ node }: Member): number {
    return Deno.statSync(`${this.#folder.path}/${node.pid}`).size;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster[Symbol.asyncDispose]();
    this.#folder[Symbol.dispose]();
  }
}

export async function shownOn(member: Member): Promise<Shown | null> {
  return JSON.parse(await get(member, "/running-write"));
}

/** Waits until all members run one long write at the same time. @returns its index. */
export async function untilRunning(members: readonly Member[]): Promise<number> {
  let indexes: (number | undefined)[] = [];
  await eventually(async () => {
    const all = await Promise.all(members.map(shownOn));
    indexes = all.map((shown) => shown?.state === "running" ? shown.index : undefined);
    return indexes.every((index) => index !== undefined && index === indexes[0]);
  }, "a long write on all members");
  return indexes[0] ?? 0;
}

/** Sends DELETE /running-write. @returns the status and the body. */
export async function cancel({ node }: Member, query = ""): Promise<[number, string]> {
  const response = await fetch(`${node.url}/running-write${query}`, { method: "DELETE" });
  return [response.status, await response.text()];
}

/** Adds the row `last`, and checks that each member's own replica then has exactly these rows. */
export async function assertReplicas(
  members: readonly Member[],
  before: readonly string[],
  last: string,
): Promise<void> {
  doesNotMatch(
    await execute(members[0] as Member, [["INSERT INTO t VALUES(?)", last]]),
    /error|leader/,
  );
  for (const member of members) {
    const rows = (): Promise<string> => values(member, "SELECT a FROM t ORDER BY rowid", "none");
    await eventually(async () => (await rows()).includes(last), `${last} on ${member.name}`);
    strictEqual(await rows(), JSON.stringify([...before, last].map((row) => [row])), member.name);
  }
}
