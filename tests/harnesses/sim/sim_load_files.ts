/** The files of loads (S6) for the model. Such a file holds the id of its load, in decimal digits. */
import { OperatingError } from "../../../src/base/errors/errors.ts";
import { parseStagedName } from "../../../src/command/load_name.ts";
import type { LoadPort, ScriptOutcome, Upload } from "../../../src/node/ports/load_port.ts";
import type { ApplyEntry } from "../../../src/node/ports/apply.ts";
import { type FileSystem, joinPath } from "../../../src/base/os/files/file_system.ts";
import type { LoadFilesOptions } from "../../../src/state_machine/main/load/load_files.ts";
import {
  appliedOf,
  applyLoad,
  encodeState,
  lastWriteIndexOf,
  type ModelState,
} from "./model_state.ts";
import {
  generationFile,
  LOADS_DIRECTORY,
  readWhole,
  type StateHost,
  writeDurably,
  writeWhole,
} from "./state_host.ts";
import { notSimulated } from "./state_host.ts";

interface Parts extends Pick<LoadFilesOptions, "withGeneration"> {
  readonly host: StateHost;
  readonly state: () => ModelState;
}

const pathOf = (name: string) => joinPath(LOADS_DIRECTORY, name);
const uploadIdOf = (name: string) => parseStagedName(name)?.uploadId ?? "";

export class SimLoadFiles implements LoadPort {
  stagedNames: readonly string[];
  readonly close = () => {};
  readonly claim = notSimulated;
  readonly copyDatabase = notSimulated;
  readonly #parts: Parts;
  readonly #disk: FileSystem;
  readonly #uploads = new Map<string, Uint8Array>();

  static async findStaged(disk: FileSystem): Promise<readonly string[]> {
    return (await disk.listFiles(LOADS_DIRECTORY)).filter(parseStagedName);
  }

  constructor(parts: Parts, stagedNames: readonly string[]) {
    this.#parts = parts;
    this.#disk = parts.host.fileSystem;
    this.stagedNames = stagedNames;
  }

  async receive(id: string, content: AsyncIterable<Uint8Array>): Promise<Upload> {
    const bytes = Uint8Array.from((await Array.fromAsync(content)).flatMap((chunk) => [...chunk]));
    await this.#work();
    this.#uploads.set(id, bytes);
    return { id, sizeBytes: bytes.length };
  }

  prepare(upload: Upload): Promise<Upload> {
    return this.#work().then(() => upload);
  }

  async runScript(
    { id, sizeBytes }: Upload,
    { resultId }: { readonly resultId: string },
  ): Promise<ScriptOutcome> {
    const lastWriteIndex = lastWriteIndexOf(this.#parts.state());
    this.#uploads.set(resultId, this.#upload(id));
    await this.#work();
    return { kind: "ran", results: "[]", sizeBytes, lastWriteIndex };
  }

  discard(id: string): Promise<void> {
    return Promise.resolve(void this.#uploads.delete(id));
  }

  readableBytes(name: string): number {
    return readWhole(this.#disk, pathOf(name)).length;
  }

  read(name: string): ReadableStream<Uint8Array> {
    const isStaged = this.stagedNames.includes(name);
    return ReadableStream.from([
      isStaged ? readWhole(this.#disk, pathOf(name)) : this.#upload(uploadIdOf(name)),
    ]);
  }

  async stage(name: string): Promise<void> {
    await writeWhole(this.#disk, pathOf(`${name}.part`), this.#upload(uploadIdOf(name)));
    await this.#disk.rename(pathOf(`${name}.part`), pathOf(name));
    await this.#disk.syncDirectory(LOADS_DIRECTORY);
    this.#parts.host.onStaged(name);
    this.#uploads.delete(uploadIdOf(name));
    this.stagedNames = [...this.stagedNames, name];
  }

  async remove(name: string): Promise<void> {
    if (!this.stagedNames.includes(name)) return;
    this.stagedNames = this.stagedNames.filter((other) => other !== name);
    await this.#disk.remove(pathOf(name));
  }

  install(entry: ApplyEntry, name: string): ReturnType<LoadPort["install"]> {
    const { host, withGeneration } = this.#parts;
    return withGeneration(entry, async (generation) => {
      await this.#work();
      const loadId = Number(new TextDecoder().decode(readWhole(this.#disk, pathOf(name))));
      const state = applyLoad(this.#parts.state(), entry, loadId);
      host.onApplied(entry, { ...state, loadId });
      await writeDurably(this.#disk, generationFile(generation), encodeState(state));
      return { snapshot: { ...appliedOf(state), generation }, result: "[]" };
    });
  }

  #upload(id: string): Uint8Array {
    const bytes = this.#uploads.get(id);
    if (bytes === undefined) throw new OperatingError("conflict", "The file is no longer here");
    return bytes;
  }

  #work(): Promise<void> {
    const { clock, chance } = this.#parts.host;
    return clock.sleep(chance.pick([1, 10, 200]) ?? 1);
  }
}
