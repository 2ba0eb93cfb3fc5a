/**
 * The two packages that are plain tar files: the archive and the npm tarball.
 */
import { gzipSync } from "node:zlib";
import { createTar } from "nanotar";
import { type Contents, type PackedFile, read, under } from "./contents.ts";

/** Writes the archive into the folder `work`, and returns its file name. */
export async function buildArchive(contents: Contents, work: string): Promise<string[]> {
  const name = `dust-${contents.version}-${contents.os}-${contents.arch}`;
  const files = under(name, [
    ...commonFiles(contents),
    { path: "systemd/dust.service", data: contents.unit },
    { path: "systemd/dust.env", data: contents.settings },
  ]);
  await writeTarball(`${work}/${name}.tar.gz`, files, contents);
  return [`${name}.tar.gz`];
}

/**
 * Writes the npm tarball into the folder `work`, and returns its file name. Its command is the
 * executable itself, so installing it runs no script and downloads nothing.
 *
 * The name `dust` belongs to another package in the npm registry, which `npm update -g` would install
 * in place of this one. The name in package.json has capital letters, so nobody can register it.
 */
export async function buildNpmTarball(contents: Contents, work: string): Promise<string[]> {
  const { name, description, license } = JSON.parse(read("package.json"));
  const { version, os, arch } = contents;
  const manifest = {
    ...{ name, version, description, license, private: true, bin: { dust: "dust" } },
    os: [os],
    cpu: [arch === "x86_64" ? "x64" : "arm64"],
    ...(os === "linux" ? { libc: ["glibc"] } : {}),
  };
  const files = under("package", [
    { path: "package.json", data: `${JSON.stringify(manifest, null, 2)}\n` },
    ...commonFiles(contents),
  ]);
  const file = `dust-${version}-${os}-${arch}.npm.tgz`;
  await writeTarball(`${work}/${file}`, files, contents);
  return [file];
}

function commonFiles({ executable, license, manual }: Contents): PackedFile[] {
  return [
    { path: "dust", data: executable, mode: 0o755 },
    { path: "LICENSE", data: license },
    ...manual,
  ];
}

async function writeTarball(
  path: string,
  files: readonly PackedFile[],
  { epochSeconds }: Contents,
): Promise<void> {
  const tar = createTar(
    files.map(({ path, data, mode = 0o644 }) => ({
      name: path,
      data,
      attrs: { mode: mode.toString(8) },
    })),
    { attrs: { uid: 0, gid: 0, user: "root", group: "root", mtime: epochSeconds * 1000 } },
  );
  // A tar file ends with two empty blocks, which nanotar writes only as a side effect of padding.
  const ended = new Uint8Array(tar.length + 10240);
  ended.set(tar);
  await Deno.writeFile(path, gzipSync(ended));
}
