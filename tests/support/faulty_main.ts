/**
 * `dust serve` with faults that need root or minutes otherwise, for the `program` of a test node. Each
 * lasts while a file beside the data directory exists:
 *
 *   DATA_DIR.ahead   the wall clock is a year ahead
 *   DATA_DIR.slow    the switch to a loaded file takes 100 s of a monotonic clock that runs fast
 *   DATA_DIR.full    each attempt at that switch takes 25 s of that clock, and finds the disk full
 *   DATA_DIR.behind  neither the file of a load nor a copy of the leader's database arrives
 *   DATA_DIR.unhealed  the node does not look for the files that it lacks
 *   DATA_DIR.request, DATA_DIR.pipeline
 *                    a relayed call is canceled just as its first request, or its pipeline, has ended
 */
import { existsSync } from "node:fs";
import { OperatingError } from "../../src/base/errors/errors.ts";
import { serve } from "../../src/cli/serve.ts";
import { Pipelines } from "../../src/api/hrana/routing/pipelines.ts";
import { HranaStream } from "../../src/api/hrana/stream/stream.ts";
import { Healer } from "../../src/node/upkeep/healing/healer.ts";
import { Peers } from "../../src/node/member/peers.ts";
import { DenoClock } from "../../src/base/os/deno_clock.ts";
import { LoadFiles } from "../../src/state_machine/main/load/load_files.ts";

const YEAR_MS = 365 * 24 * 60 * 60 * 1000;

const dataDirectory = Deno.args.at(-1);
let skippedMs = 0;

DenoClock.prototype.wallMs = () =>
  Date.now() + (existsSync(`${dataDirectory}.ahead`) ? YEAR_MS : 0);
DenoClock.prototype.monotonicMs = () => performance.now() + skippedMs;

async function pass(seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    await new DenoClock().sleep(20);
    skippedMs += 980;
  }
}

const { install } = LoadFiles.prototype;
LoadFiles.prototype.install = async function (...args): ReturnType<typeof install> {
  if (existsSync(`${dataDirectory}.slow`)) await pass(100);
  if (existsSync(`${dataDirectory}.full`)) {
    await pass(25);
    throw new OperatingError("disk_full", "no space");
  }
  return await install.apply(this, args);
};

const { stage } = LoadFiles.prototype;
LoadFiles.prototype.stage = function (...args): ReturnType<typeof stage> {
  if (!existsSync(`${dataDirectory}.behind`)) return stage.apply(this, args);
  return Promise.reject(new OperatingError("disk_full", "no space"));
};

const { onTick } = Healer.prototype;
Healer.prototype.onTick = function (nowMs): void {
  if (!existsSync(`${dataDirectory}.unhealed`)) onTick.call(this, nowMs);
};

const { receivedState } = Peers.prototype;
Peers.prototype.receivedState = function (...args): ReturnType<typeof receivedState> {
  return existsSync(`${dataDirectory}.behind`) ? undefined : receivedState.apply(this, args);
};

const { handle } = HranaStream.prototype;
HranaStream.prototype.handle = async function (request, caller): ReturnType<typeof handle> {
  const result = await handle.call(this, request, caller);
  if (existsSync(`${dataDirectory}.request`)) caller.disconnect();
  return result;
};

const { run } = Pipelines.prototype;
Pipelines.prototype.run = async function (pipeline, caller): ReturnType<typeof run> {
  const response = await run.call(this, pipeline, caller);
  if (existsSync(`${dataDirectory}.pipeline`)) caller.disconnect();
  return response;
};

Deno.exit(await serve(Deno.args.slice(1), Deno.env.toObject()));
