/**
 * Worker thread for the steps of a start that grow with the data. The main thread must keep answering
 * meanwhile, or a service manager's watchdog would kill the node.
 */
import { AssertionError } from "../../../base/errors/assert.ts";
import { FatalError } from "../../../base/errors/errors.ts";
import { serveThread } from "../../../base/os/deno_worker_thread.ts";
import { type EarlierFile, prepareArchive } from "./restored_archive.ts";
import { asRefusal } from "../../shared/files/thread_errors.ts";
import { findCopyDamage } from "../files/copy_checksum.ts";
import { hasLostFrames } from "./lost_frames.ts";
import { createRecoveredState } from "./recovered_state.ts";
import type { GenerationPlace } from "../../shared/files/state_folders.ts";

export interface StartupService {
  readonly findCopyDamage: (place: GenerationPlace) => string | undefined;
  readonly hasLostFrames: typeof hasLostFrames;
  readonly prepareArchive: (
    archive: { readonly path: string; readonly earlier: readonly EarlierFile[] | undefined },
  ) => readonly string[];
  readonly createRecoveredState: typeof createRecoveredState;
}

serveThread<Record<never, never>, StartupService>({
  service: {
    findCopyDamage: (place) => findCopyDamage(place),
    hasLostFrames,
    prepareArchive: ({ path, earlier }) => prepareArchive(path, earlier),
    createRecoveredState,
  },
  explain: (error) =>
    error instanceof FatalError || error instanceof AssertionError ? error : asRefusal(error),
});
