/**
 * The statements through `dustdb`, and a page of Django's admin, beside `psycopg`. One process of
 * clients/python/tests/benchmark.py runs them all.
 */
import { ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { linesOf } from "../../../src/base/formats/text_lines.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { runScript } from "../../support/toolchains.ts";
import type { Postgres } from "../postgres.ts";
import type { Job, Turn } from "./comparison.ts";
import { PLACES, WORKS } from "./statements.ts";

const PACKAGE = fileURLToPath(new URL("../../../clients/python", import.meta.url));

export async function pythonJobs(
  url: string,
  server: Postgres,
  stack: AsyncDisposableStack,
): Promise<readonly Job[]> {
  const folder = stack.use(new TemporaryFolder());
  await runScript(
    `python3 -m pip install --quiet '${PACKAGE}' django 'psycopg[binary]'`,
    folder.path,
  );
  const asHex = (_: string, value: unknown): unknown =>
    value instanceof Uint8Array ? { hex: value.toHex() } : value;
  Deno.writeTextFileSync(folder.file("works.json"), JSON.stringify(WORKS, asHex));
  const child = stack.use(new Deno.Command("python3", {
    args: [`${PACKAGE}/tests/benchmark.py`, url, server.url, folder.file("works.json")],
    env: { PYTHONPATH: folder.path },
    stdin: "piped",
    stdout: "piped",
  }).spawn());
  const input = stack.adopt(child.stdin.getWriter(), (writer) => writer.close());
  const counts = linesOf(child.stdout);
  const jobOf = (title: string, work: object): Job => {
    const turn = (client: string): Turn => async (durationMs) => {
      const order = JSON.stringify({ ...work, client, durationMs });
      await input.write(new TextEncoder().encode(`${order}\n`));
      const { done, value } = await counts.next();
      ok(!done, "benchmark.py has ended");
      return Number(value);
    };
    return { title, dust: { dustdb: turn("dustdb") }, peerName: "psycopg", peer: turn("psycopg") };
  };
  return [
    ...WORKS.flatMap(({ title }, work) =>
      PLACES.map(({ suffix, isTransaction }) => jobOf(title + suffix, { work, isTransaction }))
    ),
    jobOf("List 21 users in Django's admin", {}),
  ];
}
