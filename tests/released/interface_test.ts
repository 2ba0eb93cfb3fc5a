/**
 * Nothing that the last release offered is gone from this build: flags, environment variables, tasks, dot
 * commands, routes, metrics and keys. Additions are allowed.
 */
import { deepStrictEqual, notStrictEqual, ok, strictEqual } from "node:assert/strict";
import { dirname } from "node:path";
import { LAST_RELEASE } from "../support/builds.ts";
import { untilFacts } from "../support/cluster.ts";
import { mainPath, type TestNode } from "../support/process.ts";
import type { ReleasedInterface } from "./interface.ts";
import {
  flagRounds,
  listDotCommands,
  listTasks,
  listVariables,
  parseFlags,
} from "./interface_commands.ts";
import { listNames, type Names, visitRoles } from "./interface_names.ts";
import { probeRoute } from "./interface_routes.ts";
import { releaseFolder } from "./releases.ts";

const PROJECT = dirname(mainPath());

/** Some keys appear only after background work, such as the first automatic backup. */
const NAMES_MS_MAX = 60_000;

/** Names that are gone on purpose. The command line can hold secrets. */
const WITHDRAWN = ["/debug/vars cmdline"];

const release = LAST_RELEASE.commit;
const path = `${releaseFolder(release)}/interface.json`;
const released: ReleasedInterface = JSON.parse(Deno.readTextFileSync(path));

for (const [command, { flags, variables }] of Object.entries(released.commands)) {
  Deno.test(`release ${release}: dust ${command} keeps its flags and variables`, async () => {
    const rounds = flagRounds(command, flags);
    for (const round of rounds) {
      const singleDash = round.map((flag) => flag.replace(/^--/, "-"));
      const { code, stderr } = await parseFlags(PROJECT, command, [...round, ...singleDash]);
      strictEqual(code, 0, stderr);
    }
    const control = await parseFlags(PROJECT, command, [...rounds[0] ?? [], "--no-such-flag"]);
    notStrictEqual(control.code, 0, "--help hides unknown flags, so this test proves nothing");
    if (variables.length === 0) return;
    deepStrictEqual(missing(variables, await listVariables(PROJECT, command)), []);
  });
}

Deno.test(`release ${release}: keeps its tasks`, () => {
  deepStrictEqual(missing(released.tasks, listTasks(PROJECT)), []);
});

Deno.test(`release ${release}: keeps its dot commands, routes, metrics and keys`, async (t) => {
  await visitRoles(PROJECT, async (role, node) => {
    if (role === "single") {
      await t.step("dot commands", async () => {
        const found = await listDotCommands(PROJECT, node.httpAddress);
        deepStrictEqual(missing(released.dotCommands, found), []);
      });
      await t.step("routes", () => checkRoutes(node, released.routes));
    }
    await t.step(`metrics and keys: ${role}`, () => checkNames(node, released.names[role]));
  });
});

function missing(released: readonly string[], found: readonly string[]): string[] {
  ok(released.length > 0, "The recorded list is empty");
  return released.filter((name) => !found.includes(name));
}

/** A request that succeeded keeps its status. One that failed must still reach its route. */
async function checkRoutes(node: TestNode, routes: ReleasedInterface["routes"]): Promise<void> {
  strictEqual(await probeRoute(node, { request: "GET /no-such-route" }), 404);
  const changed: string[] = [];
  for (const route of routes) {
    const status = await probeRoute(node, route);
    const isKept = route.status < 400 ? status === route.status : status !== 404 && status !== 405;
    if (!isKept) changed.push(`${route.request}: ${status}, was ${route.status}`);
  }
  deepStrictEqual(changed, []);
}

/** Fails with the list of missing names unless all appear in time. */
async function checkNames(node: TestNode, released: Names): Promise<void> {
  const listMissing = async (): Promise<{ missing: string[] }> => {
    const found = await listNames(node);
    return {
      missing: Object.entries(released).flatMap(([path, names]) =>
        missing(names, found[path] ?? []).map((name) => `${path} ${name}`)
      ).filter((name) => !WITHDRAWN.includes(name)),
    };
  };
  await untilFacts(listMissing, (result) => result.missing.length === 0, NAMES_MS_MAX);
}
