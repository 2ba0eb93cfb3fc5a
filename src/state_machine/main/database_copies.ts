/** Copies one named database for another member, and puts such a copy in place (healing, V3). */
import { OperatingError } from "../../base/errors/errors.ts";
import type { DatabaseCopiesPort, ReceivedCopy, Repair } from "../../node/ports/copies_port.ts";
import type { NamedDatabase } from "../../node/ports/named_databases.ts";
import { joinPath, parentPath } from "../../base/os/files/file_system.ts";
import type { Applier } from "./applier.ts";
import { assertBackupSpace } from "../shared/files/backup_space.ts";
import { fileStream } from "../shared/files/file_stream.ts";
import { fileNameOf } from "../shared/files/catalog_paths.ts";
import type { CurrentDatabase } from "./live/current_database.ts";
import type { Host } from "./live/host.ts";
import { writeUpload } from "./load/upload_file.ts";
import {
  liveFileBytes,
  livePath,
  makeFolder,
  makeIncomingFolder,
  removeUnused,
} from "../shared/files/state_folders.ts";
import { asRefusal } from "../shared/files/thread_errors.ts";

export interface DatabaseCopiesOptions {
  readonly current: CurrentDatabase;
  readonly applier: Pick<Applier, "repair">;
  readonly host: Pick<Host, "copyOnThread">;
}

/** Counted for the process, because a transfer may outlast its state machine in a rejoin (M4). */
let lastNumber = 0;

export class DatabaseCopies implements DatabaseCopiesPort {
  readonly #options: DatabaseCopiesOptions;

  constructor(options: DatabaseCopiesOptions) {
    this.#options = options;
  }

  async send({ id, fileIndex }: NamedDatabase): Promise<ReadableStream<Uint8Array>> {
    const path = this.#newPath();
    try {
      await this.#options.current.use((database) => {
        const from = database.pathOf(id);
        if (!from.endsWith(fileNameOf({ id, fileIndex }))) {
          throw new OperatingError("conflict", "The database was replaced");
        }
        assertBackupSpace(parentPath(path), liveFileBytes(from));
        return database.copy({ to: "member", path }, id);
      });
      return fileStream(path, () => this.discard({ path }));
    } catch (error) {
      await this.discard({ path });
      throw error;
    }
  }

  async receive(content: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<ReceivedCopy> {
    const { host, current: { live: { location: library } } } = this.#options;
    const path = this.#newPath();
    try {
      await writeUpload(path, content, { expectedBytes: 0, signal, onProgress: () => {} });
      const { index, entryChain } = await host.copyOnThread({
        library,
        from: path,
        to: "check",
        isReceived: true,
      });
      return { path, index, entryChain };
    } catch (error) {
      await this.discard({ path });
      throw asRefusal(error);
    }
  }

  discard({ path }: Pick<ReceivedCopy, "path">): Promise<void> {
    return removeUnused(parentPath(path));
  }

  repair(id: number, repair: Repair): Promise<boolean> {
    return this.#options.applier.repair(id, repair);
  }

  /** The file is alone in a folder, which a start deletes. */
  #newPath(): string {
    const incoming = makeIncomingFolder(this.#options.current.live.dataDirectory);
    const folder = joinPath(incoming, `healing-${++lastNumber}`);
    makeFolder(folder);
    return livePath(folder);
  }
}
