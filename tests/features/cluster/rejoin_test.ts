/**
 * A node that learns of its removal while it starts closes its data and joins again (M4). Its HTTP
 * port stays open, so clients and monitoring keep sending requests.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import {
  eventually,
  type Member,
  mustExecute,
  TestCluster,
  values,
} from "../../support/cluster.ts";
import { sleep } from "../../support/process.ts";

const RESPONSE_MS_MAX = 60_000;
const PAUSE_MS = 50;

const QUERY = "q=SELECT+1";
const pipeline = (...statements: string[]) => ({
  requests: [...statements.map((sql) => ({ type: "execute", stmt: { sql } })), { type: "close" }],
});

/** Those with a body are posted. */
const REQUESTS: readonly (readonly [path: string, body?: unknown])[] = [
  ["/status"],
  ["/metrics"],
  ["/nodes"],
  ["/leader"],
  ["/readyz?sync"],
  ["/statements"],
  ["/running-write"],
  ["/console-session"],
  ["/v1/namespaces"],
  [`/db/query?${QUERY}`],
  [`/db/query?${QUERY}&level=none`],
  [`/db/query?${QUERY}&level=strong`],
  [`/db/query?${QUERY}&level=none&min_index=1000000&timeout=100ms`],
  [`/db/live?${QUERY}`],
  ["/db/changes"],
  ["/db/backup?noleader"],
  ["/db/execute", ["DELETE FROM t WHERE a = 0"]],
  ["/db/request", ["DELETE FROM t WHERE a = 0"]],
  ["/snapshot", {}],
  ["/v2/pipeline", pipeline("SELECT 1")],
  ["/v2/pipeline", pipeline("BEGIN", "DELETE FROM t WHERE a = 0", "COMMIT")],
];

/** @returns the status, or why there is none. */
async function send(url: string, body: unknown): Promise<string> {
  const post = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) };
  try {
    const response = await fetch(url, { ...post, signal: AbortSignal.timeout(RESPONSE_MS_MAX) });
    if (!response.ok) return `${response.status} ${await response.text()}`;
    await response.body?.cancel();
    return String(response.status);
  } catch (error) {
    return `${error}: ${(error as Error).cause}`;
  }
}

for (const [mode, flags] of [["in memory", []], ["on disk", ["--on-disk"]]] as const) {
  Deno.test(`a node answers every request while it rejoins, ${mode} (M4)`, async () => {
    await using cluster = await TestCluster.start(1, {
      flags: [...flags, "--changes-retention=1h"],
    });
    const [first] = cluster.members as [Member];
    await mustExecute(first, ["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]);
    const second = await cluster.add("n2", ["--raft-non-voter"]);
    await second.node.stop("SIGTERM");
    const removal = await fetch(`${first.node.url}/remove`, {
      method: "DELETE",
      body: '{"id":"n2"}',
    });
    ok(removal.ok, await removal.text());

    const outcomes = new Set<string>();
    let isBack = false;
    const isListening = async () => await send(`${second.node.url}/version`, undefined) === "200";
    const listening = eventually(isListening, "the HTTP port");
    const clients = REQUESTS.map(async ([path, body]) => {
      await listening;
      do {
        outcomes.add(`${await send(second.node.url + path, body)} for ${path}`);
        await sleep(PAUSE_MS);
      } while (!isBack);
    });
    await Promise.all([cluster.restart(second).finally(() => isBack = true), ...clients]);
    const isExpected = (outcome: string) => /^(20\d|408|503) |^400 .*SQLITE_BUSY/.test(outcome);
    deepStrictEqual([...outcomes].filter((outcome) => !isExpected(outcome)), []);
    strictEqual(await values(second, "SELECT a FROM t"), "[[1]]");
    ok([...Deno.readDirSync(second.dataDirectory)].some(({ name }) => name.startsWith("removed-")));
  });
}
