/**
 * The names of the files of a history, format 1. A name says all that is needed to plan a restore,
 * so there is no index file that two leaders could disagree on, and a node needs no key to read one.
 *
 *   dust1_CLUSTER_INDEX_base_TIME_BUILD.gz             the replicated database after entry INDEX
 *   dust1_CLUSTER_FIRST_log_LAST_TIME_BYTES_CHAIN.gz   a segment (segment.ts): entries FIRST to LAST
 *   dust1_CLUSTER_FIRST_load_LAST_TIME_BYTES_CHAIN.gz  a segment with only the entry of a load (S6)
 *   dust1_CLUSTER_continues_CLUSTER                    the first cluster began with the second's data
 *   dust1_CLUSTER_INDEX_rekey                          a note among leaders; no restore reads it
 *
 * Format 2 adds these for named databases (database_files.ts). Other files keep format 1.
 *
 *   dust2_CLUSTER_INDEX_catalog_BUILD.gz               the catalog of the base at INDEX
 *   dust2_CLUSTER_INDEX_database_ID_FILE_BUILD.gz      one database after its entry INDEX; entry FILE made its file
 *   dust2_CLUSTER_INDEX_dropped_ID                     a note that the base at INDEX no longer has it
 *   dust2_CLUSTER_INDEX_lacks_ID                       a note that it was unavailable for that base
 *
 * TIME is the replicated time (T1) after the last entry, in Unix milliseconds. An encrypted file also
 * ends in `.age`.
 */
import type { NamedDatabase } from "../../node/ports/named_databases.ts";

export const HISTORY_FORMAT = 1;
const FORMAT_NAMED = 2;

export interface BaseFile {
  readonly kind: "base";
  readonly name: string;
  /** As hexadecimal digits. */
  readonly clusterId: string;
  readonly index: number;
  readonly timeMs: number;
  /** Eight hexadecimal digits that identify the build of SQLite and the recipients. */
  readonly build: string;
}

export interface SegmentFile {
  readonly kind: "log" | "load";
  readonly name: string;
  readonly clusterId: string;
  readonly first: number;
  readonly last: number;
  readonly timeMs: number;
  /** Before compression. */
  readonly sizeBytes: number;
  /** The entry hash chain (S3) at `last`. */
  readonly entryChain: string;
}

export interface LinkFile {
  readonly kind: "continues";
  readonly name: string;
  readonly clusterId: string;
  readonly predecessor: string;
}

/**
 * Segments after the newest base may have other recipients than it. Exists only until there is a base
 * at `index` or later.
 */
export interface RekeyFile {
  readonly kind: "rekey";
  readonly name: string;
  readonly clusterId: string;
  readonly index: number;
}

export interface CatalogFile extends Omit<BaseFile, "kind" | "timeMs"> {
  readonly kind: "catalog";
}

export interface DatabaseCopy
  extends Omit<CatalogFile, "kind">, Pick<NamedDatabase, "id" | "fileIndex"> {
  readonly kind: "database";
}

export interface DatabaseNote extends Omit<RekeyFile, "kind">, Pick<NamedDatabase, "id"> {
  readonly kind: "dropped" | "lacks";
}

export type HistoryFile =
  | BaseFile
  | SegmentFile
  | LinkFile
  | RekeyFile
  | CatalogFile
  | DatabaseCopy
  | DatabaseNote;

/** A file that has no name yet. */
export type NewFile<File> = File extends HistoryFile ? Omit<File, "name"> : never;

/** Names sort by index. */
const INDEX_DIGITS = 12;

const START = /^dust(\d+)_([0-9a-f]{32})_(.+)$/;
const BASE = /^(\d+)_base_(\d+)_([0-9a-f]{8})\.gz(?:\.age)?$/;
const SEGMENT = /^(\d+)_(log|load)_(\d+)_(\d+)_(\d+)_([0-9a-f]{16})\.gz(?:\.age)?$/;
const NAMED =
  /^(\d+)_(?:(?:catalog|database_(\d+)_(\d+))_([0-9a-f]{8})\.gz(?:\.age)?|(dropped|lacks)_(\d+))$/;
const REKEY = /^(\d+)_rekey$/;
const LINK = /^continues_([0-9a-f]{32})$/;

export function fileName(
  file: NewFile<HistoryFile>,
  { isEncrypted }: { readonly isEncrypted: boolean },
): string {
  const start = `dust${HISTORY_FORMAT}_${file.clusterId}`;
  if (file.kind === "continues") return `${start}_continues_${file.predecessor}`;
  if (file.kind === "rekey") return `${start}_${file.index}_rekey`;
  const ending = isEncrypted ? ".gz.age" : ".gz";
  if (file.kind === "catalog" || "id" in file) {
    const named = `dust${FORMAT_NAMED}_${file.clusterId}_${file.index}_${file.kind}`;
    if (!("build" in file)) return `${named}_${file.id}`;
    return `${named}_${
      file.kind === "database" ? `${file.id}_${file.fileIndex}_` : ""
    }${file.build}${ending}`;
  }
  const [index, ...fields] = file.kind === "base"
    ? [file.index, file.kind, file.timeMs, file.build]
    : [file.first, file.kind, file.last, file.timeMs, file.sizeBytes, file.entryChain];
  return `${start}_${String(index).padStart(INDEX_DIGITS, "0")}_${fields.join("_")}${ending}`;
}

/**
 * @returns undefined for a file that is no part of a history.
 * @throws {Error} for a file of a later format.
 */
export function parseFileName(name: string): HistoryFile | undefined {
  const [, format, clusterId, rest = ""] = START.exec(name) ?? [];
  if (clusterId === undefined) return undefined;
  if (Number(format) === FORMAT_NAMED) return parseNamed({ name, clusterId }, rest);
  if (Number(format) !== HISTORY_FORMAT) {
    throw new Error(`${name} has history format ${format}, which needs a later release of Dust`);
  }
  const [, predecessor] = LINK.exec(rest) ?? [];
  if (predecessor !== undefined) return { kind: "continues", name, clusterId, predecessor };
  const [, rekeyed] = REKEY.exec(rest) ?? [];
  if (rekeyed !== undefined) return { kind: "rekey", name, clusterId, index: Number(rekeyed) };
  const [, index, baseTime, build] = BASE.exec(rest) ?? [];
  if (build !== undefined) {
    return { kind: "base", name, clusterId, index: Number(index), timeMs: Number(baseTime), build };
  }
  const [, first, kind, last, time, size, entryChain] = SEGMENT.exec(rest) ?? [];
  if (entryChain === undefined) return undefined;
  return {
    kind: kind === "load" ? "load" : "log",
    name,
    clusterId,
    entryChain,
    first: Number(first),
    last: Number(last),
    timeMs: Number(time),
    sizeBytes: Number(size),
  };
}

function parseNamed(
  file: Pick<HistoryFile, "name" | "clusterId">,
  rest: string,
): HistoryFile | undefined {
  const [, index, id, fileIndex, build, note, notedId] = NAMED.exec(rest) ?? [];
  if (index === undefined) return undefined;
  const common = { ...file, index: Number(index) };
  if (build === undefined) {
    return { kind: note === "lacks" ? note : "dropped", ...common, id: Number(notedId) };
  }
  if (id === undefined) return { kind: "catalog", ...common, build };
  return { kind: "database", ...common, build, id: Number(id), fileIndex: Number(fileIndex) };
}
