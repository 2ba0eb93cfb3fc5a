/**
 * The WAL stays bounded without readers and with a long-running one (durable applied index, D3).
 */
import { ok, strictEqual } from "node:assert/strict";
import { Connection } from "../../../sqlite/connection.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import { TemporaryFolder, testLibrary } from "../../../sqlite/testing/fixtures.ts";
import { setAutomaticCheckpoint } from "../../../sqlite/wal.ts";
import { ScanThrottle } from "../../jobs/integrity/scan_throttle.ts";
import {
  SCAN_LARGE_PAUSE_FACTOR,
  SCAN_SLICE_MS,
  WAL_CHECKPOINT_PAGES,
  WAL_GATE_BYTES,
  WAL_GATE_MS_MAX,
} from "../../shared/limits.ts";
import { ReadGate } from "../../shared/connections/read_gate.ts";
import { BackgroundCheckpoint } from "./background_checkpoint.ts";
import { WalCheckpointer } from "./wal_checkpointer.ts";

const PAGE_BYTES = 4096;

/** A writer's connection with a checkpointer, and a clock that advances only during sleeps. */
class KeptWal implements Disposable {
  readonly #folder = new TemporaryFolder();
  readonly path = this.#folder.file("db.sqlite");
  readonly connection: Connection;
  readonly gateMemory = ReadGate.allocate();
  readonly checkpointer: WalCheckpointer;
  complaints = 0;
  cacheBytes = 0;
  databaseBytes = 0;
  /** How long a background pass seems to take. */
  passMs = 0;
  passCount = 0;
  digestWalBytesMax = 0;
  fullCount = 0;
  nowMs = 0;

  constructor() {
    this.connection = Connection.open(testLibrary(), { path: this.path, mode: "create" });
    this.connection.exec(
      "PRAGMA journal_mode=WAL; PRAGMA synchronous=OFF; CREATE TABLE t(a)",
    );
    setAutomaticCheckpoint(this.connection, 0);
    setSwitches(this.connection, { noCheckpointOnClose: true });
    this.checkpointer = new WalCheckpointer({
      connection: this.connection,
      fitCache: () => this.cacheBytes,
      startInBackground: () => this.#runPass(),
      gate: new ReadGate(this.gateMemory),
      walBytes: () => this.walBytes,
      databaseBytes: () => this.databaseBytes,
      digestWalBytesMax: () => this.digestWalBytesMax,
      nowMs: () => this.nowMs,
      sleepMs: (durationMs) => {
        this.nowMs += durationMs;
      },
      onFull: () => {
        this.fullCount += 1;
      },
      onBlockedByReaders: () => {
        this.complaints += 1;
      },
    });
  }

  #runPass() {
    const { path, connection: { library } } = this;
    using real = new BackgroundCheckpoint({ library, path, synchronous: "off" });
    const sleeper = new Int32Array(new SharedArrayBuffer(4));
    while (real.isRunning) Atomics.wait(sleeper, 0, 0, 1);
    this.passCount += 1;
    const endMs = this.nowMs + this.passMs;
    const isRunning = () => this.nowMs < endMs;
    return {
      get isRunning() {
        return isRunning();
      },
      [Symbol.dispose]: () => undefined,
    };
  }

  get walBytes(): number {
    return Deno.statSync(`${this.path}-wal`).size;
  }

  get isGateOpen(): boolean {
    return !new ReadGate(this.gateMemory).isClosed;
  }

  /** Calls `maintain` as the idle writer does. */
  idle(durationMs: number): void {
    for (const untilMs = this.nowMs + durationMs; this.nowMs < untilMs; this.nowMs += 20) {
      if (this.checkpointer.isWaiting) this.checkpointer.maintain({ isLowOnSpace: false });
    }
  }

  /** Writes this many bytes in one-megabyte transactions, calling `maintain` after each. */
  write(sizeBytes: number): void {
    for (let written = 0; written < sizeBytes; written += 1_000_000) {
      this.connection.exec("INSERT INTO t VALUES(zeroblob(1000000)); DELETE FROM t");
      this.checkpointer.maintain({ isLowOnSpace: false });
    }
  }

  /** Writes one page every 100 ms. @returns the largest size of the WAL meanwhile. */
  trickle(pageCount: number): number {
    let sizeBytesMax = 0;
    for (let count = 0; count < pageCount; count++) {
      this.nowMs += 100;
      this.connection.exec("REPLACE INTO t(rowid, a) VALUES(1, random())");
      this.checkpointer.maintain({ isLowOnSpace: false });
      sizeBytesMax = Math.max(sizeBytesMax, this.walBytes);
    }
    return sizeBytesMax;
  }

  [Symbol.dispose](): void {
    this.connection.close();
    this.#folder[Symbol.dispose]();
  }
}

Deno.test("WalCheckpointer keeps the WAL near its threshold when there are no readers", () => {
  using wal = new KeptWal();
  wal.write(200_000_000);
  ok(wal.walBytes < 2 * WAL_CHECKPOINT_PAGES * PAGE_BYTES, `${wal.walBytes} bytes`);
  strictEqual(wal.complaints, 0);
  ok(wal.isGateOpen);
});

Deno.test("WalCheckpointer soon repeats a checkpoint that a short read has blocked", () => {
  using wal = new KeptWal();
  using reader = Connection.open(testLibrary(), { path: wal.path, mode: "readonly" });
  wal.trickle(WAL_CHECKPOINT_PAGES - 10);
  reader.exec("BEGIN; SELECT count(*) FROM t");
  wal.trickle(20);
  reader.exec("COMMIT");
  const sizeBytes = wal.trickle(WAL_CHECKPOINT_PAGES);
  ok(sizeBytes < 1.05 * WAL_CHECKPOINT_PAGES * PAGE_BYTES, `${sizeBytes} bytes`);
});

Deno.test("WalCheckpointer reuses an enlarged WAL under heavy writes, and shrinks it under light ones", () => {
  using wal = new KeptWal();
  using reader = Connection.open(testLibrary(), { path: wal.path, mode: "readonly" });
  reader.exec("BEGIN; SELECT count(*) FROM t");
  wal.write(40_000_000);
  reader.exec("COMMIT");
  wal.write(40_000_000);
  ok(wal.walBytes > 40_000_000, `${wal.walBytes} bytes`);
  wal.trickle(60);
  ok(wal.walBytes < 1.05 * WAL_CHECKPOINT_PAGES * PAGE_BYTES, `${wal.walBytes} bytes`);
  strictEqual(reader.query("SELECT count(*) FROM t")[0]?.[0], 1);
});

Deno.test("WalCheckpointer closes the gate for a long-running reader, reports it, and eventually truncates the WAL", () => {
  using wal = new KeptWal();
  using reader = Connection.open(testLibrary(), { path: wal.path, mode: "readonly" });
  reader.exec("BEGIN");
  reader.query("SELECT count(*) FROM t");
  wal.write(WAL_GATE_BYTES + 10_000_000);
  ok(!wal.isGateOpen);
  ok(wal.checkpointer.isWaiting);
  wal.idle(3 * WAL_GATE_MS_MAX);
  ok(wal.complaints >= 2, `${wal.complaints} complaints`);
  ok(!wal.isGateOpen);
  reader.exec("COMMIT");
  wal.idle(60);
  ok(wal.isGateOpen);
  strictEqual(wal.walBytes, 0);
  strictEqual(reader.query("SELECT count(*) FROM t")[0]?.[0], 0);
});

Deno.test("WalCheckpointer lets the WAL grow during a digest (V1), as far as free space allows", () => {
  using wal = new KeptWal();
  using reader = Connection.open(testLibrary(), { path: wal.path, mode: "readonly" });
  const gate = new ReadGate(wal.gateMemory);
  const check = gate.beginCheck();
  wal.digestWalBytesMax = 2 * WAL_GATE_BYTES;
  reader.exec("BEGIN");
  reader.query("SELECT count(*) FROM t");
  wal.write(WAL_GATE_BYTES + 20_000_000);
  ok(wal.isGateOpen);
  wal.write(WAL_GATE_BYTES);
  ok(!wal.isGateOpen, "past the room");
  reader.exec("COMMIT");
  wal.idle(60);
  ok(wal.isGateOpen);
  reader.exec("BEGIN");
  reader.query("SELECT count(*) FROM t");
  wal.write(WAL_GATE_BYTES + 10_000_000);
  ok(wal.isGateOpen);
  check[Symbol.dispose]();
  wal.write(10_000_000);
  ok(!wal.isGateOpen, "the digest has ended");
  reader.exec("COMMIT");
});

/** Holds the WAL as a scan does, on a disk without a limit. */
function beginScan(wal: KeptWal): Disposable {
  const stack = new DisposableStack();
  wal.digestWalBytesMax = Infinity;
  stack.use(new ReadGate(wal.gateMemory).beginScan());
  stack.use(Connection.open(testLibrary(), { path: wal.path, mode: "readonly" }))
    .exec("BEGIN; SELECT count(*) FROM t");
  return stack;
}

Deno.test("WalCheckpointer ends the pauses of a scan that holds the WAL, with any cache", () => {
  for (const cacheBytes of [0, 12_000_000, 32_000_000]) {
    using wal = new KeptWal();
    wal.cacheBytes = cacheBytes;
    // A checkpoint adopts the cache's size.
    wal.write(10_000_000);
    using _scan = beginScan(wal);
    const throttle = new ScanThrottle({
      gate: new ReadGate(wal.gateMemory),
      pauseFactor: SCAN_LARGE_PAUSE_FACTOR,
      isStopped: () => false,
      nowMs: () => wal.nowMs,
      waitMs: (durationMs) => {
        wal.nowMs += durationMs;
        wal.write(1_000_000);
      },
    });
    for (let slice = 0; slice < 10; slice++) {
      wal.nowMs += SCAN_SLICE_MS;
      ok(throttle.shouldContinue());
    }
    ok(wal.walBytes < WAL_GATE_BYTES, `${wal.walBytes} bytes with a cache of ${cacheBytes}`);
  }
});

Deno.test("WalCheckpointer interrupts a scan once the WAL is as large as the database", () => {
  for (const cacheBytes of [0, 12_000_000]) {
    using wal = new KeptWal();
    [wal.cacheBytes, wal.databaseBytes] = [cacheBytes, 100_000_000];
    using _scan = beginScan(wal);
    wal.write(90_000_000);
    ok(wal.isGateOpen);
    wal.write(30_000_000);
    ok(!wal.isGateOpen, `${wal.walBytes} bytes with a cache of ${cacheBytes}`);
  }
});

Deno.test("WalCheckpointer blocks no reads during a copy of the database, and truncates the WAL afterward", () => {
  using wal = new KeptWal();
  using copier = Connection.open(testLibrary(), { path: wal.path, mode: "readonly" });
  const gate = new ReadGate(wal.gateMemory);
  const beginCopy = (): void => {
    gate.beginCopy();
    copier.exec("BEGIN");
    copier.query("SELECT count(*) FROM t");
  };
  const endCopy = (): void => {
    copier.exec("COMMIT");
    gate.endCopy();
    wal.idle(6000);
    ok(wal.isGateOpen);
    strictEqual(wal.walBytes, 0);
  };
  beginCopy();
  wal.write(WAL_GATE_BYTES + 10_000_000);
  const until = wal.nowMs + 3 * WAL_GATE_MS_MAX;
  for (; wal.nowMs < until; wal.nowMs += 20) wal.checkpointer.maintain({ isLowOnSpace: false });
  ok(wal.isGateOpen);
  ok(wal.checkpointer.isWaiting, "nobody would empty it behind the copy");
  strictEqual(wal.complaints, 0);
  endCopy();
  // A copy that begins while the gate is closed for a reader.
  using reader = Connection.open(testLibrary(), { path: wal.path, mode: "readonly" });
  reader.exec("BEGIN");
  reader.query("SELECT count(*) FROM t");
  wal.write(WAL_GATE_BYTES + 10_000_000);
  ok(!wal.isGateOpen);
  beginCopy();
  wal.idle(60);
  ok(wal.isGateOpen);
  reader.exec("COMMIT");
  endCopy();
});

Deno.test("WalCheckpointer truncates a small WAL when space is too low for writes", () => {
  using wal = new KeptWal();
  wal.write(2_000_000);
  ok(wal.walBytes > 0);
  wal.checkpointer.maintain({ isLowOnSpace: true });
  strictEqual(wal.walBytes, 0);
  ok(wal.isGateOpen);
  strictEqual(wal.fullCount, 0);
});

Deno.test("WalCheckpointer copies a large WAL in the background, slows only heavy writes, and shrinks it later", () => {
  using wal = new KeptWal();
  wal.cacheBytes = 64 * 1024 * 1024;
  wal.passMs = 500;
  while (wal.passCount === 0) wal.write(1_000_000);
  ok(wal.walBytes >= wal.cacheBytes);
  wal.write(25_000_000);
  strictEqual(wal.nowMs, 0);
  wal.write(15_000_000);
  const slowedMs = wal.nowMs;
  ok(slowedMs > 0);
  wal.connection.exec("INSERT INTO t VALUES(1)");
  wal.checkpointer.maintain({ isLowOnSpace: false });
  strictEqual(wal.nowMs, slowedMs);
  wal.idle(12_000);
  ok(wal.isGateOpen && !wal.checkpointer.isWaiting);
  strictEqual(wal.walBytes, 0);
  strictEqual(wal.connection.query("SELECT count(*) FROM t")[0]?.[0], 1);
});

Deno.test("ReadGate lets reads pass, and blocks them for a limited time while it is closed", () => {
  const memory = ReadGate.allocate();
  const gate = new ReadGate(memory);
  const passed = (): number => {
    const started = performance.now();
    gate.pass(30);
    return performance.now() - started;
  };
  ok(passed() < 20);
  new ReadGate(memory).close();
  ok(passed() >= 29);
  new ReadGate(memory).open();
  ok(passed() < 20);
});
