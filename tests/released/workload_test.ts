/** The workload of the fixtures runs on this build, so that it can be recorded as a release. */
import { doesNotMatch, match } from "node:assert/strict";
import { startNode } from "../support/process.ts";
import { Workload } from "./workload.ts";

Deno.test("the workload of the fixtures has its intended outcomes on this build", async () => {
  await using node = await startNode();
  const workload = new Workload(node);
  await workload.writeBeforeSnapshot();
  await workload.loadFile();
  await workload.writeTail();
  const contents = Object.values(await workload.contents()).join();
  match(contents, /hrana committed.*hrana autocommit/);
  doesNotMatch(contents, /hrana conflict|replaced by the load/);
});
