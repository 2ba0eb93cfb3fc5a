import { ok } from "node:assert/strict";
import { isOutOfSpace } from "./errors.ts";

Deno.test("isOutOfSpace() recognizes Deno's errors for a full disk and an exhausted quota", () => {
  ok(
    isOutOfSpace(
      Object.assign(new Error("No space left on device (os error 28)"), { code: "ENOSPC" }),
    ),
  );
  // Deno has no error class for these.
  ok(isOutOfSpace(new Error("Disk quota exceeded (os error 122): open '/data/log'")));
  const ofNode = { code: "UNKNOWN", errno: -122 };
  ok(isOutOfSpace(Object.assign(new Error("UNKNOWN: unknown error, mkdir '/data/2'"), ofNode)));
  ok(!isOutOfSpace(new Error("Input/output error (os error 5)")));
  ok(!isOutOfSpace(Object.assign(new Error("EACCES: permission denied"), { errno: -13 })));
  ok(!isOutOfSpace(new Error("os error 28")));
  ok(!isOutOfSpace("(os error 28)"));
});
