/**
 * The newest HAProxy that Debian has, from its suites `experimental` and `sid`. It is unpacked into
 * `.cache/` with its own C library, so the system stays as it is. Delete that folder to get a newer one.
 */
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { messageOf } from "../../src/base/errors/errors.ts";
import { runScript } from "./toolchains.ts";

const FOLDER = fileURLToPath(new URL("../../.cache/haproxy-newest", import.meta.url));

/** A script that runs it. */
export const NEWEST_HAPROXY = `${FOLDER}/haproxy`;

/** With an empty status file, apt downloads every dependency. It uses the system's mirror. */
const UNPACK = String.raw`trap 'rm -rf apt' EXIT
  mkdir -p apt/lists/partial apt/archives/partial
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
  key=/usr/share/keyrings/debian-archive-keyring.gpg
  printf "deb [signed-by=$key target=Packages] $mirror %s main\n" sid experimental > apt/sources.list
  touch apt/status
  own="-qq -o Dir::State::Lists=$PWD/apt/lists -o Dir::State::Status=$PWD/apt/status -o Dir::Cache=$PWD/apt
    -o Dir::Etc::SourceList=$PWD/apt/sources.list -o Dir::Etc::SourceParts=/dev/null -o Debug::NoLocking=1"
  apt-get $own update
  apt-get $own install --download-only --no-install-recommends --target-release experimental haproxy
  for package in apt/archives/*.deb; do dpkg-deb -x "$package" root; done
  libraries=$(dirname root/usr/lib/*/libc.so.6)
  cat > apt/haproxy << END
#!/bin/sh
cd "\$(dirname "\$0")"
exec $libraries/ld-linux*.so.? --library-path $libraries root/usr/sbin/haproxy "\$@"
END
  install apt/haproxy .`;

/** @returns the reason why it cannot be installed, or undefined once it is. */
export async function installNewestHaproxy(): Promise<string | undefined> {
  await Deno.mkdir(FOLDER, { recursive: true });
  if (existsSync(NEWEST_HAPROXY)) return undefined;
  const [unpacked] = await Promise.allSettled([runScript(UNPACK, FOLDER)]);
  if (unpacked.status === "fulfilled") return undefined;
  return `apt-get cannot fetch HAProxy: ${messageOf(unpacked.reason).trim().split("\n").at(-1)}`;
}
