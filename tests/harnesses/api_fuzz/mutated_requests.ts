/**
 * Sends mutated requests to each parser. Any response is right; the caller looks for an exit or an
 * internal error afterward. A request without a response throws.
 */
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { gzipSync } from "node:zlib";
// @ts-types="@types/ws"
import { WebSocket } from "ws";
import type { SeededRandom } from "../raft_chaos/random.ts";
import {
  type Encoding,
  JSON_ENCODING,
  type Message,
  PROTOBUF_ENCODING,
} from "./hrana_encodings.ts";
import { mutateBytes, mutateJson, mutateString, mutateText } from "./mutations.ts";
import { HANG_MS, postBytes, type Statement } from "./session.ts";
import * as valid from "./valid_requests.ts";

/** A mutated request may ask to wait for an index that never comes. */
const ASKS_TO_WAIT = /min_index/;
const WAIT_MS = 2_000;

/** Keeps a URL and its headers below the 64 KiB at which Deno rejects them. */
const HEAD_PART_LENGTH_MAX = 20_000;

interface Request {
  readonly method?: string;
  readonly path: string;
  readonly body?: string | Uint8Array | undefined;
}

export class MutatedRequests {
  /** What the last call has sent, for the report of a bug. */
  sent: { readonly head: string; readonly bodies: readonly (string | Uint8Array)[] } = {
    head: "",
    bodies: [],
  };
  readonly #url: string;
  readonly #random: SeededRandom;
  readonly #databaseFile: Uint8Array;

  constructor(
    options: {
      readonly url: string;
      readonly random: SeededRandom;
      readonly databaseFile: Uint8Array;
    },
  ) {
    this.#url = options.url;
    this.#random = options.random;
    this.#databaseFile = options.databaseFile;
  }

  /** @returns the parser's name, and the status or close code. A 5xx comes with its text. */
  async sendOne(): Promise<{ readonly parser: string; readonly outcome: string }> {
    const [parser, send] = this.#random.pick<readonly [string, () => Promise<string>]>([
      ["rqlite body", () => this.#rqlite()],
      [
        "SQL text",
        () =>
          this.#send({
            path: this.#sqlRoute(),
            body: JSON.stringify([mutateText(this.#random.pick(valid.SQL), this.#random)]),
          }),
      ],
      ["query string and headers", () => this.#head()],
      ["admin JSON", () => this.#admin()],
      ["Hrana JSON", () => this.#hrana(JSON_ENCODING)],
      ["Hrana Protobuf", () => this.#hrana(PROTOBUF_ENCODING)],
      ["Hrana 1", () => this.#hrana1()],
      ["libSQL's first API", () => this.#firstApi()],
      ["baton", () => this.#baton()],
      ["WebSocket JSON", () => this.#socket(JSON_ENCODING)],
      ["WebSocket Protobuf", () => this.#socket(PROTOBUF_ENCODING)],
      this.#random.chance(0.7)
        ? ["SQL dump", () => this.#dump()]
        : ["database file", () => this.#file()],
    ]);
    return { parser, outcome: await send() };
  }

  #sqlRoute(): string {
    const route = this.#random.pick(["execute", "execute", "query", "request", "request", "sql"]);
    return `/db/${route}?${this.#parameters()}`;
  }

  #parameters(): string {
    return Array.from(
      { length: this.#random.below(4) },
      () => this.#random.pick(valid.QUERY_PARAMETERS),
    ).join("&");
  }

  #rqliteBody(): string {
    return JSON.stringify([
      this.#random.pick(valid.SQL),
      this.#random.pick(valid.RQLITE_STATEMENTS),
    ]);
  }

  #rqlite(): Promise<string> {
    return this.#send({ path: this.#sqlRoute(), body: this.#mutatedJson(this.#rqliteBody()) });
  }

  #head(): Promise<string> {
    const random = this.#random;
    const mutate = (text: string): string =>
      (random.chance(0.5) ? mutateText(text, random) : text).slice(0, HEAD_PART_LENGTH_MAX);
    const [method, route, body] = random.chance(0.5)
      ? random.pick(valid.ADMIN_REQUESTS)
      : ["POST", this.#sqlRoute().replace(/\?.*/, ""), JSON.parse(this.#rqliteBody())];
    const suffix = random.chance(0.1) ? mutate("/a") : "";
    const [name, value] = random.pick(valid.HEADERS);
    // `fetch` refuses to send other characters.
    const headers = { [name]: mutate(value).replace(/[^ -~\x80-\xff]/g, "") };
    const path = `${route}${suffix}?${mutate(this.#parameters())}`;
    return this.#send({ method, path, body: JSON.stringify(body) }, headers);
  }

  #admin(): Promise<string> {
    const [method, route, body] = this.#random.pick(
      valid.ADMIN_REQUESTS.filter((each) => each[2] !== undefined),
    );
    return this.#send({
      method,
      path: `${route}?${this.#parameters()}`,
      body: this.#mutatedJson(JSON.stringify(body)),
    });
  }

  #firstApi(): Promise<string> {
    const statements = [
      this.#random.pick(valid.SQL),
      { q: "SELECT ?, ?, ?, ?", params: [1.5, "a", null, { base64: "AP8" }] },
      { q: "SELECT :a", params: { a: true } },
    ];
    return this.#send({ path: "/", body: this.#mutatedJson(JSON.stringify({ statements })) });
  }

  #statement(): Statement {
    const random = this.#random;
    return random.chance(0.5)
      ? random.pick(valid.HRANA_STATEMENTS)
      : { sql: random.pick(valid.SQL) };
  }

  #hrana(encoding: Encoding): Promise<string> {
    const kind = this.#random.chance(0.75) ? "pipeline" : "cursor";
    const message = kind === "cursor" ? { batch: valid.batchWith(this.#statement()) } : {
      requests: [...this.#random.pick(valid.streamRequestsWith(this.#statement())), {
        type: "close",
      }],
    };
    return this.#send({
      path: `${encoding.route}/${kind}`,
      body: this.#mutated(encoding, { kind, message }),
    });
  }

  #hrana1(): Promise<string> {
    const stmt = this.#statement();
    const [path, message] = this.#random.pick<[string, Message]>([
      ["/v1/execute", { stmt }],
      ["/v1/batch", { batch: valid.batchWith(stmt) }],
    ]);
    return this.#send({ path, body: this.#mutated(JSON_ENCODING, { kind: "pipeline", message }) });
  }

  /** Gets a baton of each kind from the node, and returns it changed. */
  async #baton(): Promise<string> {
    const first = this.#random.pick([
      { type: "execute", stmt: { sql: "SELECT 1" } },
      { type: "execute", stmt: { sql: "PRAGMA foreign_keys=OFF" } },
      { type: "execute", stmt: { sql: "BEGIN" } },
      { type: "store_sql", sql_id: 1, sql: "SELECT 1" },
    ]);
    const reply = await postBytes(
      `${this.#url}/v3/pipeline`,
      JSON.stringify({ requests: [first] }),
    );
    const baton = mutateText(JSON_ENCODING.decode("pipeline", reply).baton ?? "", this.#random);
    const requests = [{ type: "execute", stmt: this.#statement() }, { type: "close" }];
    return await this.#send({
      path: "/v3/pipeline",
      body: JSON_ENCODING.encode("pipeline", { baton, requests }),
    });
  }

  #dump(): Promise<string> {
    const random = this.#random;
    const dump = random.chance(0.7) ? valid.DUMP : valid.DUMP_ON_COPY;
    const body = random.pick([
      () => Buffer.from(mutateText(dump, random)),
      () => mutateBytes(Buffer.from(dump), random),
      () => mutateBytes(Buffer.from(`\ufeff${dump}`, "utf16le"), random),
      () => mutateBytes(gzipSync(dump), random),
      () => gzipSync(mutateText(dump, random)),
    ])();
    return this.#send({ path: "/db/load", body }, { "content-type": "text/plain" });
  }

  /** Mostly keeps the file's length and hits the bytes in use, so that the checks go deep. */
  #file(): Promise<string> {
    const random = this.#random;
    const file = Uint8Array.from(this.#databaseFile);
    for (let count = 1 + random.below(3); count > 0; count--) {
      let at = random.below(random.chance(0.2) ? 100 : file.length);
      while (at >= 100 && file[at] === 0) at++;
      const part = file.subarray(at, at + 8);
      part.set(mutateBytes(part, random).subarray(0, part.length));
    }
    const body = random.pick([
      () => file,
      () => file,
      () => gzipSync(file),
      () => mutateBytes(file, random),
    ])();
    return this.#send(
      { path: random.chance(0.9) ? "/db/load" : "/boot", body },
      { "content-type": "application/octet-stream" },
    );
  }

  /** Sends a valid conversation with one mutated message. Each message must get a response. */
  async #socket(encoding: Encoding): Promise<string> {
    const random = this.#random;
    const stmt = this.#statement();
    const cursor = [
      { type: "open_cursor", batch: valid.batchWith(stmt) },
      { type: "fetch_cursor", max_count: 3 },
      { type: "close_cursor" },
    ];
    const requests = [
      { type: "open_stream" },
      ...random.pick([...valid.streamRequestsWith(stmt), cursor]),
      { type: "close_stream" },
    ];
    const messages = [
      { type: "hello", jwt: random.chance(0.2) ? valid.TOKEN : undefined },
      ...requests.map((request, at) => ({
        type: "request",
        request_id: at,
        request: { stream_id: 1, cursor_id: 1, ...request },
      })),
    ];
    const victim = random.pick(messages);
    const bodies = messages.map((message) =>
      message === victim
        ? this.#mutated(encoding, { kind: "socket", message })
        : encoding.encode("socket", message)
    );
    const isText = encoding === JSON_ENCODING;
    const subprotocol = isText
      ? random.pick(["hrana1", "hrana2", "hrana3", "hrana3"])
      : encoding.subprotocol;
    this.sent = { head: `WebSocket ${subprotocol} at ${this.#url}`, bodies };

    const socket = new WebSocket(this.#url, [subprotocol]);
    await once(socket, "open", { signal: AbortSignal.timeout(HANG_MS) });
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    let responses = 0;
    socket.on("message", () => ++responses === bodies.length && resolve("answered"));
    socket.on("close", (code) => resolve(`closed with ${code}`));
    socket.on("error", () => resolve("reset"));
    const timer = setTimeout(() => reject(new Error("A message got no response")), HANG_MS);
    for (const body of bodies) {
      socket.send(body, { binary: random.chance(0.01) ? isText : !isText });
    }
    try {
      return await promise;
    } finally {
      clearTimeout(timer);
      socket.terminate();
    }
  }

  #mutated(
    encoding: Encoding,
    { kind, message }: {
      readonly kind: "pipeline" | "cursor" | "socket";
      readonly message: Message;
    },
  ): string | Uint8Array {
    const random = this.#random;
    if (random.chance(0.25)) return encoding.encode(kind, mutateString(message, random));
    const encoded = encoding.encode(kind, message);
    return typeof encoded === "string" ? this.#mutatedJson(encoded) : mutateBytes(encoded, random);
  }

  #mutatedJson(text: string): string | Uint8Array {
    const random = this.#random;
    return random.chance(0.7) ? mutateJson(text, random) : mutateBytes(Buffer.from(text), random);
  }

  async #send(
    { method = "POST", path, body }: Request,
    headers: Record<string, string> = {},
  ): Promise<string> {
    const url = this.#url + path;
    this.sent = {
      head: `${method} ${url} ${JSON.stringify(headers)}`,
      bodies: body === undefined ? [] : [body],
    };
    const mayWait = ASKS_TO_WAIT.test(path);
    try {
      const response = await fetch(url, {
        method,
        headers: { "content-type": "application/json", ...headers },
        body: (body ?? null) as BodyInit | null,
        redirect: "manual",
        signal: AbortSignal.timeout(mayWait ? WAIT_MS : HANG_MS),
      });
      const text = await response.text();
      return response.status >= 500
        ? `${response.status} ${JSON.stringify(text.slice(0, 80))}`
        : `${response.status}`;
    } catch (error) {
      if (mayWait && error instanceof DOMException) return "waited";
      // A node may reject a request and close the connection while the body is still being sent.
      if (error instanceof TypeError) return "reset";
      throw error;
    }
  }
}
