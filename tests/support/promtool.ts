/**
 * Prometheus's `promtool`: the one on the PATH, or else Debian's, unpacked into `.cache/`. The package
 * of conda-forge has only the server.
 */
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { messageOf } from "../../src/base/errors/errors.ts";
import { shellWord } from "../../src/base/messages/shell_word.ts";
import { findMissingProgram, runScript } from "./toolchains.ts";

const FOLDER = fileURLToPath(new URL("../../.cache/promtool", import.meta.url));

/** With package lists of its own, it needs no root. Since Debian 13, promtool is its own package. */
const UNPACK = `trap 'rm -rf apt' EXIT
  mkdir -p apt/lists/partial
  own="-qq -o Dir::State::Lists=$PWD/apt/lists -o Dir::Cache=$PWD/apt"
  apt-get $own update
  (cd apt; apt-get $own download promtool || apt-get $own download prometheus)
  dpkg-deb -x apt/*.deb apt/root
  mv apt/root/usr/bin/promtool .`;

/** @returns the reason why promtool cannot be installed, or undefined once it is. */
export async function installPromtool(): Promise<string | undefined> {
  await Deno.mkdir(FOLDER, { recursive: true });
  if (existsSync(`${FOLDER}/promtool`) || !findMissingProgram("command -v promtool")) {
    return undefined;
  }
  const [unpacked] = await Promise.allSettled([runScript(UNPACK, FOLDER)]);
  if (unpacked.status === "fulfilled") return undefined;
  return `apt-get cannot fetch promtool: ${messageOf(unpacked.reason).trim().split("\n").at(-1)}`;
}

/** @returns its standard output. @throws {Error} with all its output if it fails. */
export function promtool(...args: readonly string[]): Promise<string> {
  return runScript(`PATH="$PATH:$PWD" promtool ${args.map(shellWord).join(" ")}`, FOLDER);
}
