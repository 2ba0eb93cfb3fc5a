/**
 * Creates the initial state of a new cluster: generation 1, which contains only the genesis (index
 * 1, term 1). It is made durable before the log that refers to it is created. All members of a
 * cluster create the same initial state.
 */
import { assert } from "../../base/errors/assert.ts";
import { entryChainText } from "../../base/checksums/entry_chain.ts";
import { FatalError } from "../../base/errors/errors.ts";
import type { LogIndex, Term } from "../../base/names/ids.ts";
import { encodeGenesis, type Genesis } from "../../command/genesis.ts";
import type { SnapshotPoint } from "../../node/ports/log.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { findLibrary } from "../../sqlite/loader.ts";
import { createStateFile } from "../jobs/files/state_file.ts";
import { prepareGeneration, syncGeneration } from "../shared/files/state_folders.ts";

const FIRST_GENERATION = 1;

export interface InitialStateOptions {
  readonly dataDirectory: string;
  /** The operator's choice of libsqlite3, if any. */
  readonly sqliteLibrary: string | undefined;
  readonly identity: { readonly clusterId: Uint8Array };
  /** Index and term of the genesis; both are 1. */
  readonly index: LogIndex;
  readonly term: Term;
  /**
   * The initial configuration, members and settings. A joining node recreates the state from it.
   */
  readonly genesis: Genesis;
}

/**
 * Creates the initial state, replacing the remains of an unfinished initialization.
 * @returns the snapshot record with which to start the log.
 * @throws {SqliteError} if the disk is full.
 * @throws {FatalError} on other disk errors.
 */
export function createInitialState(options: InitialStateOptions): Promise<SnapshotPoint> {
  const { dataDirectory, identity, genesis, index, term } = options;
  const { configuration, members, foreignKeys, softLimitSteps, featureLevel } = genesis;
  const place = { dataDirectory, generation: FIRST_GENERATION };
  const { library } = findLibrary({ path: options.sqliteLibrary });
  const first = { clusterId: identity.clusterId, configuration, members };
  const record = fatalOnDiskError(prepareGeneration(place), (path) =>
    createStateFile(library, {
      path,
      identity: { ...first, genesis: encodeGenesis(genesis) },
      foreignKeys,
      softLimitSteps,
      featureLevel,
    }));
  assert(record.appliedIndex === index && record.appliedTerm === term, "genesis is not at 1");
  syncGeneration(place);
  const entryChain = entryChainText(record.entryChain);
  return Promise.resolve({ index, term, entryChain, configuration, ...place });
}

/** Treats any SQLite error while creating a new file as a disk failure, except for a full disk. */
function fatalOnDiskError<Result>(path: string, make: (path: string) => Result): Result {
  try {
    return make(path);
  } catch (error) {
    if (!(error instanceof SqliteError) || error.class === "full") throw error;
    throw new FatalError(74, `Cannot create state ${path}: ${error.message}`, { cause: error });
  }
}
