/**
 * Repeats every kind of work for which a running node starts and ends a thread, and checks by /proc that
 * none leaves a descriptor or a thread behind.
 */
import { match, rejects, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { DAMAGES, fileOf } from "../databases/damaged_files.ts";
import { Tenants } from "../databases/tenants.ts";
import {
  eventually,
  execute,
  get,
  type Member,
  metric,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
} from "../../support/cluster.ts";
import { listDescriptors, listThreads, openFilesMax, waitUntil } from "./process_figures.ts";

/** Deno keeps the event loop of the Worker that has run last, until another one runs. */
const ENDED_LOOPS_MAX = 1;
/** The writer, a reader, two HTTP threads, and one each for digests, frequent scans and the history's folder. */
const LASTING_WORKERS = 7;
const DELETED_FILE = /\/dust-cluster-.* \(deleted\)$/;
const BODY_BYTES_MAX = 10_000;
/** SQL of over `BODY_BYTES_MAX` runs on a thread of its own. */
const PADDING = "UPDATE t SET a = a;".repeat(1000);
const ENDLESS =
  "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n";

const countWorkers = ({ node }: Member) =>
  listThreads(node.pid).filter((name) => name.startsWith("worker-")).length;

/** Every event loop has one eventfd. The main thread has a loop, and so has each Worker. */
function countEndedLoops(member: Member): number {
  const loops = listDescriptors(member.node.pid).filter((target) => target.includes("[eventfd]"));
  return loops.length - 1 - countWorkers(member);
}

/** The leader is in memory, and the follower on disk. */
function jobsOf(leader: Member, follower: Member): Record<string, () => Promise<unknown>> {
  const api = new Tenants(leader.node, {});
  const backUp = async (path: string) => {
    const response = await api.fetch(`GET ${path}`);
    strictEqual(response.status, 200);
    return await response.bytes();
  };
  const load = async (prefix: string, body: BodyInit, signal: AbortSignal | null = null) => {
    const init = { method: "POST", body, signal };
    return await (await fetch(`${leader.node.url}${prefix}/db/load`, init)).text();
  };
  const reload = async (prefix: string) => {
    strictEqual(await load(prefix, await backUp(`${prefix}/db/backup`)), '{"results":[]}');
    // After a load, this stores a base or the database's copy.
    await api.json("POST /history/flush");
  };
  return {
    "backups": async () => {
      for (const query of ["", "?fmt=sql", "?vacuum&compress", "?fmt=tar"]) {
        await backUp(`/db/backup${query}`);
      }
      await backUp("/d/acme/db/backup");
    },
    "snapshots": async () => {
      await mustExecute(leader, ["UPDATE t SET a = random()"]);
      match(await api.send("POST /snapshot"), /^200/);
    },
    "forks and drops": async () => {
      await api.manage("acme/fork/copy");
      await api.json("DELETE /v1/namespaces/copy");
    },
    "loads of a named database": () => reload("/d/other"),
    "loads of large SQL": async () => match(await load("/d/other", PADDING), /"rows_affected"/),
    "failed loads": async () => {
      const file = (await backUp("/db/backup")).fill(0xab, 4096);
      match(await load("", file), /it is corrupt/);
      match(await load("", `${PADDING} DELETE FROM missing;`), /no such table/);
    },
    "canceled loads": async () => {
      const client = new AbortController();
      const loading = rejects(load("", `${PADDING} ${ENDLESS};`, client.signal));
      const stage = () => get(leader, "/status?key=store.load.stage");
      await eventually(async () => await stage() === '"running"', "the load");
      client.abort();
      await loading;
      await eventually(async () => await stage() !== '"running"', "the end of the load");
    },
    "healings": async () => {
      await new Tenants(follower.node, {}).rows("acme");
      const before = await metric(follower, "dust_databases_healed_total");
      DAMAGES.missing(fileOf(follower, 1));
      await eventually(async () => {
        await api.write("acme", "UPDATE t SET a = random()");
        return await metric(follower, "dust_databases_healed_total") > before;
      }, "healing");
    },
    // Each replaces the writer, the readers and the thread for digests.
    "loads of the default database": async () => {
      await mustExecute(leader, ["INSERT INTO t VALUES(datetime('now'))"]);
      match(await execute(leader, [ENDLESS], "?db_timeout=50ms"), /execute timeout/);
      await reload("");
    },
    // They have run beside the other jobs.
    "scans": async () => {
      for (const member of [leader, follower]) {
        await eventually(async () => await metric(member, "dust_state_scans_total") > 2, "scans");
      }
    },
    // The further readers end when they are idle.
    "long queries": () =>
      Promise.all([1, 2, 3].map(async () => {
        match(
          await api.send("POST /db/query?db_timeout=400ms", [ENDLESS]),
          /query timeout|deadline exceeded/,
        );
      })),
  };
}

Deno.test("no job of a thread leaves a descriptor or a thread behind", async (t) => {
  using folder = new TemporaryFolder();
  await using cluster = await TestCluster.start(2, {
    flags: [
      ...[...STEADY_LEADER, "--scrub-int=100ms", `--http-max-body=${BODY_BYTES_MAX}`],
      ...["--http-threads=2", "--history", folder.file("history")],
    ],
    flagsOf: (number) => number === 2 ? ["--on-disk"] : [],
  });
  const [leader, follower] = cluster.members as [Member, Member];
  await mustExecute(leader, ["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]);
  for (const name of ["acme", "other"]) await new Tenants(leader.node, {}).create(name);

  for (const [name, run] of Object.entries(jobsOf(leader, follower))) {
    await t.step(name, async () => {
      for (let count = 0; count <= ENDED_LOOPS_MAX; count++) await run();
      for (const member of cluster.members) {
        await waitUntil(
          () => countEndedLoops(member) <= ENDED_LOOPS_MAX,
          () => `${member.name} has the descriptors of ${countEndedLoops(member)} ended threads`,
        );
      }
    });
  }

  await t.step("idle threads end, and no connection to a replaced file is left", async () => {
    for (const member of cluster.members) {
      const { pid } = member.node;
      const hasDeleted = () => listDescriptors(pid).some((path) => DELETED_FILE.test(path));
      await waitUntil(
        () =>
          countWorkers(member) <= LASTING_WORKERS && countEndedLoops(member) <= ENDED_LOOPS_MAX &&
          !hasDeleted(),
        () => [...listThreads(pid), ...listDescriptors(pid)].join("\n"),
      );
    }
  });

  await t.step("the metrics have the kernel's figures", async () => {
    const { pid } = leader.node;
    strictEqual(await metric(leader, "process_max_fds"), openFilesMax(pid));
    await eventually(
      async () => await metric(leader, "process_open_fds") === listDescriptors(pid).length,
      "the same count",
    );
  });
});
