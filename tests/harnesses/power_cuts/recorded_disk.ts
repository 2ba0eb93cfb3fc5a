/**
 * Follows the journal of recorder.c, and rewrites a real folder as a power cut may leave it.
 *
 * Content is lost as in the simulator (sim_inode.ts). A change of a name is durable once a folder that it
 * touches is synced; syncing a file does not save its name. Until then it may be undone whatever happens
 * to other names. A rename is atomic.
 */
import { deepStrictEqual, ok } from "node:assert/strict";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { basename, dirname, relative } from "node:path";
import { PROGRESS_FILE_NAME } from "../../../src/state_machine/channels/progress_file.ts";
import type { SimChoice } from "../sim/sim_file_system.ts";
import { SimInode } from "../sim/sim_inode.ts";

/** In the order of recorder.c. */
const KINDS = ["write", "truncate", "sync", "create", "mkdir", "link", "remove", "rename"] as const;

class Folder {
  live = new Map<string, Inode>();
  readonly durable = new Map<string, Inode>();
}

type Inode = SimInode | Folder;

/** Without an inode, the name is removed. */
interface Entry {
  readonly folder: Folder;
  readonly name: string;
  readonly inode: Inode | undefined;
}

/** Entries that change atomically. */
interface NameChange {
  readonly path: string;
  readonly entries: readonly Entry[];
}

/** Gives the choices for one file, or for all names. */
export type Loss = (part: "file" | "names") => SimChoice;

export class RecordedDisk implements Disposable {
  readonly #rootPath: string;
  readonly #root = new Folder();
  readonly #journal: Deno.FsFile;
  #journalAt = 0;
  /** By their number in the real file system. */
  readonly #inodes = new Map<number, Inode>();
  /** Oldest first. */
  readonly #unsynced = new Set<NameChange>();

  /** Creates the folder and the journal. */
  constructor({ root, journal }: { readonly root: string; readonly journal: string }) {
    Deno.mkdirSync(root);
    this.#rootPath = root;
    this.#journal = Deno.createSync(journal);
    this.#inodes.set(statSync(root).ino, this.#root);
  }

  /** `path` is a folder in the root, which no process may be using. */
  losePower(path: string, loss: Loss): void {
    this.#readJournal();
    assertRecorded(path, this.#find(path));
    const choose = loss("names");
    const changes = [...this.#unsynced].filter((each) => `${each.path}/`.startsWith(`${path}/`));
    for (const change of changes) if (choose(2) === 1) this.#persist(change);
    for (const change of changes) this.#unsynced.delete(change);
    Deno.removeSync(path, { recursive: true });
    const paths = new Map<Inode, string>();
    const survivor = this.#root.durable.get(basename(path));
    forgetProgress(survivor);
    if (survivor !== undefined) writeSurvivor(path, survivor, { loss, paths });
    // Running nodes may have used the new files' numbers a moment ago.
    this.#readJournal();
    for (const [inode, path] of paths) this.#inodes.set(statSync(path).ino, inode);
  }

  [Symbol.dispose](): void {
    this.#journal.close();
  }

  #readJournal(): void {
    const { size: end } = this.#journal.statSync();
    const head = new Float64Array(4);
    this.#journal.seekSync(this.#journalAt, Deno.SeekMode.Start);
    while (this.#journal.readSync(new Uint8Array(head.buffer)) === head.byteLength) {
      const [kind = 0, number = 0, position = 0, size = 0] = head;
      const next = this.#journalAt + head.byteLength + size;
      if (next > end) return;
      const bytes = new Uint8Array(size);
      this.#journal.readSync(bytes);
      this.#journalAt = next;
      this.#replay(KINDS[kind], { number, position, bytes });
    }
  }

  #replay(
    kind: typeof KINDS[number] | undefined,
    { number, position, bytes }: { number: number; position: number; bytes: Uint8Array },
  ): void {
    if (kind === "create") this.#inodes.set(number, new SimInode());
    if (kind === "mkdir") this.#inodes.set(number, new Folder());
    const inode = this.#inodes.get(number);
    ok(inode !== undefined || kind === "remove", `The file of a ${kind} was never recorded`);
    if (kind === "write") return (inode as SimInode).write(bytes, position);
    if (kind === "truncate") return (inode as SimInode).truncate(position);
    if (kind === "sync") return this.#sync(inode as Inode);
    const [path = "", from = ""] = new TextDecoder().decode(bytes).split("\n");
    const entries = [this.#entry(path, inode)];
    if (kind === "rename") entries.push(this.#entry(from, undefined));
    for (const entry of entries) put(entry.folder.live, entry);
    this.#unsynced.add({ path, entries });
  }

  #sync(inode: Inode): void {
    if (inode instanceof SimInode) return inode.beginSync()();
    for (const change of this.#unsynced) {
      if (change.entries.some(({ folder }) => folder === inode)) this.#persist(change);
    }
  }

  /** Changes of the same name reach the disk in order. */
  #persist(change: NameChange): void {
    const isShared = ({ folder, name }: Entry): boolean =>
      change.entries.some((each) => each.folder === folder && each.name === name);
    for (const earlier of this.#unsynced) {
      if (earlier === change) break;
      if (earlier.entries.some(isShared)) this.#persist(earlier);
    }
    this.#unsynced.delete(change);
    for (const entry of change.entries) put(entry.folder.durable, entry);
  }

  #entry(path: string, inode: Inode | undefined): Entry {
    return { folder: this.#find(dirname(path)), name: basename(path), inode };
  }

  #find(path: string): Folder {
    return relative(this.#rootPath, path).split("/").filter(Boolean).reduce((folder, name) => {
      const next = folder.live.get(name);
      ok(next instanceof Folder, `The folder ${path} was never recorded`);
      return next;
    }, this.#root);
  }
}

/**
 * A node ignores its unsynced progress file after a reboot, which it tells by the kernel's boot id. That id
 * stays the same here, so the node would believe an outdated file.
 */
function forgetProgress(dataDirectory: Inode | undefined): void {
  const state = dataDirectory instanceof Folder ? dataDirectory.durable.get("state") : undefined;
  if (state instanceof Folder) state.durable.delete(PROGRESS_FILE_NAME);
}

function put(names: Map<string, Inode>, { name, inode }: Entry): void {
  if (inode === undefined) names.delete(name);
  else names.set(name, inode);
}

function contentOf(inode: SimInode): Uint8Array {
  const bytes = new Uint8Array(inode.size);
  inode.read(bytes, 0);
  return bytes;
}

/** Fails if a process has changed a file through a call that recorder.c does not know. */
function assertRecorded(path: string, inode: Inode): void {
  const message = `A change of ${path} was not recorded`;
  if (inode instanceof Folder) {
    deepStrictEqual(readdirSync(path).sort(), [...inode.live.keys()].sort(), message);
    for (const [name, child] of inode.live) assertRecorded(`${path}/${name}`, child);
  } else {
    // SQLite maps the WAL index, and rebuilds it at every start.
    ok(path.endsWith("-shm") || readFileSync(path).equals(contentOf(inode)), message);
  }
}

function writeSurvivor(
  path: string,
  inode: Inode,
  { loss, paths }: { readonly loss: Loss; readonly paths: Map<Inode, string> },
): void {
  const twin = paths.get(inode);
  if (twin !== undefined) return Deno.linkSync(twin, path);
  paths.set(inode, path);
  if (inode instanceof SimInode) {
    inode.losePower(loss("file"));
    // Clears the rest of the last sector, which would show if the file grew.
    const { size } = inode;
    inode.truncate(size + 1);
    inode.truncate(size);
    inode.beginSync()();
    return Deno.writeFileSync(path, contentOf(inode), { mode: 0o600 });
  }
  Deno.mkdirSync(path, { mode: 0o700 });
  inode.live = new Map(inode.durable);
  for (const [name, child] of inode.live) writeSurvivor(`${path}/${name}`, child, { loss, paths });
}
