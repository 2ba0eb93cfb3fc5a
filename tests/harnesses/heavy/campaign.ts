/**
 * A seeded campaign of ordinary heavy statements (index builds, table rebuilds, full-text search,
 * large updates) under random `db_timeout`s, each with a WAL that is due for a checkpoint. No node
 * may exit, whether the statement finishes or is aborted.
 *
 *     deno run -A tests/harnesses/heavy/campaign.ts --rounds 200 [--seed S] [--nodes 3] [--on-disk]
 */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { readCampaignOptions } from "../../support/campaign_options.ts";
import {
  type Member,
  mustExecute,
  TestCluster,
  untilFacts,
  values,
} from "../../support/cluster.ts";
import { stream } from "../sim/chance.ts";

const ROWS = 200_000;
const ANSWER_MS_MAX = 180_000;

/** More pages than the writer lets the WAL collect between checkpoints. */
const FILL_WAL = "REPLACE INTO filler VALUES(1, randomblob(9000000))";

const TIMEOUTS_MS = [1, 10, 50, 100, 250, 1000];

/** Each leaves the schema as it found it. */
const STATEMENTS: readonly (readonly string[])[] = [
  ["CREATE INDEX by_body ON doc(body, n)", "DROP INDEX by_body"],
  ["CREATE UNIQUE INDEX by_hex ON doc(hex(body), id)", "DROP INDEX by_hex"],
  [
    "CREATE TABLE next(id INTEGER PRIMARY KEY, n, body)",
    "INSERT INTO next SELECT * FROM doc ORDER BY body",
    "DROP TABLE doc",
    "ALTER TABLE next RENAME TO doc",
    "CREATE INDEX by_n ON doc(n)",
  ],
  ["ALTER TABLE doc ADD COLUMN extra NOT NULL DEFAULT 0", "ALTER TABLE doc DROP COLUMN extra"],
  ["INSERT INTO search(search) VALUES('rebuild')"],
  ["INSERT INTO search(search) VALUES('rebuild')", "INSERT INTO search(search) VALUES('optimize')"],
  ["INSERT INTO search4 SELECT body FROM doc", "DELETE FROM search4"],
  ["INSERT INTO whole SELECT group_concat(body, ' ') FROM doc", "DELETE FROM whole"],
  ["UPDATE doc SET n = n + 1 WHERE id IN (SELECT rowid FROM search('word* OR text*'))"],
  ["UPDATE doc SET body = upper(body), n = random() % 1000"],
  ["UPDATE doc SET body = replace(lower(body), 'word', 'word'), n = length(body)"],
  ["REINDEX", "ANALYZE"],
  ["VACUUM"],
];

export interface Campaign {
  readonly seed: number;
  readonly rounds: number;
  readonly nodes: number;
  readonly isOnDisk: boolean;
}

/** Creates a table `doc` with `count` texts, and an empty full-text index `search` on it. */
export function documents(count: number): string[] {
  return [
    "CREATE TABLE doc(id INTEGER PRIMARY KEY, n, body)",
    "CREATE INDEX by_n ON doc(n)",
    `WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < ${count})
      INSERT INTO doc SELECT i, i % 1000, printf('word%d text%d some more of the usual words %d %d %d',
        i % 5000, i * 7 % 9973, i, i * 31 % 100003, i * 17 % 50021) FROM c`,
    "CREATE VIRTUAL TABLE search USING fts5(body, content='doc', content_rowid='id')",
  ];
}

/** Sends a write with an idempotency key, and waits for its result however long it takes. */
export function write(member: Member, statements: readonly string[], query = ""): Promise<string> {
  const request = {
    method: "POST",
    headers: { "content-type": "application/json", "idempotency-key": crypto.randomUUID() },
    body: JSON.stringify(statements),
  };
  const send = async (): Promise<string> =>
    await (await fetch(`${member.node.url}/db/execute${query}`, request)).text();
  return untilFacts(send, (answer) => answer.startsWith('{"results":[{'), ANSWER_MS_MAX);
}

/** @throws {Error} with a node's log if it has exited, or if the replicas do not converge. */
export async function assertAlive({ members }: TestCluster, sql: string): Promise<void> {
  const read = (member: Member): Promise<string> => {
    strictEqual(member.node.ended(), undefined, member.node.log());
    return values(member, sql);
  };
  await untilFacts(
    () => Promise.all(members.map(read)),
    (all) => all.every((rows) => rows.startsWith("[[") && rows === all[0]),
    ANSWER_MS_MAX,
  );
}

/** @returns how many statements finished, and how many were aborted by their timeout. */
export async function runCampaign(
  { seed, rounds, nodes, isOnDisk }: Campaign,
): Promise<{ finished: number; aborted: number }> {
  const random = stream(seed, "heavy statements");
  await using cluster = await TestCluster.start(nodes, { flags: isOnDisk ? ["--on-disk"] : [] });
  const leader = await cluster.leader();
  const created = await write(leader, [
    ...documents(ROWS),
    "CREATE TABLE filler(id INTEGER PRIMARY KEY, bytes)",
    "CREATE VIRTUAL TABLE search4 USING fts4(body)",
    "CREATE VIRTUAL TABLE whole USING fts5(body)",
  ]);
  deepStrictEqual(created.match(/"error":"[^"]*"/g), null);
  const counts = { finished: 0, aborted: 0 };
  for (let round = 1; round <= rounds; round++) {
    const statements = random.pick(STATEMENTS) ?? [];
    const member = random.pick(cluster.members) ?? leader;
    const timeout = `?db_timeout=${random.pick(TIMEOUTS_MS)}ms`;
    try {
      // VACUUM must be alone in its request.
      const isAlone = statements[0] === "VACUUM";
      if (isAlone) await mustExecute(member, [FILL_WAL]);
      const answer = await write(member, isAlone ? statements : [FILL_WAL, ...statements], timeout);
      if (answer.includes('"error"')) {
        match(answer, /^{"results":\[{"error":"execute timeout","error_v2":{[^{}]*}}\]/);
      }
      counts[answer.includes('"error"') ? "aborted" : "finished"] += 1;
      await assertAlive(cluster, "SELECT count(*), total(n), total(length(body)) FROM doc");
    } catch (cause) {
      const logs = cluster.members.map(({ node }) => node.log()).join("\n");
      throw new Error(`Seed ${seed}, round ${round}: ${statements}${timeout}\n${logs}`, { cause });
    }
  }
  return counts;
}

if (import.meta.main) {
  const { seed = Date.now() % 1_000_000, rounds = 50, nodes = 1, "on-disk": isOnDisk = false } =
    readCampaignOptions(Deno.args, { numbers: ["seed", "rounds", "nodes"], switches: ["on-disk"] });
  const { finished, aborted } = await runCampaign({ seed, rounds, nodes, isOnDisk });
  const line = `Seed ${seed}: ${finished} finished, ${aborted} aborted, no node exited\n`;
  await Deno.stdout.write(new TextEncoder().encode(line));
}
