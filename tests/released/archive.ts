/**
 * Packs the files of stopped nodes into a .tar.gz, and unpacks them at another path.
 *
 *   NODE/data/   the data directory, byte for byte
 *   NODE/ram/    the node's folder below --ram-dir, if it has one
 *
 * A RAM folder is bound to its place: its name is a hash of the data directory's path, and its
 * files `owner` and `identity` hold that path and the kernel's boot id. The archive has
 * placeholders for both, so that an unpacked folder looks as if the release had just left it on
 * this machine.
 */
import { ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { dirname } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { createTar, parseTar } from "nanotar";

const BOUND_FILE = /^[^/]+\/ram\/(owner|identity)$/;

/** Where a node keeps its files below `root`, which must be a real path. */
export interface NodePaths {
  readonly dataDirectory: string;
  /** The value of --ram-dir. */
  readonly ramDirectory: string;
  /** The node's own folder in `ramDirectory`. */
  readonly ramFolder: string;
}

export function nodePaths(root: string, node: string): NodePaths {
  const dataDirectory = `${root}/${node}/data`;
  const ramDirectory = `${root}/${node}/ram`;
  const hash = createHash("sha256").update(dataDirectory).digest("hex").slice(0, 16);
  return { dataDirectory, ramDirectory, ramFolder: `${ramDirectory}/dust-${hash}` };
}

/** Returns the archive of the nodes below `root`. Fails if a file would reveal `root`. */
export function pack(root: string, nodes: readonly string[]): Uint8Array {
  const entries = nodes.flatMap((node) => {
    const { dataDirectory, ramDirectory, ramFolder } = nodePaths(root, node);
    const hasRam = [...Deno.readDirSync(ramDirectory)].length > 0;
    return [
      ...readTree(dataDirectory, `${node}/data`),
      ...(hasRam ? readTree(ramFolder, `${node}/ram`) : []),
    ].map(({ name, data }) => {
      if (data === undefined) return { name, attrs: { mtime: 0, mode: "700" } };
      const portable = BOUND_FILE.test(name)
        ? replace(data, { [dataDirectory]: "$DATA_DIR", [bootId()]: "$BOOT_ID" })
        : data;
      ok(!Buffer.from(portable).includes(root), `${name} contains the path ${root}`);
      return { name, data: portable, attrs: { mtime: 0, mode: "600" } };
    });
  });
  return gzipSync(createTar(entries), { level: 9 });
}

/** Unpacks an archive below `root`, without the RAM folders of the nodes in `ramLost`. */
export function unpack(archive: Uint8Array, root: string, ramLost: readonly string[]): void {
  for (
    const { name, type, data = new Uint8Array() } of parseTar(new Uint8Array(gunzipSync(archive)))
  ) {
    const [node = "", part, ...rest] = name.split("/");
    if (part === "ram" && ramLost.includes(node)) continue;
    const { dataDirectory, ramFolder } = nodePaths(root, node);
    const path = [part === "ram" ? ramFolder : dataDirectory, ...rest].join("/");
    Deno.mkdirSync(type === "directory" ? path : dirname(path), { recursive: true, mode: 0o700 });
    if (type === "directory") continue;
    const bytes = BOUND_FILE.test(name)
      ? replace(data, { $DATA_DIR: dataDirectory, $BOOT_ID: bootId() })
      : data;
    Deno.writeFileSync(path, bytes, { mode: 0o600 });
  }
}

/** A file, or without `data` a folder. */
interface Entry {
  readonly name: string;
  readonly data?: Uint8Array;
}

function readTree(path: string, name: string): Entry[] {
  if (!Deno.statSync(path).isDirectory) return [{ name, data: Deno.readFileSync(path) }];
  const children = [...Deno.readDirSync(path)].map((child) => child.name).sort();
  return [
    { name },
    ...children.flatMap((child) => readTree(`${path}/${child}`, `${name}/${child}`)),
  ];
}

function replace(data: Uint8Array, replacements: Readonly<Record<string, string>>): Uint8Array {
  let text = new TextDecoder().decode(data);
  for (const [from, to] of Object.entries(replacements)) text = text.replace(from, () => to);
  return new TextEncoder().encode(text);
}

function bootId(): string {
  return Deno.readTextFileSync("/proc/sys/kernel/random/boot_id").trim();
}
