/** Worker thread that makes the system calls of a `DenoMount`. Open files are known by number. */
import { assertDefined } from "../../errors/assert.ts";
import { countGarbage } from "../deno_workarounds/deno_buffer_garbage.ts";
import { serveThread } from "../deno_worker_thread.ts";
import { forSending } from "../thread_channel.ts";
import { DenoFileSystem } from "./deno_file_system.ts";
import type { File } from "./file_system.ts";

export type MountService = typeof service;

interface Place {
  readonly id: number;
  readonly position: number;
}

const fileSystem = new DenoFileSystem();
const files = new Map<number, File>();
let lastId = 0;

const service = {
  makeDirectory: (path: string) => fileSystem.makeDirectory(path),
  syncDirectory: (path: string) => fileSystem.syncDirectory(path),
  listFiles: (path: string) => fileSystem.listFiles(path),
  exists: (path: string) => fileSystem.exists(path),
  remove: (path: string) => fileSystem.remove(path),
  rename: ({ from, to }: { readonly from: string; readonly to: string }) =>
    fileSystem.rename(from, to),
  create: async (path: string) => add(await fileSystem.create(path)),
  open: async (path: string) => add(await fileSystem.open(path)),
  read: async ({ id, position, sizeBytes }: Place & { readonly sizeBytes: number }) => {
    const bytes = new Uint8Array(sizeBytes);
    return forSending(bytes.subarray(0, await fileOf(id).read(bytes, position)));
  },
  write: ({ id, position, bytes }: Place & { readonly bytes: Uint8Array }) => {
    countGarbage(bytes.length);
    return fileOf(id).write(bytes, position);
  },
  sync: (id: number) => fileOf(id).sync(),
  close: (id: number) => {
    fileOf(id).close();
    files.delete(id);
  },
};

function add(file: File): number {
  files.set(++lastId, file);
  return lastId;
}

function fileOf(id: number): File {
  return assertDefined(files.get(id), "DenoMount: the file is closed");
}

serveThread({ service });
