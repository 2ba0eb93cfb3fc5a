import { strictEqual } from "node:assert/strict";
import { joinPath } from "../../os/files/file_system.ts";
import { testLibraryLocation } from "../../sqlite/testing/fixtures.ts";
import { copyOnThread } from "./copy_thread.ts";
import { generationPath } from "./state_folders.ts";
import { makeInitialState } from "../testing/fixtures.ts";

Deno.test("copyOnThread() retries a failed open, since file descriptors may be exhausted briefly", async () => {
  const dataDirectory = await Deno.makeTempDir();
  const { index, generation } = await makeInitialState(dataDirectory);
  const from = generationPath({ dataDirectory, generation });
  const away = `${from}.away`;
  await Deno.rename(from, away);
  const path = joinPath(dataDirectory, "copy");
  const library = testLibraryLocation();
  const copied = copyOnThread({ library, from, to: "file", path, isDurable: false });
  await new Promise((resolve) => setTimeout(resolve, 500));
  await Deno.rename(away, from);
  strictEqual((await copied).index, index);
  await Deno.remove(dataDirectory, { recursive: true });
});
