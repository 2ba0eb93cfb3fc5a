/** Where the proxy configurations of docs/ send a request, and how often. The nodes are mocks. */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { once } from "node:events";
import { request as httpRequest } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually } from "../../support/cluster.ts";
import { installNewestHaproxy, NEWEST_HAPROXY } from "../../support/newest_haproxy.ts";
import { dust, isReady, sleep } from "../../support/process.ts";
import { missingProxy, type ProxyName, startProxy } from "../../support/proxies.ts";
import { findMissingProgram } from "../../support/toolchains.ts";

const BY_FETCH = `for (const path of ["/", "/", "/die"]) {
  await fetch(process.env.URL + path, { method: "POST", body: "x" }).then((r) => r.text(), String);
  await new Promise((resolve) => setTimeout(resolve, 20));
}`;

/** Each writes three times on one connection. */
const CLIENTS = [
  [Deno.execPath(), "eval", BY_FETCH],
  ["node", "--input-type=module", "-e", BY_FETCH],
  ["sh", "-c", "curl -s -d x $URL/ $URL/ $URL/die"],
];

interface Proxy {
  readonly name: ProxyName;
  readonly title: string;
  readonly program?: string;
  /** Why its tests are skipped. */
  readonly reason: string | undefined;
}

const PROXIES: readonly Proxy[] = [
  { name: "haproxy", title: "haproxy", reason: missingProxy("haproxy") },
  {
    name: "haproxy",
    title: "the newest haproxy",
    program: NEWEST_HAPROXY,
    reason: await installNewestHaproxy(),
  },
  { name: "nginx", title: "nginx", reason: missingProxy("nginx") },
];

async function startMocks({ name, program }: Proxy, handshakeMs = 0) {
  await using stack = new AsyncDisposableStack();
  const folder = stack.use(new TemporaryFolder()).path;
  await dust("cert", `${folder}/certs`, "a.example,b.example,c.example");
  const [cert, key] = ["node", "node-key"].map((file) =>
    Deno.readTextFileSync(`${folder}/certs/a.example/${file}.pem`)
  );
  const state = {
    leader: "c",
    open: "abc",
    lostWrites: 0,
    time: "",
    loses: 0,
    frozen: "",
    isCut: false,
    status: 200,
  };
  /** The key and the body's size of each request that has SQL. */
  const received: [string, number][] = [];
  const firsts: boolean[] = [];
  const sockets = new Set<Socket>();
  const listen = async (server: Server) => {
    await once(server.listen(0, "127.0.0.1"), "listening");
    stack.defer(() => void server.close());
    return (server.address() as AddressInfo).port;
  };
  const nodes = [];
  for (const letter of "abc") {
    const port = await listen(createHttpsServer({ cert, key }, async (request, response) => {
      if (state.frozen === letter) return;
      if (/^\/(d|db|v2)\//.test(`${request.url}`)) {
        const { length } = await buffer(request);
        received.push([`${request.headers["idempotency-key"]}`, length]);
        firsts.push("dust-first-attempt" in request.headers);
        response.statusCode = state.status;
        if (state.isCut && state.loses > 0) {
          response.writeHead(200, { "content-length": 2 }).write("x");
          await sleep(50);
        }
        return void (state.loses-- > 0 ? request.socket.destroy() : response.end(letter));
      }
      if (state.time) response.setHeader("Dust-Time", state.time);
      if (request.url === "/die") {
        state.lostWrites += 1;
        return void request.socket.destroy();
      }
      const passing =
        { "/readyz?leader": state.leader, "/readyz?noleader&open": state.open }[`${request.url}`];
      response.statusCode = passing?.includes(letter) === false ? 503 : 200;
      request.resume().on("end", () => response.end(letter));
    }));
    nodes.push(`127.0.0.1:${await listen(createServer((near) => {
      const far = connect(port, "127.0.0.1");
      const timer = setTimeout(() => near.pipe(far).pipe(near), handshakeMs);
      const close = () => [clearTimeout(timer), near.destroy(), far.destroy()];
      for (const socket of [near, far]) sockets.add(socket.on("error", close).on("close", close));
    }))}`);
  }
  stack.defer(() => sockets.forEach((socket) => socket.destroy()));
  const { url } = stack.use(
    startProxy(name, { folder, nodes, ca: `${folder}/certs/ca.pem`, program }),
  );
  await eventually(() => isReady(url), name);
  const write = async () => await (await fetch(url, { method: "POST", body: "x" })).text();
  return Object.assign(stack.move(), { url, state, received, firsts, write });
}

async function assertSettlesOn(write: () => Promise<string>, letter: string): Promise<void> {
  let answers = "";
  for (let count = 0; count < 200 && !answers.endsWith(letter.repeat(6)); count++) {
    answers += await sleep(50).then(write);
  }
  strictEqual(answers.slice(-6), letter.repeat(6));
}

for (const proxy of PROXIES) {
  const { name, title, reason } = proxy;

  Deno.test(
    testUnless(reason, `${title} serves a request to a name that no node has`),
    async () => {
      await using mocks = await startMocks(proxy);
      mocks.state.time = "1800000000000";
      await assertSettlesOn(mocks.write, "c");
      // These take each of the ways to a node.
      for (
        const [path, agent] of [["/db/execute", "curl"], ["/status", "curl"], ["/status", "node"]]
      ) {
        const headers = { host: "db.internal:4000", "user-agent": agent };
        const sent = httpRequest(mocks.url + path, { method: "POST", headers, agent: false }).end(
          "x",
        );
        const [response] = await once(sent, "response");
        deepStrictEqual([response.statusCode, String(await buffer(response))], [200, "c"]);
      }
    },
  );

  Deno.test(
    testUnless(reason, `${title} prefers the leader, then a node that is open`),
    async () => {
      await using mocks = await startMocks(proxy, 250);
      await assertSettlesOn(mocks.write, "c");
      Object.assign(mocks.state, { leader: "", open: "b" });
      await assertSettlesOn(mocks.write, "b");
      Object.assign(mocks.state, { leader: "c", open: "abc" });
      await assertSettlesOn(mocks.write, "c");
    },
  );

  Deno.test(testUnless(reason, `${title} has a node even if its checks are late`), async () => {
    await using mocks = await startMocks(proxy, 800);
    await sleep(1_000);
    const answers = [await mocks.write(), await mocks.write(), await mocks.write()];
    deepStrictEqual(answers.filter((text) => !/^[abc]$/.test(text)), []);
  });

  Deno.test(testUnless(reason, `${title} repeats only what the nodes apply once`), async () => {
    await using mocks = await startMocks(proxy);
    await assertSettlesOn(mocks.write, "c");
    const send = async (path: string, { size = 1, headers = {} } = {}) => {
      [mocks.state.loses, mocks.received.length, mocks.firsts.length] = [1, 0, 0];
      const request = { method: "POST", body: "x".repeat(size), headers };
      const response = await fetch(mocks.url + path, request);
      await response.text();
      return [response.status, ...mocks.received];
    };
    const own = { "idempotency-key": "own" };
    deepStrictEqual(await send("/v2/pipeline"), [502, ["undefined", 1]]);
    deepStrictEqual(await send("/v2/pipeline", { headers: own }), [502, ["own", 1]]);
    mocks.state.time = "1800000000000";
    await sleep(1_000);
    const keys = new Set();
    for (
      const [path, size] of [["/db/execute?timings", 1], ["/d/a/v2/pipeline", 90_000]] as const
    ) {
      const outcome = await send(path, { size });
      const key = String(mocks.received[0]?.[0]);
      match(key, /^dust-1800000000000-[\w-]{32,}$/);
      deepStrictEqual(outcome, [200, [key, size], [key, size]]);
      deepStrictEqual(mocks.firsts, [true, false]);
      keys.add(key);
    }
    strictEqual(keys.size, 2);
    deepStrictEqual(await send("/db/request", { headers: own }), [200, ["own", 1], ["own", 1]]);
    deepStrictEqual(mocks.firsts, [false, false]);
    if (name === "haproxy") {
      [mocks.state.loses, mocks.firsts.length] = [3, 0];
      await (await fetch(`${mocks.url}/db/execute`, { method: "POST", body: "x" })).text();
      deepStrictEqual(mocks.firsts, [true, false, false, false]);
    }
    for (const path of ["/db/execute?queue", "/db/execute?wait&queue=true", "/db/load"]) {
      deepStrictEqual(await send(path), [502, ["undefined", 1]]);
    }
    const [status, ...attempts] = await send("/db/execute", { size: 1e6 });
    deepStrictEqual([status, attempts.length], name === "nginx" ? [200, 2] : [502, 1]);
    if (name === "nginx") return;
    mocks.state.isCut = true;
    deepStrictEqual((await send("/db/execute")).length, 3);
    // First the leader freezes, and then the node that takes its place during an election.
    for (const [frozen, leader, open] of [["c", "", "a"], ["a", "b", "abc"]]) {
      Object.assign(mocks.state, { frozen, leader, open, loses: 0 });
      const signal = AbortSignal.timeout(20_000);
      const response = await fetch(`${mocks.url}/db/execute`, {
        method: "POST",
        body: "x",
        signal,
      });
      strictEqual(await response.text(), leader || open);
    }
  });

  Deno.test(testUnless(reason, `${title} reports no refusal after a lost response`), async () => {
    await using mocks = await startMocks(proxy);
    Object.assign(mocks.state, { time: "1800000000000", status: 503 });
    await assertSettlesOn(mocks.write, "c");
    await sleep(1_000);
    for (const [loses, status] of [[0, 503], [1, 502]]) {
      Object.assign(mocks.state, { loses });
      const response = await fetch(`${mocks.url}/db/execute`, { method: "POST", body: "x" });
      await response.text();
      strictEqual(response.status, status);
    }
  });

  const missing = reason ?? findMissingProgram("node -v") ?? findMissingProgram("curl -V");
  Deno.test(
    testUnless(missing, `Behind ${title}, a write whose node dies is sent once`),
    async () => {
      await using mocks = await startMocks(proxy);
      await assertSettlesOn(mocks.write, "c");
      for (const [program = "", ...args] of CLIENTS) {
        mocks.state.lostWrites = 0;
        await new Deno.Command(program, { args, env: { URL: mocks.url } }).output();
        strictEqual(mocks.state.lostWrites, 1, program);
      }
    },
  );
}
