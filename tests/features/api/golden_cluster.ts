/**
 * Golden responses, part four: responses of a cluster, by the role of the node that receives the
 * request. Behavior shared with a single node is covered by the other parts. There are two tables:
 * one with a leader, and one without a leader after loss of quorum.
 */
import { get, post, type Step, step } from "./golden_table.ts";

/** A node's role in the cluster. */
export type Part = "leader" | "follower" | "reader";

/** A step and the roles that must give its expected response. */
export interface ClusterStep {
  readonly parts: readonly Part[];
  readonly step: Step;
}

/** The leader's addresses, which appear in expected responses. */
export interface Addresses {
  readonly leaderUrl: string;
  readonly leaderRaft: string;
  readonly leaderName: string;
}

const COUNT = "SELECT count(*) FROM foo";
const ONE = "SELECT 1";
const ONE_RESULT = '{"columns":["1"],"types":["integer"],"values":[[1]]}';
const ENDLESS =
  "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c) SELECT max(x) FROM c";
const INSERTED = /^\{"results":\[\{"last_insert_id":\d+,"rows_affected":1\}\]\}$/;
const SERVED = { "x-rqlite-served-by": /^127\.0\.0\.1:\d+$/ };
const TEXT = { "content-type": "text/plain; charset=utf-8", "x-content-type-options": "nosniff" };
const INSERT = ["INSERT INTO foo(name) VALUES('fiona')"];
const DISALLOWED = '{"results":[],"error":"disallowed pragma"}';
const SEQUENCE = /^{"results":\[\],"sequence_number":\d+}$/;
const NOBODY = '{"id":"nobody"}';
/** A database file that ends after its header. */
const FILE_HEAD = `SQLite format 3\0${"\0".repeat(84)}`;

const NO_TABLE = "Cannot back up: no such table: nope";
const DUMP = "BEGIN TRANSACTION;\nINSERT INTO foo(name) VALUES('dump');\nCOMMIT;\n";
const BAD_DUMP = "BEGIN; INSERT INTO foo(name) VALUES('no'); INSERT INTO nowhere VALUES(1); COMMIT";
const INVALID_BODY = /^{"error":"invalid JSON: /;
const JSON_ONLY = "application/json";

const all = (each: Step): ClusterStep => ({ parts: ["leader", "follower", "reader"], step: each });
const others = (each: Step): ClusterStep => ({ parts: ["follower", "reader"], step: each });
const only = (part: Part, each: Step): ClusterStep => ({ parts: [part], step: each });

const text = (request: string, status: number, message: string, body?: string): Step =>
  step(request, `${message}\n`, {
    status,
    headers: TEXT,
    ...(body === undefined ? {} : { body }),
  });

const sql = (path: string, statements: readonly unknown[], answer: string | RegExp): Step =>
  step(`POST /db/${path}`, answer, { body: JSON.stringify(statements) });

const writes = (): readonly ClusterStep[] => [
  all(step("POST /db/execute", INSERTED, { body: JSON.stringify(INSERT), headers: SERVED })),
  all(sql("execute?retries=3&timeout=20s", INSERT, INSERTED)),
  all(
    sql("execute?pretty&raft_index", INSERT, /^\{\n {4}"results": \[\n[^]*"raft_index": \d+\n\}$/),
  ),
  all(
    post(
      "execute?associative",
      ["INSERT INTO foo(name) VALUES('x') RETURNING name", "nonsense"],
      [
        '{"types":{"name":"text"},"rows":[{"name":"x"}]}',
        '{"error":"near \\"nonsense\\": syntax error"}',
      ].join(),
    ),
  ),
  all(
    post("execute?transaction", [
      "INSERT INTO foo(id, name) VALUES(-1, 'a')",
      "INSERT INTO foo(id, name) VALUES(-1, 'b')",
    ], '{"last_insert_id":-1,"rows_affected":1},{"error":"UNIQUE constraint failed: foo.id"}'),
  ),
  all(
    step("POST /db/execute", INSERTED, { body: INSERT.join(), contentType: "text/plain" }),
  ),
  all(
    post(
      "request",
      ["INSERT INTO bar VALUES(1)", ONE, "-----"],
      [
        '{"error":"no such table: bar"}',
        ONE_RESULT,
        "{}",
      ].join(),
    ),
  ),
  all(post("execute", [""], "")),
  all(sql("execute", ["PRAGMA journal_mode=DELETE"], DISALLOWED)),
  all(text("POST /db/execute", 400, "invalid JSON body", "junk")),
  others(sql("execute?db_timeout=20ms", [`INSERT INTO foo(name) ${ENDLESS}`], /execute timeout/)),
  all(sql("execute?queue", INSERT, SEQUENCE)),
  all(sql("execute?queue&wait", INSERT, SEQUENCE)),
  all(sql("execute?queue&wait", [], SEQUENCE)),
  others(
    text(
      "POST /db/execute?timeout=0",
      503,
      "timeout waiting for the leader to respond",
      JSON.stringify(INSERT),
    ),
  ),
];

const reads = (): readonly ClusterStep[] => [
  ...["none", "weak", "WEAK", "linearizable", "strong", "auto", ""].flatMap((level) => [
    all(post(`query?level=${level}`, [ONE], ONE_RESULT)),
    // A linearizable read times out after one second here, too little on a busy machine.
    ...(level === "linearizable" ? [] : [all(post(`request?level=${level}`, [ONE], ONE_RESULT))]),
  ]),
  all(get(COUNT, /"values":\[\[\d+\]\]/)),
  all(step("GET /db/query", '{"results":[]}', { headers: SERVED })),
  all(step("GET /db/query?level=strong", '{"results":[]}')),
  all(sql("query?raft_index&level=weak", [ONE], `{"results":[${ONE_RESULT}]}`)),
  all(sql("query?raft_index&level=strong", [ONE], /\]\}\],"raft_index":\d+\}$/)),
  all(
    post(
      "query?level=strong&qualify_columns",
      ["SELECT name FROM foo WHERE id = 1"],
      '{"columns":["foo.name"],"types":["text"],"values":[["fiona"]]}',
    ),
  ),
  ...["none", "weak", "linearizable", "strong"].flatMap((level) => [
    all(
      post(
        `query?level=${level}`,
        INSERT,
        '{"error":"attempt to change database via query operation"}',
      ),
    ),
    all(sql(`query?level=${level}`, ["PRAGMA synchronous = NORMAL"], DISALLOWED)),
    all(text(`POST /db/query?level=${level}`, 400, "no statements", "[]")),
  ]),
  ...["none", "strong"].map((level) =>
    others(post(`query?level=${level}&db_timeout=20ms`, [ENDLESS], '{"error":"query timeout"}'))
  ),
  only("leader", post("query?level=none&freshness=1ns", [ONE], ONE_RESULT)),
  others(post("query?level=none&freshness=1h&freshness_strict", [ONE], ONE_RESULT)),
  all(post("query?level=strong&freshness=1ns", [ONE], ONE_RESULT)),
  all(post("query?level=linearizable&linearizable_timeout=20s", [ONE], ONE_RESULT)),
  all(
    step("GET /db/query?min_index=99999999&timeout=1ms", /^Cannot read at index 99999999: /, {
      status: 408,
    }),
  ),
];

const redirects = ({ leaderUrl }: Addresses): readonly ClusterStep[] => {
  const sent = (request: string, body?: string): readonly ClusterStep[] => [
    others(
      step(request, "", {
        status: 301,
        headers: { location: leaderUrl + request.slice(request.indexOf("/")) },
        ...(body === undefined ? {} : { body }),
      }),
    ),
  ];
  return [
    ...sent("POST /db/execute?redirect", '["nonsense"]'),
    ...sent("POST /db/execute?pretty&redirect=x&level=none&a=%20%0d%0a", '["nonsense"]'),
    ...sent("POST /db/request?redirect", '["SELECT 1"]'),
    ...sent("GET /db/query?redirect&q=SELECT%201&level=STRONG"),
    ...sent("GET /db/query/x?redirect&q=SELECT+1&level=linearizable"),
    ...sent("DELETE /remove?redirect", NOBODY),
    ...sent("POST /leader?redirect&wait"),
    only(
      "leader",
      post("execute?redirect", ["nonsense"], '{"error":"near \\"nonsense\\": syntax error"}'),
    ),
    only("leader", get(ONE, ONE_RESULT, "redirect&")),
    all(get(ONE, ONE_RESULT, "redirect&level=none&")),
    only("reader", get(ONE, ONE_RESULT, "redirect&level=auto&")),
    only("follower", step("GET /db/query?redirect&level=auto", "", { status: 301 })),
    all(sql("execute?redirect&queue", INSERT, SEQUENCE)),
    all(sql("execute?redirect", ["PRAGMA journal_mode=DELETE"], DISALLOWED)),
    all(text("POST /db/query?redirect", 400, "invalid JSON body", "junk")),
    // Non-ASCII text cannot be put into a header, and once crashed the process.
    others(
      step("GET /db/query?redirect&q=\u2192", "", {
        status: 301,
        headers: { location: `${leaderUrl}/db/query?redirect&q=%E2%86%92` },
      }),
    ),
  ];
};

const ends = ({ leaderUrl, leaderRaft, leaderName }: Addresses): readonly ClusterStep[] => {
  const member = (
    name: string,
    flags: { readonly voter: boolean; readonly leader: boolean },
  ): string =>
    `\\{"id":"${name}","api_addr":"http://127\\.0\\.0\\.1:\\d+","addr":"127\\.0\\.0\\.1:\\d+",` +
    `"version":"[^"]+","voter":${flags.voter},"reachable":true,"leader":${flags.leader},` +
    '"time":[0-9.e-]+,"time_s":"[^"]+s"\\}';
  const voters = ["n1", "n2", "n3"].map((name) =>
    member(name, { voter: true, leader: name === leaderName })
  );
  const reader = member("reader", { voter: false, leader: false });
  const leader = `{"addr":"${leaderRaft}","node_id":"${leaderName}"}`;
  const ready = "[+]node ok\n[+]leader ok\n[+]store ok\n";
  const suffrage = (name: string, word: string): string =>
    `\\{"addr":"[0-9.:]+","id":"${name}","suffrage":"${word}"\\}`;
  return [
    all(step("GET /readyz", `${ready}[+]db ok`)),
    all(step("GET /readyz?sync&timeout=20s", `${ready}[+]sync ok\n[+]db ok`)),
    all(step("GET /readyz?noleader&sync", "[+]node ok")),
    all(step("GET /nodes?ver=2", new RegExp(`^\\{"nodes":\\[${voters}\\]\\}$`))),
    all(
      step("GET /nodes?ver=2&nonvoters", new RegExp(`^\\{"nodes":\\[${voters},${reader}\\]\\}$`)),
    ),
    all(step("GET /nodes?ver=1", new RegExp(`^\\{"n1":${voters.join(',"n.":')}\\}$`))),
    all(step("GET /leader", new RegExp(`^${member(leaderName, { voter: true, leader: true })}$`))),
    all(step("GET /leader?pretty", new RegExp(`"api_addr": "${leaderUrl}"`))),
    all(step("GET /status?key=store.leader", leader)),
    all(
      step(
        "GET /status?key=store.nodes",
        new RegExp(
          `^\\[${["n1", "n2", "n3"].map((name) => suffrage(name, "voter"))},${
            suffrage("reader", "nonvoter")
          }\\]$`,
        ),
      ),
    ),
    only("leader", step("GET /status?key=store.raft.state", '"Leader"')),
    others(step("GET /status?key=store.raft.state", '"Follower"')),
    only("leader", step("GET /status?key=store.raft.last_contact", "0")),
    others(step("GET /status?key=store.raft.last_contact", /^"[0-9.]+[mµn]?s"$/)),
    only("follower", step("GET /status?key=store.raft.voter", "true")),
    only("reader", step("GET /status?key=store.raft.voter", "false")),
    all(step("GET /status?key=store.raft.num_peers", "3")),
    all(step("POST /snapshot?trailing_logs=10", "", { status: 200 })),
    all(step("DELETE /remove", "", { body: NOBODY, headers: SERVED })),
    ...["", "junk", "{}", "null", '{"id":"a","b":1}', '{"id":1}'].map((body) =>
      all(step("DELETE /remove", INVALID_BODY, { body, status: 400 }))
    ),
    ...stepDowns(leaderName),
    all(step("POST /reap", '{"snapshots_reaped":0,"wals_checkpointed":0}\n')),
    all(text("POST /boot", 503, "EOF")),
    only("leader", text("POST /boot", 503, "not single-node", FILE_HEAD)),
    only("follower", text("POST /boot", 503, "not leader", FILE_HEAD)),
    // rqlite answers with an empty dump, which hides a mistyped name.
    ...["", "&noleader"].map((who) =>
      all(text(`GET /db/backup?fmt=sql&tables=nope${who}`, 400, NO_TABLE))
    ),
    all(text("GET /db/backup?fmt=sql&vacuum", 400, "invalid backup format")),
    // rqlite answers 200, which hides a failed download.
    all(step("POST /db/load", /^Cannot load: the body is empty/, { body: "", status: 400 })),
    all(step("POST /db/load", INSERTED, { body: DUMP, headers: SERVED })),
    all(step("POST /db/load", /^{"results":\[{"error":".*nowhere.*"}\]}$/, { body: BAD_DUMP })),
    all(step("HEAD /db/query", "", { status: 405 })),
    all(step("POST /nodes", "", { status: 405 })),
  ];
};

/** Only step-down requests that are refused, because the leader must not change here. */
function stepDowns(leaderName: string): readonly ClusterStep[] {
  return ["POST /leader", "POST /leader?wait"].flatMap((request) => [
    all(stepDown(request, NOBODY, 404, '{"error":"node not found in cluster"}\n')),
    all(stepDown(request, '{"id":"reader"}', 500, /^{"error":".* not a voter"}/)),
    all(
      stepDown(
        request,
        `{"id":"${leaderName}"}`,
        500,
        '{"error":"cannot step down to the current Leader"}\n',
      ),
    ),
    all(stepDown(request, "{", 400, INVALID_BODY)),
    all(stepDown(request, "[]", 400, INVALID_BODY)),
  ]);
}

function stepDown(request: string, body: string, status: number, answer: string | RegExp): Step {
  return step(request, answer, { body, status, contentType: JSON_ONLY });
}

/**
 * The table for a cluster with a leader. All nodes finish one block before the next begins.
 * Requires the table `foo(id, name)`.
 */
export function withLeader(addresses: Addresses): readonly (readonly ClusterStep[])[] {
  return [writes(), reads(), redirects(addresses), ends(addresses)];
}

/**
 * The table for the former leader and the read-only node, with two of three voters down. The steps
 * can run in any order, or concurrently.
 */
export function withoutLeader(): readonly ClusterStep[] {
  const parts = ["leader", "reader"] as const;
  const both = (each: Step): ClusterStep => ({ parts, step: each });
  const noLeader = (request: string, body?: string): ClusterStep =>
    both(
      request.includes("/db/")
        ? text(request, 503, "leader not found", body)
        : step(request, '{"error":"leader not found"}\n', { status: 503, ...body && { body } }),
    );
  const write = JSON.stringify(INSERT);
  return [
    ...["/readyz", "/readyz?sync"].map((path) =>
      both(step(`GET ${path}`, "[+]node ok\n[+]leader does not exist", { status: 503 }))
    ),
    both(step("GET /readyz?noleader", "[+]node ok")),
    both(step("GET /status?key=store.leader", '{"addr":"","node_id":""}')),
    both(
      step(
        "GET /nodes?ver=2&timeout=100ms",
        /"version":"","voter":true,"reachable":false,"leader":false,"error":"[^"]+"\}/,
      ),
    ),
    noLeader("GET /leader"),
    noLeader("POST /leader?timeout=1ms"),
    noLeader("POST /leader?redirect&timeout=1ms"),
    noLeader("DELETE /remove?timeout=1ms", NOBODY),
    noLeader("GET /db/backup?timeout=1ms"),
    noLeader("GET /db/backup?redirect&timeout=1ms"),
    noLeader("POST /db/load?timeout=1ms", DUMP),
    both(text("GET /db/backup?noleader&fmt=sql&tables=nope", 400, NO_TABLE)),
    noLeader("DELETE /remove?redirect&timeout=1ms", NOBODY),
    both(step("DELETE /remove", INVALID_BODY, { status: 400, body: "junk" })),
    noLeader("POST /db/execute?timeout=1ms", write),
    noLeader("POST /db/execute?redirect&timeout=1ms", write),
    noLeader("POST /db/execute?queue", write),
    noLeader("POST /db/execute?queue&wait", write),
    both(sql("execute?queue&noleader", INSERT, SEQUENCE)),
    both(
      text("POST /db/execute?queue&noleader&wait&timeout=1ms", 408, "queue wait timeout", write),
    ),
    both(text("POST /db/execute", 400, "invalid JSON body", "junk")),
    both(sql("execute", ["PRAGMA journal_mode=DELETE"], DISALLOWED)),
    ...["query", "request"].flatMap((path) => [
      ...["weak", "linearizable", "strong"].flatMap((level) => [
        noLeader(`POST /db/${path}?timeout=1ms&level=${level}`, '["SELECT 1"]'),
        both(text(`POST /db/${path}?level=${level}`, 400, "no statements", "[]")),
        both(sql(`${path}?level=${level}`, ["PRAGMA journal_mode=DELETE"], DISALLOWED)),
      ]),
      only(
        "leader",
        text(`POST /db/${path}?timeout=1ms&level=auto`, 503, "leader not found", '["SELECT 1"]'),
      ),
      only("reader", post(`${path}?level=auto`, [ONE], ONE_RESULT)),
      noLeader(`POST /db/${path}?redirect&timeout=1ms`, '["SELECT 1"]'),
      both(post(`${path}?level=none`, [ONE], ONE_RESULT)),
      both(post(`${path}?redirect&level=none&freshness=1h`, [ONE], ONE_RESULT)),
      both(sql(`${path}?level=none&freshness=10ms`, [ONE], '{"results":[],"error":"stale read"}')),
    ]),
    noLeader("POST /db/request?level=none&timeout=1ms", write),
  ];
}
