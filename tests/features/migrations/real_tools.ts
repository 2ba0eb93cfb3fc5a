/** Installs the published migration tools, and runs them on a database file. */
import { installGoProgram } from "../../support/go_programs.ts";
import { findMissingProgram, findMissingToolchain, runScript } from "../../support/toolchains.ts";

export interface RealTool {
  /** @returns the reason if that is not possible on this machine. */
  readonly install: (folder: string) => Promise<string | undefined>;
  /** Runs in that folder, and applies the migrations of `$DIR` to the file `db`. */
  readonly script: string;
}

const DRIZZLE = nodeScript(`
  import { drizzle } from "drizzle-orm/libsql";
  import { migrate } from "drizzle-orm/libsql/migrator";
  await migrate(drizzle("file:db"), { migrationsFolder: process.env.DIR });`);

/** Prisma's native engine is not on npm. The WebAssembly build leaves the listing to its caller. */
const PRISMA = nodeScript(`
  import { readdirSync, readFileSync } from "node:fs";
  import { PrismaLibSql } from "@prisma/adapter-libsql";
  import { bindMigrationAwareSqlAdapterFactory } from "@prisma/driver-adapter-utils";
  import * as bindings from "@prisma/schema-engine-wasm/schema_engine_bg";
  const wasm = readFileSync("node_modules/@prisma/schema-engine-wasm/schema_engine_bg.wasm");
  const { instance } = await WebAssembly.instantiate(wasm, { "./schema_engine_bg.js": bindings });
  bindings.__wbg_set_wasm(instance.exports);
  instance.exports.__wbindgen_start();
  const engine = await bindings.SchemaEngine.new(
    { datamodels: [["schema.prisma", 'datasource db {\\n provider = "sqlite"\\n}']] },
    () => {},
    bindMigrationAwareSqlAdapterFactory(new PrismaLibSql({ url: "file:db" })),
  );
  const baseDir = process.env.DIR;
  const lockfile = { path: "migration_lock.toml", content: null };
  const migrationDirectories = readdirSync(baseDir).filter((path) => path !== lockfile.path).map((path) => {
    const value = readFileSync(baseDir + "/" + path + "/migration.sql", "utf8");
    return { path, migrationFile: { path: "migration.sql", content: { tag: "ok", value } } };
  });
  await engine.applyMigrations({
    migrationsList: { baseDir, lockfile, shadowDbInitScript: "", migrationDirectories },
    filters: { externalTables: [], externalEnums: [] },
  });`);

/** The variables turn off telemetry, the update check and a request for the machine's location. */
const WRANGLER = `
  export WRANGLER_SEND_METRICS=false WRANGLER_SEND_ERROR_REPORTS=false WRANGLER_HIDE_BANNER=true
  export WRANGLER_NO_SKILLS_UPDATE_PROMPTS=true CLOUDFLARE_CF_FETCH_ENABLED=false CI=1 HOME="$PWD"
  echo "d1_databases = [{ binding = 'DB', database_name = 'db', database_id = 'db', migrations_dir = '$DIR' }]" > wrangler.toml
  node_modules/.bin/wrangler d1 migrations apply db --local
  ln -sf .wrangler/state/v3/d1/*/[0-9a-f]*.sqlite db`;

const FLYWAY = `cat > Run.java <<'END'
  class Run {
    public static void main(String[] args) {
      org.flywaydb.core.Flyway.configure().dataSource("jdbc:sqlite:db", "", "").locations(args).load().migrate();
    }
  }
END
  REDGATE_DISABLE_TELEMETRY=true java -XX:TieredStopAtLevel=1 -cp '*' Run.java "filesystem:$DIR"`;

/** By the name of their layout. */
export const REAL_TOOLS = {
  "drizzle": { install: fromNpm("drizzle-orm@0.45.4 @libsql/client@0.18.0"), script: DRIZZLE },
  "drizzle-v1": {
    install: fromNpm("drizzle-orm@1.0.0-rc.4 @libsql/client@0.18.0"),
    script: DRIZZLE,
  },
  "prisma": {
    install: fromNpm(
      "@prisma/adapter-libsql@7.10.1 @prisma/driver-adapter-utils@7.10.1 " +
        "@prisma/schema-engine-wasm@8.1.0-1.d1b3f377ca835d73fd50954a5e22128b9ebdd6b8",
    ),
    script: PRISMA,
  },
  "d1": {
    install: fromNpm("wrangler@4.180.0"),
    script: WRANGLER,
  },
  "golang-migrate": {
    install: (folder) => installGoProgram("migrate", folder),
    script: './migrate -path "$DIR" -database sqlite://db up',
  },
  "goose": {
    install: (folder) => installGoProgram("goose", folder),
    script: './goose -dir "$DIR" sqlite3 db up',
  },
  "dbmate": {
    install: fromNpm("dbmate@2.36.0"),
    script: 'node_modules/.bin/dbmate --url sqlite:db -d "$DIR" --no-dump-schema up',
  },
  // These two take minutes to compile, so they run only where they are already installed.
  "diesel": {
    install: () => Promise.resolve(findMissingProgram("diesel --version")),
    script: 'touch diesel.toml; diesel migration run --database-url db --migration-dir "$DIR"',
  },
  "sqlx": {
    install: () => Promise.resolve(findMissingProgram("sqlx --version")),
    script: 'sqlx migrate run --database-url "sqlite:db?mode=rwc" --source "$DIR"',
  },
  "flyway": {
    install: fromMaven("org.flywaydb:flyway-core:13.15.0", "org.xerial:sqlite-jdbc:3.55.0.0"),
    script: FLYWAY,
  },
} as const satisfies Record<string, RealTool>;

function nodeScript(source: string): string {
  return `node --input-type=module <<'END'\n${source}\nEND`;
}

function fromNpm(packages: string): RealTool["install"] {
  return async (folder) => {
    const missing = findMissingToolchain("js");
    const script =
      `echo {} > package.json; npm install --ignore-scripts --prefer-offline --legacy-peer-deps ${packages}`;
    if (missing === undefined) await runScript(script, folder);
    return missing;
  };
}

function fromMaven(...artifacts: readonly string[]): RealTool["install"] {
  return async (folder) => {
    const missing = findMissingProgram("mvn --version");
    for (const artifact of missing === undefined ? artifacts : []) {
      await runScript(`mvn -q dependency:copy -Dartifact=${artifact} -DoutputDirectory=.`, folder);
    }
    return missing;
  };
}
