/**
 * What a release stored opens in this build: same contents, same responses for its idempotency
 * keys, pending CDC events delivered, and a new write accepted. Runs every fixture of every
 * recorded release.
 */
import { deepStrictEqual, ok } from "node:assert/strict";
import { checkFixture, type Fixture, type OpenOptions } from "./fixture.ts";
import { releaseFolder, releases } from "./releases.ts";

for (const release of releases()) {
  const folder = releaseFolder(release);
  const names = [...Deno.readDirSync(folder)].flatMap(({ name }) =>
    name.endsWith(".tar.gz") ? [name.slice(0, -".tar.gz".length)] : []
  ).sort();
  ok(names.length > 0, `Release ${release} has no fixtures`);
  for (const name of names) {
    const fixture: Fixture = JSON.parse(Deno.readTextFileSync(`${folder}/${name}.json`));
    const cases: OpenOptions[] = ramLosses(fixture).map((ramLost) => ({ ramLost }));
    // The feature level must rise without it.
    if (fixture.nodes.length > 1) cases.push({ ramLost: [], absent: fixture.nodes[0]?.id });
    for (const options of cases) {
      const { ramLost, absent } = options;
      const loss = ramLost.length === 0 ? "" : `, RAM folder of ${ramLost.join()} lost`;
      Deno.test(`release ${release}: opens ${name}${loss}${absent ? `, without ${absent}` : ""}`, async () => {
        const archive = Deno.readFileSync(`${folder}/${name}.tar.gz`);
        deepStrictEqual(await checkFixture(archive, fixture, options), fixture.pendingChanges);
      });
    }
  }
}

/**
 * A single node in memory runs with and without its RAM folder. A cluster covers both in one run.
 */
function ramLosses({ nodes }: Fixture): string[][] {
  const last = nodes.findLast(({ onDisk }) => !onDisk);
  if (last === undefined) return [[]];
  return nodes.length === 1 ? [[], [last.id]] : [[last.id]];
}
