import { ok, strictEqual } from "node:assert/strict";
import { type FolderHold, type FolderLockOutcome, tryHoldFolder } from "./deno_folder_lock.ts";

function held(outcome: FolderLockOutcome): FolderHold {
  ok(outcome.kind === "held", outcome.kind);
  return outcome.hold;
}

async function withFolder(work: (path: string) => void): Promise<void> {
  const parent = await Deno.makeTempDir();
  try {
    Deno.mkdirSync(`${parent}/held`);
    work(`${parent}/held`);
  } finally {
    await Deno.remove(parent, { recursive: true });
  }
}

Deno.test("tryHoldFolder() grants one lock at a time", async () => {
  await withFolder((path) => {
    const alone = held(tryHoldFolder(path));
    strictEqual(tryHoldFolder(path).kind, "busy");
    alone.release();
    const next = held(tryHoldFolder(path));
    alone.release();
    strictEqual(tryHoldFolder(path).kind, "busy", "a second release does nothing");
    next.release();
  });
});

Deno.test("tryHoldFolder() locks the folder currently at the path, not an earlier one", async () => {
  await withFolder((path) => {
    const old = held(tryHoldFolder(path));
    Deno.removeSync(path);
    strictEqual(tryHoldFolder(path).kind, "missing");
    Deno.mkdirSync(path);
    const relocked = held(tryHoldFolder(path));
    old.release();
    strictEqual(tryHoldFolder(path).kind, "busy");
    relocked.release();
  });
});

Deno.test("tryHoldFolder() does not follow a symbolic link", async () => {
  await withFolder((path) => {
    Deno.symlinkSync(path, `${path}-link`);
    strictEqual(tryHoldFolder(`${path}-link`).kind, "missing");
  });
});
