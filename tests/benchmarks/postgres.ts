/** Debian's PostgreSQL on loopback: a primary and two standbys, one of which confirms each commit. */
import { ok } from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import { eventually } from "../support/cluster.ts";
import { freePort } from "../support/process.ts";

const VERSIONS = "/usr/lib/postgresql";

const SETTINGS = [
  "--listen_addresses=127.0.0.1",
  "--unix_socket_directories=",
  "--shared_buffers=512MB",
  "--synchronous_standby_names=ANY 1 (*)",
];

export interface Postgres extends AsyncDisposable {
  /** Of the primary, with the user. */
  readonly url: string;
  /** The working directory of `run`. */
  readonly folder: string;
  /** Runs a client, such as psql or pgbench, against the primary. @returns its output. */
  run(program: string, ...args: readonly string[]): Promise<string>;
}

export async function postgres(): Promise<Postgres> {
  ok(existsSync(VERSIONS), "PostgreSQL is not installed: apt install postgresql");
  const programs = `${VERSIONS}/${Math.max(...readdirSync(VERSIONS).map(Number))}/bin`;
  await using stack = new AsyncDisposableStack();
  const folder = await Deno.makeTempDir({ prefix: "dust-postgres-" });
  stack.defer(() => Deno.remove(folder, { recursive: true }));
  // PostgreSQL refuses to run as root.
  const user = Deno.uid() === 0 ? { uid: postgresId("-u"), gid: postgresId("-g") } : undefined;
  if (user !== undefined) Deno.chownSync(folder, user.uid, user.gid);
  const ports = [freePort(), freePort(), freePort()].map(String);
  const env = { PGHOST: "127.0.0.1", PGPORT: `${ports[0]}`, PGDATABASE: "postgres" };
  const command = (program: string, options: Deno.CommandOptions): Deno.Command =>
    new Deno.Command(`${programs}/${program}`, {
      ...options,
      ...user,
      cwd: folder,
      env,
      clearEnv: true,
    });
  const run = async (program: string, ...args: string[]): Promise<string> => {
    const { success, stdout, stderr } = await command(program, { args }).output();
    ok(success, `${program}: ${new TextDecoder().decode(stderr)}`);
    return new TextDecoder().decode(stdout).trim();
  };
  for (const port of ports) {
    if (port === env.PGPORT) await run("initdb", "--auth=trust", "--encoding=UTF8", port);
    else await run("pg_basebackup", "--write-recovery-conf", "--checkpoint=fast", "-D", port);
    const args = ["-D", port, "-p", port, ...SETTINGS];
    stack.use(command("postgres", { args, stderr: "null" }).spawn());
    const check = command("pg_isready", { args: ["-p", port] });
    await eventually(async () => (await check.output()).success, "PostgreSQL");
  }
  const standbys = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'";
  await eventually(async () => await run("psql", "-Atc", standbys) === "2", "two standbys");
  const name = await run("psql", "-Atc", "SELECT current_user");
  const url = `postgresql://${name}@${env.PGHOST}:${env.PGPORT}/${env.PGDATABASE}`;
  return Object.assign(stack.move(), { url, folder, run });
}

function postgresId(option: string): number {
  const { stdout } = new Deno.Command("id", { args: [option, "postgres"] }).outputSync();
  return Number(new TextDecoder().decode(stdout));
}
