/** A cluster that uses indexes a second time never resumes a stream of changes at one from before. */
import { match, rejects, strictEqual } from "node:assert/strict";
import { cpSync } from "node:fs";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually } from "../../support/cluster.ts";
import { ChangeReceiver } from "../../support/fakes/change_receiver.ts";
import { startNode, type TestNode } from "../../support/process.ts";
import { Subscriber } from "../../support/subscriber.ts";
import { Tenants } from "../databases/tenants.ts";

const RETENTION = "--changes-retention=1h";
const NEEDS_CLUSTER = /400 .*restored or recovered.*pass the cluster/;
const OLDER_COPY = /409 .*older copy.*quorum recovery/;

interface Position {
  readonly since: number;
  readonly cluster: string;
}

async function createTables(node: TestNode): Promise<void> {
  await new Tenants(node).write("default", "CREATE TABLE t(a)");
  await new Tenants(node).create("a");
}

async function positionOf(node: TestNode, name = "default"): Promise<Position> {
  const read = await new Tenants(node).json(`GET /d/${name}/db/query?state_index&q=SELECT+1`);
  return { since: read.state_index, cluster: read.cluster };
}

/** Writes to each database in turn, until the log is past `index`. */
async function writePast(node: TestNode, index: number, names: readonly string[]): Promise<void> {
  for (let last = 0; last <= index;) {
    for (const name of names) last = await new Tenants(node).write(name, "INSERT INTO t VALUES(1)");
  }
}

/** @returns a subscriber's position after writes that the next start lacks. */
async function writeLost(node: TestNode): Promise<Position> {
  await writePast(node, (await positionOf(node)).since + 20, ["a", "default"]);
  return await positionOf(node);
}

async function firstLine(url: string, headers: Record<string, string> = {}) {
  using subscriber = await Subscriber.open(url, { headers });
  return await subscriber.text();
}

/** The old position is refused in every form, and a new one works. */
async function assertNewCluster(node: TestNode, old: Position, names: readonly string[]) {
  await writePast(node, old.since, names);
  for (const name of names) {
    const url = `${node.url}/d/${name}/db/changes`;
    await rejects(firstLine(`${url}?since=${old.since}`), NEEDS_CLUSTER);
    await rejects(firstLine(url, { "last-event-id": `${old.since}` }), NEEDS_CLUSTER);
    const oldId = { "last-event-id": `${old.since}@${old.cluster}` };
    await rejects(firstLine(url, oldId), /400 .*another cluster/);

    const { since, cluster } = await positionOf(node, name);
    const index = await new Tenants(node).write(name, "INSERT INTO t VALUES('next')");
    using resumed = await Subscriber.open(`${url}?since=${since}&cluster=${cluster}`);
    strictEqual((await resumed.write()).index, index);
    const events = { accept: "text/event-stream" };
    const id = (await firstLine(url, events))?.slice("id: ".length) ?? "";
    strictEqual(await firstLine(url, { ...events, "last-event-id": id }), `id: ${id}`);
  }
}

for (const [file, names] of [["one.sqlite", ["default"]], ["all.tar", ["default", "a"]]] as const) {
  Deno.test(`since is refused without cluster after an --auto-restore of ${file}`, async () => {
    using folder = new TemporaryFolder();
    await using lost = await startNode({ flags: [RETENTION] });
    await createTables(lost);
    await new Tenants(lost).dust(
      `backup ${names.length > 1 ? "--all" : "--db default"} ${folder.file(file)}`,
    );
    const old = await writeLost(lost);
    await lost.stop("SIGKILL");
    const restore = { version: 1, type: "file", sub: { dir: folder.path, name: file } };
    Deno.writeTextFileSync(folder.file("restore.json"), JSON.stringify(restore));
    await using node = await startNode({
      flags: [RETENTION, "--auto-restore", folder.file("restore.json")],
    });
    await assertNewCluster(node, old, names);
    await using joined = await startNode({
      nodeId: "2",
      flags: [RETENTION, "--join", node.raftAddress],
    });
    await rejects(firstLine(`${joined.url}/db/changes?since=${old.since}`), NEEDS_CLUSTER);
  });
}

for (const evidence of ["history", "memory"]) {
  Deno.test(`since is refused on an older copy that the ${evidence} reveals, until a recovery`, async () => {
    using folder = new TemporaryFolder();
    const [dataDirectory, copy, ram, history] = ["data", "copy", "ram", "history"]
      .map((name) => folder.file(name)) as [string, string, string, string];
    for (const path of [ram, history]) Deno.mkdirSync(path, { mode: 0o700 });
    await using receiver = new ChangeReceiver();
    const flags = [RETENTION, "--ram-dir", ram, "--cdc-config", `http://${receiver.address}`];
    if (evidence === "history") flags.push("--on-disk");
    const start = ({ hasHistory } = { hasHistory: evidence === "history" }) =>
      startNode({ dataDirectory, flags: [...flags, ...hasHistory ? ["--history", history] : []] });

    await using first = await start();
    await createTables(first);
    await first.stop("SIGTERM");
    cpSync(dataDirectory, copy, { recursive: true });
    await using second = await start();
    const old = await writeLost(second);
    // A clean stop leaves nothing in memory.
    await second.stop(evidence === "memory" ? "SIGKILL" : "SIGTERM");
    Deno.removeSync(dataDirectory, { recursive: true });
    Deno.renameSync(copy, dataDirectory);
    if (evidence === "memory") {
      await rejects(start(), /durable entries are missing/);
      Deno.removeSync(ram, { recursive: true });
      Deno.mkdirSync(ram, { mode: 0o700 });
    }

    const assertRefused = async ({ url }: TestNode) => {
      for (const name of ["default", "a"]) {
        const since = `${url}/d/${name}/db/changes?since=${old.since}`;
        await rejects(firstLine(since), OLDER_COPY);
        await rejects(firstLine(`${since}&cluster=${old.cluster}`), OLDER_COPY);
        match(await firstLine(`${url}/d/${name}/db/changes`) ?? "", /^\{"index"/);
      }
    };
    await using third = await start();
    if (evidence === "history") await eventually(() => /older copy/.test(third.log()), "the error");
    await new Tenants(third).write("default", "INSERT INTO t VALUES('again')");
    await writePast(third, old.since, ["default", "a"]);
    await assertRefused(third);
    // The receiver has had the index of that write before.
    const processed = () => JSON.stringify(receiver.firstEntries);
    await eventually(() => /older copy.*"again"/.test(processed()), "the error and the write");
    await third.stop("SIGTERM");
    await using fourth = await start({ hasHistory: false });
    await assertRefused(fourth);
    await fourth.stop("SIGTERM");

    const peers = [{ id: fourth.nodeId, address: fourth.raftAddress }];
    Deno.writeTextFileSync(`${dataDirectory}/raft/peers.json`, JSON.stringify(peers));
    await using recovered = await startNode({ dataDirectory, flags, at: fourth });
    await assertNewCluster(recovered, old, ["default", "a"]);
  });
}
