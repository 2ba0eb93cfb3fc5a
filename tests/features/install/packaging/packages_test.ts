/**
 * Builds the packages once with `deno task package`, and installs each with its real tool outside the
 * checkout. They hold the executable that TEST_EXECUTABLE names, or else one built with the launcher.
 */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { PROJECT } from "../../../../scripts/executable/parts.ts";
import { testUnless } from "../../../../src/base/testing/skip.ts";
import { DUST_VERSION } from "../../../../src/config/version.ts";
import { freePort, READY_MS_MAX, sleep } from "../../../support/process.ts";
import {
  checkRunsNode,
  execute,
  npmGlobal,
  outcomeOf,
  query,
  run,
  scratchFolder,
  succeed,
  works,
} from "./installed.ts";
import {
  startThrowawaySystem,
  type ThrowawaySystem,
  whyNoThrowawaySystem,
} from "./throwaway_system.ts";

const PACKAGE = [Deno.execPath(), "run", "-A", "--no-prompt", `${PROJECT}/scripts/package.ts`];
const NAME = `dust-${DUST_VERSION}-${Deno.build.os}-${Deno.build.arch}`;
const DEB = `dust_${DUST_VERSION}_${Deno.build.arch === "x86_64" ? "amd64" : "arm64"}.deb`;
const SHIMS_DEB = `dust-rqlite_${DUST_VERSION}_all.deb`;
const FAILURE = "Cannot build the packages:";

const hasDpkg = await works("dpkg-deb", "--version");
const scratch = scratchFolder();
addEventListener("unload", () => scratch[Symbol.dispose]());
const dist = `${scratch.path}/dist`;
const given = Deno.env.get("TEST_EXECUTABLE") || undefined;
const executable = given ? resolve(given) : `${scratch.path}/dust`;
// With a base runtime that cannot serve, so that this build also tests the way to the launcher.
const build = given ? undefined : await run([
  ...["env", "DENORT_BIN=/bin/true", Deno.execPath(), "run", "-A", "--no-prompt"],
  ...[`${PROJECT}/scripts/compile.ts`, "--output", executable],
]);
if (build !== undefined) strictEqual(build.code, 0, build.stderr);
const formats = hasDpkg ? [] : ["tar", "npm"];
await succeed([...PACKAGE, ...formats, "--executable", executable, "--output", dist]);

function namesIn(folder: string): string[] {
  return [...Deno.readDirSync(folder)].map(({ name }) => name).filter((name) => name !== ".lock")
    .sort();
}

Deno.test(
  testUnless(given && "TEST_EXECUTABLE is set", "a build says why it has used the launcher"),
  () => {
    match(
      build?.stderr ?? "",
      /^Cannot use deno compile: what was built does not work: dust version/m,
    );
    match(
      build?.stdout ?? "",
      /with the launcher, because deno compile gave no working executable/,
    );
  },
);

Deno.test("each package has a stable name and a checksum that sha256sum accepts", async () => {
  const packages = [`${NAME}.tar.gz`, `${NAME}.npm.tgz`, ...(hasDpkg ? [DEB, SHIMS_DEB] : [])];
  deepStrictEqual(namesIn(dist), packages.flatMap((name) => [name, `${name}.sha256`]).sort());
  for (const name of packages) {
    strictEqual(
      await succeed(["sha256sum", "-c", `${name}.sha256`], { cwd: dist }),
      `${name}: OK\n`,
    );
  }
});

Deno.test("the archive has the unchanged executable, the licenses and the service files", async () => {
  using folder = scratchFolder();
  const unpacked = await run(["tar", "-xzf", `${dist}/${NAME}.tar.gz`], { cwd: folder.path });
  deepStrictEqual(unpacked, { code: 0, stdout: "", stderr: "" });
  const root = `${folder.path}/${NAME}`;
  deepStrictEqual(namesIn(root), [
    "CHANGELOG.md",
    "LICENSE",
    "README.md",
    "docs",
    "dust",
    "systemd",
  ]);
  await succeed(["cmp", executable, `${root}/dust`]);
  await succeed(["diff", "-r", `${PROJECT}/scripts/systemd`, `${root}/systemd`]);
  await succeed(["cmp", `${PROJECT}/docs/alerts.yml`, `${root}/docs/alerts.yml`]);
  const license = await Deno.readTextFile(`${root}/LICENSE`);
  // A direct import, an indirect one, and one that only a Worker has.
  for (const name of ["@grpc/grpc-js", "protobufjs", "bcryptjs", "@aws-sdk/core"]) {
    match(license, new RegExp(`^${name}@\\d`, "m"));
  }
  for (const holder of ["Dust", "Deno", "V8 project"]) ok(license.includes(`${holder} authors`));
  doesNotMatch(license, /^(fast-check|typescript|better-sqlite3)@/m);
  await checkRunsNode(`${root}/dust`);
});

Deno.test(
  testUnless(
    await works("npm", "--version") ? undefined : "it needs npm",
    "npm installs the tarball without scripts or network, and uninstalls it",
  ),
  async () => {
    using folder = scratchFolder();
    await npmGlobal(
      folder.path,
      "install",
      "--offline",
      "--ignore-scripts",
      `${dist}/${NAME}.npm.tgz`,
    );
    await checkRunsNode(`${folder.path}/prefix/bin/dust`);
    await npmGlobal(folder.path, "uninstall", "DustDB");
    deepStrictEqual(namesIn(`${folder.path}/prefix/bin`), []);
  },
);

Deno.test(
  testUnless(await whyNoThrowawaySystem(), "dpkg installs, upgrades, removes and purges Dust"),
  async (t) => {
    await using system = await startThrowawaySystem(dist);
    const address = `127.0.0.1:${freePort()}`;
    const url = `http://${address}`;
    const settings = `DUST_HTTP_ADDR=${address}\nDUST_RAFT_ADDR=127.0.0.1:${freePort()}\n`;
    const takeCalls = (): Promise<string> => system.sh("cat /run/calls; rm /run/calls");

    await t.step("the installation starts nothing", async () => {
      match(await system.sh(`dpkg -i /mnt/${DEB} /mnt/${SHIMS_DEB}`), /To start Dust, edit/);
      strictEqual(await takeCalls(), "--system daemon-reload\n");
      strictEqual(await system.sh("dpkg --verify dust dust-rqlite"), "");
      strictEqual(await system.sh("stat -c '%U %a' /etc/dust/dust.env"), "root 600\n");
      const [installed] = (await system.sh("cksum </usr/bin/dust")).split(" ");
      strictEqual(installed, (await succeed(["cksum", executable])).split(" ")[0]);
    });

    await t.step("the unit runs a node as the user dust, and the shims work", async () => {
      await system.sh(`printf '${settings}' >/etc/dust/dust.env; systemctl start dust.service`);
      await waitUntilServing(url, system);
      await execute(url, "CREATE TABLE t AS SELECT 'kept' AS x");
      strictEqual(await system.sh("stat -c %U /var/lib/dust/log"), "dust\n");
      const shell = `echo 'SELECT x FROM t;' | rqlite -H 127.0.0.1 -p ${new URL(url).port}`;
      match(await system.sh(shell), /kept/);
      match(await system.sh("rqlited -version 2>&1"), /^dust \d/);
    });

    await t.step("an upgrade restarts the node, and keeps its settings and data", async () => {
      await system.sh(`rm /run/calls; cd /run; dpkg-deb -R /mnt/${DEB} next
        sed -i 's/^Version: .*/&+next/' next/DEBIAN/control
        dpkg-deb -Znone -b next next.deb; dpkg -i next.deb`);
      match(await takeCalls(), /^--system daemon-reload\n.*--no-block try-restart dust.service\n$/);
      await waitUntilServing(url, system);
      strictEqual(await system.sh("cat /run/exits /etc/dust/dust.env"), `0\n${settings}`);
      deepStrictEqual(await query(url, "SELECT x FROM t"), [["kept"]]);
    });

    await t.step("an upgrade obeys a policy that forbids restarts", async () => {
      await system.sh(`policy=/usr/sbin/policy-rc.d; printf '#!/bin/sh\nexit 101\n' >$policy
        chmod +x $policy; dpkg -i /run/next.deb; rm $policy`);
      strictEqual(await takeCalls(), "--system daemon-reload\n");
    });

    await t.step("a removal stops the node and keeps its settings", async () => {
      await system.sh(
        "dpkg -r dust-rqlite dust; test ! -e /usr/bin/dust; test ! -e /usr/bin/rqlite",
      );
      strictEqual(await system.sh("cat /run/exits /etc/dust/dust.env"), `0\n0\n${settings}`);
    });

    await t.step("a purge deletes the settings, and the data opens again", async () => {
      const link = "/etc/systemd/system/multi-user.target.wants/dust.service";
      await system.sh(
        `mkdir -p $(dirname ${link}); ln -s /usr/lib/systemd/system/dust.service ${link}`,
      );
      match(await system.sh("dpkg -P dust"), /data is kept in \/var\/lib\/dust/);
      await system.sh(`test ! -e /etc/dust; test ! -L ${link}`);
      // Emptying /dev/shm is what a reboot does.
      await system.sh(`rm -rf /dev/shm/*; dpkg -i /run/next.deb
        printf '${settings}' >/etc/dust/dust.env; systemctl start dust.service`);
      await waitUntilServing(url, system);
      deepStrictEqual(await query(url, "SELECT x FROM t"), [["kept"]]);
    });
    ok(!existsSync("/var/lib/dust") && !await works("id", "dust"), "the machine is unchanged");
  },
);

Deno.test("after an interrupted or killed run, the next one builds the same bytes", async () => {
  using folder = scratchFolder();
  const [program = "", ...args] = [
    ...[...PACKAGE, hasDpkg ? "deb" : "npm", "tar"],
    ...["--executable", executable, "--output", folder.path],
  ];
  const stopWith = async (signal: Deno.Signal): Promise<string> => {
    const child = new Deno.Command(program, { args, stdout: "piped", stderr: "piped" }).spawn();
    const deadlineMs = performance.now() + READY_MS_MAX;
    while (namesIn(folder.path).length === 0 && performance.now() < deadlineMs) await sleep(20);
    child.kill(signal);
    return outcomeOf(await child.output()).stderr;
  };
  strictEqual(await stopWith("SIGINT"), `${FAILURE} interrupted; no package was replaced\n`);
  deepStrictEqual(namesIn(folder.path), []);
  await stopWith("SIGKILL");
  match(namesIn(folder.path).join(), /^\.work-\w+$/);
  await succeed(["sh", "-c", 'umask 077; exec "$@"', "sh", program, ...args]);
  strictEqual(namesIn(folder.path).length, hasDpkg ? 6 : 4);
  for (const name of namesIn(folder.path)) {
    await succeed(["cmp", `${folder.path}/${name}`, `${dist}/${name}`]);
  }
});

Deno.test("deno task package names the cause of a failure in one sentence", async () => {
  using folder = scratchFolder();
  const failure = async (args: readonly string[], env = {}): Promise<string> => {
    const command = [...PACKAGE, "--executable", executable, "--output", folder.path, ...args];
    const { code, stderr } = await run(command, { env });
    return `${code} ${stderr.replace(`${FAILURE} `, "")}`;
  };
  match(await failure(["rpm"]), /^2 Usage: .*\n$/);
  match(await failure(["--target", "arm"]), /^2 Usage: .*x86_64\|aarch64.*\n$/);
  if (Deno.build.target === "x86_64-unknown-linux-gnu") {
    match(
      await failure(["tar", "--target", "aarch64"], { PATH: folder.path }),
      /^1 .*apt install qemu-user.*\n$/,
    );
  }
  match(await failure([], { PATH: folder.path }), /^1 dpkg-deb is not installed; .* tar npm\n$/);
  strictEqual(
    await failure(["tar", "--output", `${executable}/dist`]),
    `1 cannot write to ${executable}/dist: Not a directory\n`,
  );
  strictEqual(
    await failure(["tar", "--executable", "/does/not/exist"]),
    "1 cannot run /does/not/exist: No such file or directory\n",
  );
  strictEqual(
    await failure(["tar", "--executable", Deno.execPath()]),
    `1 ${Deno.execPath()} is not an executable of Dust ${DUST_VERSION}\n`,
  );
  using lock = await Deno.open(`${folder.path}/.lock`);
  await lock.lock();
  strictEqual(await failure(["tar"]), `1 another run is writing to ${folder.path}\n`);
  deepStrictEqual(namesIn(folder.path), []);
});

async function waitUntilServing(url: string, system: ThrowawaySystem): Promise<void> {
  const deadlineMs = performance.now() + READY_MS_MAX;
  while (!await works("curl", "-sf", `${url}/readyz`)) {
    if (performance.now() > deadlineMs) throw new Error(await system.sh("cat /run/journal"));
    await sleep(100);
  }
}
