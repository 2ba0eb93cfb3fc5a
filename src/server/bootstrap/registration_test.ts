/**
 * Key-based discovery (M6): which node creates the cluster, and which node maintains the key.
 */
import { deepStrictEqual, match, rejects, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../base/errors/errors.ts";
import { nodeId } from "../../base/names/ids.ts";
import type { MemberRow } from "../../command/member_table.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import type { SharedKey, SharedValue } from "../../services/discovery/shared_key.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import type { LocalIdentity, RemoteIdentity } from "../../transport/peer_identity.ts";
import { type RegisteredMember, Registration } from "./registration.ts";

const [ONE, TWO] = [bytes(1), bytes(2)];
const POLL_MS = 2_000;

/** An in-memory store with a single key. */
class MemoryKey implements SharedKey {
  readonly place = "/k/leader in memory";
  value: SharedValue | undefined;
  isDown = false;
  #revision = 0;

  read(): Promise<SharedValue | undefined> {
    return this.isDown ? Promise.reject(new Error("refused")) : Promise.resolve(this.value);
  }

  replace(before: SharedValue | undefined, text: string): Promise<boolean> {
    const isUnchanged = this.value?.revision === before?.revision;
    if (isUnchanged) this.value = { text, revision: `${++this.#revision}` };
    return Promise.resolve(isUnchanged);
  }

  /** The registered node and its cluster. */
  get holder(): string {
    const { id, addr, cluster } = JSON.parse(this.value?.text ?? "{}");
    return `${id} ${addr} ${cluster?.slice(0, 2)}`;
  }
}

/** Several nodes that share a key and a clock. */
class Place {
  readonly key = new MemoryKey();
  readonly clock = new FakeClock();
  readonly log: string[] = [];
  readonly #stop = new AbortController();
  /** The cluster id of each responding node, by address. */
  readonly up = new Map<string, Uint8Array | undefined>();

  registration(name: string, address = `${name}:1`): Registration {
    return new Registration({
      key: this.key,
      mode: "etcd-kv",
      self: { name, apiUrl: `http://${name}:2`, raftAddress: address },
      clock: this.clock,
      logger: new Logger({
        level: "WARN",
        format: "text",
        component: "test",
        sink: (line) => this.log.push(line),
        wallClockMs: () => 0,
      }),
      stop: this.#stop.signal,
    });
  }

  readonly identify = (address: string): Promise<RemoteIdentity> => {
    if (!this.up.has(address)) return Promise.reject(new OperatingError("not_ready", "not there"));
    return Promise.resolve({ name: "x", clusterId: this.up.get(address) } as RemoteIdentity);
  };

  /** A member that was last known at `address`. */
  member(
    clusterId: Uint8Array,
    { address, leads }: { readonly address: string; readonly leads: boolean },
  ): RegisteredMember {
    const row = { nodeId: 1, raftAddress: address } as MemberRow;
    return {
      status: { id: nodeId(1), isLeader: leads },
      membership: { leader: leads ? row : undefined, table: { nextNodeId: 2, members: [row] } },
      port: { identity: { clusterId } as LocalIdentity, isClosed: false, identify: this.identify },
    };
  }

  async pass(looks: number): Promise<void> {
    for (let look = 0; look < looks; look++) {
      await new Promise((resolve) => setTimeout(resolve, 0));
      this.clock.advance(POLL_MS);
    }
    await new Promise((resolve) => setTimeout(resolve, 0));
  }

  /** Stops all pending waits. */
  async end(): Promise<void> {
    this.#stop.abort();
    await this.pass(1);
  }
}

function bytes(fill: number): Uint8Array {
  return new Uint8Array(16).fill(fill);
}

Deno.test("Registration.shouldCreateCluster(): one of two empty nodes creates the cluster, also after a crash, but not after losing its disk (M6)", async () => {
  const place = new Place();
  const both = Promise.all([
    place.registration("a").shouldCreateCluster(ONE),
    place.registration("b").shouldCreateCluster(TWO),
  ]);
  await place.pass(5);
  deepStrictEqual(await both, [true, false]);
  strictEqual(place.key.holder, "a a:1 01");
  const again = [ONE, bytes(3)].map((each) => place.registration("a").shouldCreateCluster(each));
  deepStrictEqual(await Promise.all(again), [true, false]);
});

Deno.test("Registration.shouldCreateCluster() gives a running cluster time to rewrite a key that the store lost (M6)", async () => {
  const place = new Place();
  const empty = place.registration("b").shouldCreateCluster(TWO);
  await place.pass(1);
  place.key.isDown = true;
  const member = place.member(ONE, { address: "a:1", leads: true });
  const kept = place.registration("a").keep(member);
  await place.pass(20);
  place.key.isDown = false;
  await place.pass(4);
  deepStrictEqual([await empty, place.key.holder], [false, "a a:1 01"]);
  strictEqual(place.log.length, 2, "each says once that the store is gone");
  match(
    place.log[0] ?? "",
    /will retry reason="Cannot use the key \/k\/leader in memory: refused"/,
  );
  await place.end();
  await kept;
});

Deno.test("Registration.keep() follows the leader and does not overwrite the key of another cluster or program (M6)", async () => {
  const place = new Place();
  const leads = true;
  const kept = [place.registration("a").keep(place.member(ONE, { address: "a:1", leads }))];
  await place.pass(1);
  strictEqual(place.key.holder, "a a:1 01");
  await place.end();

  const next = new Place();
  next.key.value = place.key.value;
  kept.push(next.registration("b").keep(next.member(ONE, { address: "b:1", leads })));
  await next.pass(1);
  strictEqual(next.key.holder, "b b:1 01");
  await next.end();

  for (const text of [next.key.value?.text ?? "", '{"id":"q","addr":"q:1"}', "hello"]) {
    const other = new Place();
    other.key.value = { text, revision: "9" };
    kept.push(other.registration("c").keep(other.member(TWO, { address: "c:1", leads })));
    await other.pass(3);
    strictEqual(other.key.value.text, text);
    strictEqual(other.log.length, 1);
    match(other.log[0] ?? "", /delete (the key|it)/);
    await other.end();
  }
  await Promise.all(kept);
});

Deno.test("Registration.keep() provides one meeting address when all members have new addresses", async () => {
  const place = new Place();
  const leads = false;
  const text = JSON.stringify({ id: "a", addr: "a:1", cluster: ONE.toHex() });
  place.key.value = { text, revision: "9" };
  const kept = [place.registration("c").keep(place.member(ONE, { address: "c:1", leads }))];
  await place.pass(2);
  strictEqual(
    place.key.holder,
    "a a:1 01",
    "who is where the others look for it needs no such place",
  );
  place.up.set("b:9", ONE);
  for (const name of ["b", "d"]) {
    const member = place.member(ONE, { address: `${name}:1`, leads });
    kept.push(place.registration(name, `${name}:9`).keep(member));
  }
  await place.pass(5);
  deepStrictEqual([place.key.holder, place.key.value.revision], ["b b:9 01", "1"]);
  await place.end();
  await Promise.all(kept);
});

Deno.test("Registration.findMember() rejects an address that now belongs to another cluster", async () => {
  const place = new Place();
  const registration = place.registration("b");
  const port = { identify: place.identify };
  await rejects(registration.findMember(port), { message: /key \/k\/leader .*does not exist yet/ });
  const text = JSON.stringify({ id: "a", addr: "a:1", cluster: ONE.toHex() });
  place.key.value = { text, revision: "9" };
  await rejects(registration.findMember(port), { message: /not there; if all .* delete the key/ });
  place.up.set("a:1", TWO);
  await rejects(registration.findMember(port), {
    message: /x at that address is not a member of it; if/,
  });
  place.up.set("a:1", ONE);
  deepStrictEqual(await registration.findMember(port), ["a:1"]);
  deepStrictEqual(registration.status(), {
    mode: "etcd-kv",
    key: "/k/leader in memory",
    last_addresses: ["a:1"],
    last_error: "",
  });
});
