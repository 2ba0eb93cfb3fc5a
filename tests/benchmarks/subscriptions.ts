/**
 * Prints what subscriptions cost writes, how soon an event reaches a subscriber on a follower, and
 * the memory of idle subscribers. Linux only.
 *
 *   deno run -A tests/benchmarks/subscriptions.ts
 */
import { mustExecute } from "../support/cluster.ts";
import { sleep } from "../support/process.ts";
import { Subscriber } from "../support/subscriber.ts";
import { printWriteCosts } from "./cost_of.ts";
import { residentMb } from "./process_memory.ts";
import { type Cluster, dust, type Server } from "./servers.ts";
import { median, printRow } from "./table.ts";

const TURNS = 9;
const CAPTURE = ["--changes-retention=1h"];
const TIMED_WRITES = 1_000;
const AT_ONCE = 50;

/** Opens different live queries on a table that is not written. */
async function subscribe(server: Server, from: number, to: number): Promise<Subscriber[]> {
  const all: Subscriber[] = [];
  for (let first = from; first < to; first += AT_ONCE) {
    const open = (_: unknown, at: number): Promise<Subscriber> =>
      Subscriber.live(server, `SELECT a FROM quiet WHERE a = ${first + at}`);
    all.push(...await Promise.all(Array.from({ length: AT_ONCE }, open)));
  }
  return all;
}

async function idleQueries({ leader }: Cluster): Promise<AsyncDisposable> {
  await mustExecute({ node: leader }, ["CREATE TABLE quiet(a)"]);
  const stack = new AsyncDisposableStack();
  for (const each of await subscribe(leader, 0, 1_000)) stack.use(each);
  return stack;
}

async function printLatency({ leader, servers: [follower = leader] }: Cluster): Promise<void> {
  await mustExecute({ node: leader }, ["CREATE TABLE t(a)"]);
  using stream = await Subscriber.open(`${follower.url}/db/changes?table=t`);
  const [writeMs, eventMs]: [number[], number[]] = [[], []];
  for (let count = 0; count < 2 * TIMED_WRITES; count++) {
    const startedMs = performance.now();
    const [acknowledgedMs, receivedMs] = await Promise.all(
      [mustExecute({ node: leader }, ["INSERT INTO t VALUES(1)"]), stream.write()]
        .map((each) => each.then(() => performance.now())),
    ) as [number, number];
    if (count < TIMED_WRITES) continue;
    writeMs.push(acknowledgedMs - startedMs);
    eventMs.push(receivedMs - acknowledgedMs);
  }
  const [write, event] = [median(writeMs), median(eventMs)];
  printRow("Write, ms", "From its acknowledgement to its event on a follower, ms", "Ratio");
  printRow(write.toFixed(2), event.toFixed(2), (event / write).toFixed(2));
}

async function printMemory({ leader }: Cluster): Promise<void> {
  await mustExecute({ node: leader }, ["CREATE TABLE quiet(a)"]);
  using stack = new DisposableStack();
  printRow("Idle subscribers, each with its own query", "Resident memory, MB");
  let open = 0;
  for (const count of [0, 100, 1_000, 10_000]) {
    for (const each of await subscribe(leader, open, count)) stack.use(each);
    open = count;
    await sleep(6_000);
    printRow(count, residentMb(leader.pid).all);
  }
}

await printWriteCosts([
  { title: "Default" },
  { title: "`--changes-retention`", flags: CAPTURE },
  { title: "1,000 idle live queries", start: idleQueries },
], TURNS);
{
  await using cluster = await dust(3, CAPTURE);
  await printLatency(cluster);
}
await using single = await dust(1, []);
await printMemory(single);
