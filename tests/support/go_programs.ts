/**
 * Builds published Go programs for tests. A first build takes minutes, so the test runner runs this
 * file in the background, which fills Go's caches.
 */
import { findMissingToolchain, GO_FLAGS } from "./toolchains.ts";

/** The tags leave out the drivers that no test uses. */
const PROGRAMS = {
  "migrate": { path: "github.com/golang-migrate/migrate/v4/cmd/migrate@v4.20.1", tags: "sqlite" },
  "goose": {
    path: "github.com/pressly/goose/v3/cmd/goose@v3.30.2",
    tags: "no_mssql,no_clickhouse,no_mysql,no_postgres,no_libsql,no_vertica,no_ydb",
  },
  "fake-gcs-server": {
    path: "github.com/fsouza/fake-gcs-server@v1.56.1",
    tags: "disable_grpc_modules",
  },
} as const;

type Name = keyof typeof PROGRAMS;

/** @returns the reason if it fails. */
export async function installGoProgram(name: Name, folder: string): Promise<string | undefined> {
  const missing = findMissingToolchain("go");
  if (missing !== undefined) return missing;
  const { path, tags } = PROGRAMS[name];
  const { success, stderr } = await new Deno.Command("go", {
    args: ["install", `-tags=${tags}`, path],
    env: { GOBIN: folder, GOFLAGS: GO_FLAGS, CGO_ENABLED: "0", GOGC: "400" },
  }).output();
  const lastLine = new TextDecoder().decode(stderr).trim().split("\n").at(-1);
  return success ? undefined : `cannot install ${path}: ${lastLine}`;
}

if (import.meta.main) {
  const folder = await Deno.makeTempDir({ prefix: "dust-go-" });
  // The test that needs a program installs it again, and reports a failure.
  for (const name of Object.keys(PROGRAMS)) await installGoProgram(name as Name, folder);
  await Deno.remove(folder, { recursive: true });
}
