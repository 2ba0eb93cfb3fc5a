import { ok } from "node:assert/strict";
import { isNoRoom } from "./errors.ts";

Deno.test("isNoRoom() recognizes Deno's errors for a full disk and an exhausted quota", () => {
  ok(
    isNoRoom(Object.assign(new Error("No space left on device (os error 28)"), { code: "ENOSPC" })),
  );
  // Deno has no error class for these.
  ok(isNoRoom(new Error("Disk quota exceeded (os error 122): open '/data/log'")));
  const ofNode = { code: "UNKNOWN", errno: -122 };
  ok(isNoRoom(Object.assign(new Error("UNKNOWN: unknown error, mkdir '/data/2'"), ofNode)));
  ok(!isNoRoom(new Error("Input/output error (os error 5)")));
  ok(!isNoRoom(Object.assign(new Error("EACCES: permission denied"), { errno: -13 })));
  ok(!isNoRoom(new Error("os error 28")));
  ok(!isNoRoom("(os error 28)"));
});
