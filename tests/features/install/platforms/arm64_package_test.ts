/** The packages for arm64, whose build runs every part of the executable under emulation. */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { emulatorFor } from "../../../../scripts/executable/target.ts";
import { shellWord } from "../../../../src/base/messages/shell_word.ts";
import { testUnless } from "../../../../src/base/testing/skip.ts";
import { DUST_VERSION } from "../../../../src/config/version.ts";
import { MANNERS } from "../../../harnesses/diverge/manners.ts";
import { runProcesses } from "../../../harnesses/diverge/process_run.ts";
import { scratchFolder, succeed } from "../packaging/installed.ts";
import { builtPackages } from "../../../support/packages.ts";
import { dustCommand } from "../../../support/process.ts";
import { setVariables } from "../../../support/variables.ts";
import { whyNoArm64 } from "./arm64.ts";

const reason = whyNoArm64();

Deno.test(testUnless(reason, "the packages name arm64 and glibc 2.27"), async () => {
  const cwd = await builtPackages("aarch64");
  const sh = (script: string) => succeed(["sh", "-ec", script], { cwd });
  const control = await sh(`dpkg-deb --field dust_${DUST_VERSION}_arm64.deb`);
  match(control, /^Architecture: arm64$.*libc6 \(>= 2\.27\)/ms);
  const manifest = await sh("tar -xzOf dust-*-linux-aarch64.npm.tgz package/package.json");
  deepStrictEqual(JSON.parse(manifest).cpu, ["arm64"]);
  // Kernels for arm64 have pages of up to 64 KiB.
  strictEqual(
    await sh("readelf -lW dust ../../../lib/aarch64-*/*.so | awk '/LOAD/ { print $NF }' | uniq"),
    "0x10000\n",
  );
});

Deno.test(testUnless(reason, "a cluster of both architectures does not diverge"), async () => {
  using folder = scratchFolder();
  const builds = [
    dustCommand(),
    [...emulatorFor("aarch64"), `${await builtPackages("aarch64")}/dust`],
    [`${await builtPackages("x86_64")}/dust`],
  ];
  // The fuzzer also restarts nodes in other time zones, which then moves their data to another build.
  const cases = MANNERS.map(({ environment }, at) =>
    `${environment["TZ"]}) echo ${at} >>"$0.starts"; exec ${
      builds[at]?.map(shellWord).join(" ")
    } "$@";;`
  );
  const dust = `${folder.path}/dust`;
  Deno.writeTextFileSync(dust, `#!/bin/sh\ncase $TZ in ${cases.join("\n")} esac\n`, {
    mode: 0o755,
  });
  using _ = setVariables({ TEST_EXECUTABLE: dust, DUST_RAFT_HEARTBEAT_TIMEOUT: "5s" });
  const lines: string[] = [];
  const isGood = await runProcesses({
    ...{ seed: 1, statementCount: 2400, perLog: 1200, perCluster: 50_000, minutesMax: Infinity },
    ...{ isMeddled: false, isVerbose: false, print: (text) => lines.push(text) },
  });
  ok(isGood, lines.join("\n"));
  strictEqual(await succeed(["sort", "-u", `${dust}.starts`]), "0\n1\n2\n");
});
