/** Damaged and outdated pages on one member of a cluster, case by case. */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { rowsOf } from "../../../src/state_machine/testing/loads.ts";
import { fileOf } from "../databases/damaged_files.ts";
import { Tenants } from "../databases/tenants.ts";
import {
  eventually,
  type Member,
  metric,
  STEADY_LEADER,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import {
  everywhere,
  handOverTo,
  liveFile,
  meddle,
  QUARANTINED,
  replicaFacts,
  tryHandOver,
  untilRenewed,
} from "../../support/diverging.ts";
import { HranaStream } from "../../support/hrana_stream.ts";
import { dustWith } from "../../support/process.ts";
import { download } from "../../harnesses/damage/bank.ts";
import { PlainSqlite } from "../../harnesses/damage/plain_file.ts";
import {
  filesIn,
  flipBit,
  flipText,
  overwrite,
  RottingDisk,
} from "../../harnesses/damage/rotting_disk.ts";

const FLAGS = ["--on-disk", "--scrub-int=1h", ...STEADY_LEADER];
const BALANCE = "SELECT a FROM t";
const RIGHT = '[["balance 1000"]]';

const api = ({ node }: Member) => new Tenants(node, {});

async function startThree(environment = {}) {
  const cluster = await TestCluster.start(0, { flags: FLAGS });
  for (const name of ["n1", "n2", "n3"]) await cluster.add(name, [], environment);
  const members = cluster.members as [Member, Member, Member];
  await api(members[0]).manage("acme/create");
  for (const name of ["default", "acme"]) {
    await api(members[0]).write(name, "CREATE TABLE t(a); INSERT INTO t VALUES('balance 1000')");
  }
  return { cluster, members };
}

async function whileStopped(cluster: TestCluster, member: Member, work: () => unknown) {
  await values(member, BALANCE);
  await member.node.stop("SIGTERM");
  await work();
  await cluster.restart(member);
}

function untilIntact(member: Member): Promise<void> {
  return eventually(async () => {
    const answers = [
      await values(member, BALANCE, "none"),
      await metric(member, "dust_state_damaged"),
    ];
    return answers.join() === `${RIGHT},0` && (await replicaFacts(member)).state === "ok";
  }, `${member.name} to heal`);
}

Deno.test("a member with a damaged page gives right answers, and heals without an exit (S7)", async (test) => {
  const { cluster, members: [member, other] } = await startThree();
  await using _ = cluster;
  const query = async (name: string) => strictEqual(await api(member).rows(name), "balance 1000");
  const fork = async (name: string) => {
    const copy = crypto.randomUUID();
    await api(member).manage(`${name}/fork/${copy}`);
    await query(copy);
  };
  const uses = {
    "a query of a follower": query,
    "a query of the leader": query,
    "a write on a follower": (name: string) =>
      api(other).write(name, "UPDATE t SET a = 'balance ' || (substr(a, 9) + 0)"),
    "a transaction on the leader": async (name: string) => {
      const attempt = () =>
        new HranaStream({ url: `${member.node.url}/d/${name}` })
          .attempt("BEGIN IMMEDIATE", BALANCE, "COMMIT");
      const first = await attempt();
      // If a background check has met the damage first, the transaction has waited for the healing.
      const healed = name === "default"
        ? /re-seeded from/
        : /re-seeded from|Fetched .* database=acme/;
      if (!first.includes("balance 1000")) {
        match(first, /The transaction was rolled back[^}]*"SQLITE_BUSY"/);
      } else await eventually(() => healed.test(member.node.log()), `the healing of ${name}`);
      match(await attempt(), /balance 1000/);
    },
    "a fork on a follower": fork,
    "a fork on a follower that is in quarantine already": async (name: string) => {
      if (name === "default") {
        await query(name);
        await eventually(() => /it is quarantined/.test(member.node.log()), "the quarantine");
      }
      await fork(name);
    },
    "a fork on the leader": fork,
    "a backup of the leader": async (name: string) => {
      const response = await api(member).fetch(`GET /d/${name}/db/backup`);
      ok(response.ok, response.ok ? "" : await response.text());
      using plain = new PlainSqlite(await response.bytes());
      deepStrictEqual(plain.rows(BALANCE), [["balance 1000"]]);
    },
  };
  for (const [what, use] of Object.entries(uses)) {
    await test.step(what, async () => {
      // The default database comes last, because its healing replaces all.
      await whileStopped(cluster, member, async () => {
        for (const path of [await liveFile(member), fileOf(member, 1)]) flipText(path, "1000");
      });
      for (const name of ["acme", "default"]) {
        const [leader, heir] = [await cluster.leader(), what.endsWith("leader") ? member : other];
        if (leader !== heir) await handOverTo(leader, heir);
        await use(name);
      }
      await untilIntact(member);
      deepStrictEqual(await everywhere(cluster, BALANCE), new Set([RIGHT]));
      strictEqual(member.node.ended(), undefined);
    });
  }
});

Deno.test("a query of a damaged leader outwaits a handover that stalls (S7)", async () => {
  const { cluster, members: [member, frozen] } = await startThree();
  await using _ = cluster;
  // The restart moves the row from the WAL to the file, and empties the caches.
  await whileStopped(cluster, member, () => {});
  const current = await cluster.leader();
  if (current !== member) await handOverTo(current, member);
  await values(member, BALANCE);
  // The check at the start must not find the damage.
  await sleep(1_000);
  flipText(fileOf(member, 1), "1000");
  Deno.kill(frozen.node.pid, "SIGSTOP");
  try {
    const handover = tryHandOver(member, frozen);
    await sleep(100);
    strictEqual(await api(member).rows("acme"), "balance 1000");
    strictEqual(await handover, false);
  } finally {
    Deno.kill(frozen.node.pid, "SIGCONT");
  }
});

Deno.test("a damaged leader hands over while a damaged follower waits for a copy (V2)", async () => {
  const { cluster, members: [leader, follower, good] } = await startThree();
  await using _ = cluster;
  for (const member of [leader, follower]) {
    await whileStopped(cluster, member, async () => flipText(await liveFile(member), "1000"));
  }
  const current = await cluster.leader();
  if (current !== leader) await handOverTo(current, leader);
  await api(follower).send("GET /db/query?level=none&q=SELECT+a+FROM+t");
  for (const member of [follower, leader]) await untilIntact(member);
  strictEqual(await cluster.leader(), good);
});

Deno.test("a member starts and heals whatever is damaged in its own files (V2)", async (test) => {
  using disk = new RottingDisk();
  const { cluster, members: [, member] } = await startThree(disk.environment);
  await using _ = cluster;
  const named = (pattern: RegExp) =>
    filesIn(member.dataDirectory).filter((path) => pattern.test(path));
  const damages = {
    "the header": async () => overwrite(await liveFile(member), 0, new Uint8Array(512)),
    "the schema": async () => flipText(await liveFile(member), "sqlite_dust_state"),
    "a missing database": async () => rmSync(await liveFile(member)),
    "the catalog": () => named(/catalog/).forEach((path) => flipBit(path, 40)),
    "the record of the build": () => flipText(`${member.dataDirectory}/state/sqlite`, "3.5"),
    "the list of poison entries": () => {
      const path = `${member.dataDirectory}/state/poison`;
      writeFileSync(path, "1000000 unapplied\n");
      disk.failReads(path, 0, 512);
    },
    "the health record": () => flipText(`${member.dataDirectory}/state/replica`, "cleanIndex"),
  };
  for (const [what, damage] of Object.entries(damages)) {
    await test.step(what, async () => {
      await api(member).write("acme", "UPDATE t SET a = a");
      await whileStopped(cluster, member, damage);
      await untilIntact(member);
      strictEqual(await api(member).rows("acme"), "balance 1000");
      match(await api(member).send("GET /nodes"), /"n1".*"n2".*"n3"/);
    });
  }
  await handOverTo(await cluster.leader(), member);
  // A node gives its genesis to those that join.
  strictEqual(await values(await cluster.add("n4"), BALANCE), RIGHT);
});

Deno.test("a member without its database and one good member are a majority (V2)", async () => {
  const { cluster, members: [good, member, lost] } = await startThree();
  await using _ = cluster;
  const path = await liveFile(member);
  await values(member, BALANCE);
  for (const each of [lost, member, good]) await each.node.stop("SIGKILL");
  for (const suffix of ["", "-wal"]) rmSync(path + suffix, { force: true });
  await Promise.all([cluster.restart(good), cluster.restart(member)]);
  await untilIntact(member);
  await api(member).write("acme", "UPDATE t SET a = 'balance 2000'");
  strictEqual(await api(good).rows("acme"), "balance 2000");
});

Deno.test("a WAL that has lost frames after a checkpoint is not taken for an earlier state (S7)", async () => {
  const { cluster, members: [first, member] } = await startThree();
  await using _ = cluster;
  for (const name of ["default", "acme"]) {
    await api(first).write(name, "CREATE TABLE counter(n); INSERT INTO counter VALUES(0)");
    await api(member).rows(name);
  }
  const paths = [await liveFile(member), fileOf(member, 1)];
  const ends = paths.map((path) => Deno.statSync(`${path}-wal`).size);
  for (const name of ["default", "acme"]) await api(first).write(name, "CREATE TABLE later(a)");
  await api(member).rows("acme");
  for (const path of paths) rowsOf(path, "PRAGMA wal_checkpoint(PASSIVE)");
  await member.node.stop("SIGKILL");
  for (const [at, path] of paths.entries()) flipBit(`${path}-wal`, Number(ends[at]) - 100);
  await cluster.restart(member);
  await untilIntact(member);
  strictEqual(member.node.log().match(/its WAL has lost frames/g)?.length, 2);
  strictEqual(await api(member).rows("acme"), "balance 1000");
});

Deno.test("a leader with an outdated page and its copy do not outvote the good member (V4)", async () => {
  const { cluster, members: [leader, good, replaced] } = await startThree();
  await using _ = cluster;
  const path = await liveFile(leader);
  const [[root] = []] = rowsOf(
    path,
    "SELECT rootpage FROM sqlite_schema WHERE name = 't'",
  ) as unknown[][];
  const at = (Number(root) - 1) * 4096;
  rowsOf(path, "PRAGMA wal_checkpoint(TRUNCATE)");
  const outdated = readFileSync(path).subarray(at, at + 4096);
  await api(leader).write("default", "UPDATE t SET a = 'balance 2000'");
  await values(good, BALANCE);
  // No comparison can decide while only the leader and its copy run.
  for (const member of [good, replaced]) await member.node.stop("SIGTERM");
  rowsOf(path, "PRAGMA wal_checkpoint(TRUNCATE)");
  await leader.node.stop("SIGKILL");
  overwrite(path, at, outdated);
  // It lacks a file, so it gets a copy of all.
  writeFileSync(await liveFile(replaced), "");
  await Promise.all([cluster.restart(leader), cluster.restart(replaced)]);
  await eventually(async () => await values(replaced, BALANCE, "none") === RIGHT, "the copy");
  await cluster.restart(good);
  await handOverTo(await cluster.leader(), replaced);
  await eventually(async () => await metric(good, "dust_replica_undecided") === 1, "a dispute");
  strictEqual((await replicaFacts(replaced)).is_unconfirmed_copy, true);
  strictEqual(await values(good, BALANCE, "none"), '[["balance 2000"]]');
  ok(!good.node.log().includes(QUARANTINED));
  const status = (...flags: string[]) => dustWith({ DUST_HOST: good.node.url }, "status", ...flags);
  const { code, stderr } = await status("--wait", "--wait-timeout=3s");
  strictEqual(code, 1);
  match(stderr, /gave up .*the replicas differ/);
  match((await status()).stdout, /^ALARM on node n\d: the replicas differ/m);
});

Deno.test("a read replica that differs does not stop a voter and its two copies (V4)", async () => {
  await using cluster = await TestCluster.start(1, { flags: [...FLAGS, "--on-divergence=stop"] });
  const [first] = cluster.members as [Member];
  const replica = await cluster.add("app", ["--raft-non-voter"]);
  await api(first).write("default", "CREATE TABLE t(a); INSERT INTO t VALUES('balance 1000')");
  const body = await (await api(first).fetch("GET /db/backup")).bytes();
  ok(await download(`${first.node.url}/db/load`, { method: "POST", body }));
  await values(replica, BALANCE);
  await meddle(replica, "UPDATE t SET a = 'balance 9000'");
  const copies = [await cluster.add("n2"), await cluster.add("n3")];
  await handOverTo(first, copies[0] as Member);
  await untilRenewed(replica, BALANCE);
  deepStrictEqual(await everywhere(cluster, BALANCE), new Set([RIGHT]));
});

Deno.test("members that all descend from one copy outvote one that differs later (V4)", async () => {
  await using cluster = await TestCluster.start(1, { flags: FLAGS });
  const [first] = cluster.members as [Member];
  await api(first).write("default", "CREATE TABLE t(a); INSERT INTO t VALUES('balance 1000')");
  // The log before a load is deleted, so new members get a snapshot.
  const body = await (await api(first).fetch("GET /db/backup")).bytes();
  ok(await download(`${first.node.url}/db/load`, { method: "POST", body }));
  const copies = [await cluster.add("n2"), await cluster.add("n3")];
  const record = Deno.readTextFileSync(`${copies[1]?.dataDirectory}/state/replica`);
  ok(JSON.parse(record).cleanIndex > 0, "It has replayed the log instead");
  await handOverTo(first, copies[0] as Member);
  for (const member of copies) {
    await eventually(async () => !(await replicaFacts(member)).is_unconfirmed_copy, "a comparison");
  }
  await meddle(first, "UPDATE t SET a = 'balance 9000'");
  await untilRenewed(first, BALANCE);
  deepStrictEqual(await everywhere(cluster, BALANCE), new Set([RIGHT]));
});
