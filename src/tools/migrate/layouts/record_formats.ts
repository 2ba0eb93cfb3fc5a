/** The tables in which other tools record what they have applied. */
import { createHash } from "node:crypto";
import { basename } from "node:path";
import { crc32 } from "node:zlib";
import type { Migration } from "../migration_folder.ts";
import { compareVersions, versionOf } from "./versions.ts";

/** By column name. NULL is "". */
export type ToolRow = Readonly<Record<string, string>>;

export interface ToolRecord {
  /** How the tool names the migration. */
  readonly key: string;
  /** The files that the record covers; undefined if the folder lacks its file. */
  readonly migrations: readonly Migration[] | undefined;
  readonly hasFailed?: boolean;
  readonly hasChanged?: boolean;
}

export interface RecordFormat {
  readonly table: string;
  /** Two tools use the same table name, and an application may too. */
  readonly hasColumns: (columns: readonly string[]) => boolean;
  /** Its records name their files. Bare numbers would match the files of any tool. */
  readonly hasNames?: true;
  readonly match: (rows: readonly ToolRow[], all: readonly Migration[]) => readonly ToolRecord[];
}

export const DRIZZLE_RECORDS: RecordFormat = {
  table: "__drizzle_migrations",
  hasColumns: including("hash", "created_at"),
  hasNames: true,
  match: (rows, all) => {
    const unmatched = new Set(all);
    return rows.map(({ name, hash = "", created_at: time = "" }) => {
      // Drizzle 1 begins each name with the time, in UTC and without milliseconds.
      const prefix = new Date(Number(time)).toJSON()?.replace(/\D/g, "").slice(0, 14);
      const others = [...unmatched];
      const timely = others.filter((each) =>
        each.version === time || each.name.startsWith(`${prefix}_`)
      );
      const found = others.find((each) => each.name === name) ??
        [...timely, ...others].find((each) => hashesOf(each, "sha256").includes(hash)) ??
        (timely.length === 1 ? timely[0] : undefined);
      if (found !== undefined) unmatched.delete(found);
      // Instances that migrate at the same time each leave a record.
      const covered = found ?? all.find((each) => hashesOf(each, "sha256").includes(hash));
      return { key: name || time, migrations: covered && [covered] };
    });
  },
};

export const PRISMA_RECORDS: RecordFormat = {
  table: "_prisma_migrations",
  hasColumns: including("migration_name", "finished_at", "rolled_back_at"),
  hasNames: true,
  match: (rows, all) =>
    rows.filter((row) => row.rolled_back_at === "").map((row) => (
      { ...recordOf(all, "name", row.migration_name), hasFailed: row.finished_at === "" }
    )),
};

export const D1_RECORDS: RecordFormat = {
  table: "d1_migrations",
  hasColumns: including("name"),
  hasNames: true,
  match: (rows, all) => rows.map(({ name }) => recordOf(all, "file", name)),
};

/** One row, with the latest version. */
export const GOLANG_MIGRATE_RECORDS: RecordFormat = {
  table: "schema_migrations",
  hasColumns: including("version", "dirty"),
  match: (rows, all) =>
    rows.map(({ version, dirty }) => {
      const { key, migrations } = recordOf(all, "version", version);
      return { key, migrations: migrations && upTo(all, versionOf(key)), hasFailed: isTrue(dirty) };
    }),
};

/** The last row of a version counts. Version 0 only marks the creation of the table. */
export const GOOSE_RECORDS: RecordFormat = {
  table: "goose_db_version",
  hasColumns: including("id", "version_id", "is_applied"),
  match: (rows, all) =>
    lastOfEach(rows, "id", (row) => row.version_id)
      .filter((row) => isTrue(row.is_applied) && row.version_id !== "0")
      .map((row) => recordOf(all, "version", row.version_id)),
};

export const DBMATE_RECORDS: RecordFormat = {
  table: "schema_migrations",
  hasColumns: (columns) => columns.join() === "version",
  match: (rows, all) => rows.map(({ version }) => recordOf(all, "version", version)),
};

export const DIESEL_RECORDS: RecordFormat = {
  table: "__diesel_schema_migrations",
  hasColumns: including("version"),
  match: DBMATE_RECORDS.match,
};

export const SQLX_RECORDS: RecordFormat = {
  table: "_sqlx_migrations",
  hasColumns: including("version", "success", "checksum"),
  match: (rows, all) =>
    rows.map(({ version, success, checksum = "" }) => {
      const record = recordOf(all, "version", version);
      const hasChanged =
        record.migrations?.some((each) => !hashesOf(each, "sha384").includes(checksum)) ?? false;
      return { ...record, hasFailed: !isTrue(success), hasChanged };
    }),
};

export const FLYWAY_RECORDS: RecordFormat = {
  table: "flyway_schema_history",
  hasColumns: including("installed_rank", "version", "type", "script", "checksum", "success"),
  match: (rows, all) =>
    lastOfEach(rows, "installed_rank", (row) => row.version || row.script)
      .filter(({ type = "" }) => !/^(?:SCHEMA|DELETE|UNDO)/.test(type))
      .map((row) => ({ ...flywayRecordOf(row, all), hasFailed: !isTrue(row.success) })),
};

function flywayRecordOf(row: ToolRow, all: readonly Migration[]): ToolRecord {
  const { type = "", script: key = "", checksum } = row;
  const version = versionOf(`V${row.version}`);
  const isSame = ({ text }: Migration): boolean =>
    checksum === "" || Number(checksum) === (crc32(text.replaceAll("\n", "")) | 0);
  if (version === undefined) {
    return { key, migrations: all.filter((each) => each.name === basename(key) && isSame(each)) };
  }
  if (type.endsWith("BASELINE")) return { key, migrations: upTo(all, version) };
  const { migrations } = recordOf(all, "version", version);
  return { key, migrations, hasChanged: migrations?.every(isSame) === false };
}

function including(...required: readonly string[]): RecordFormat["hasColumns"] {
  return (columns) => required.every((each) => columns.includes(each));
}

function recordOf(
  all: readonly Migration[],
  field: "name" | "file" | "version",
  key = "",
): ToolRecord {
  const found = all.find((each) => each[field] === key);
  return { key, migrations: found && [found] };
}

function upTo(all: readonly Migration[], version: string | undefined): Migration[] {
  return all.filter(({ name }) => compareVersions(versionOf(name), version) <= 0);
}

function lastOfEach(
  rows: readonly ToolRow[],
  order: string,
  keyOf: (row: ToolRow) => string | undefined,
): ToolRow[] {
  const sorted = rows.toSorted((a, b) => Number(a[order]) - Number(b[order]));
  return [...new Map(sorted.map((row) => [keyOf(row), row])).values()];
}

function isTrue(value: string | undefined): boolean {
  return value === "1" || value === "true";
}

/** The tool hashed the bytes of some checkout, which may have had CRLF or a byte order mark. */
function hashesOf({ text }: Migration, algorithm: string): string[] {
  return [text, text.replaceAll("\n", "\r\n")].flatMap((each) => [each, `\ufeff${each}`])
    .map((each) => createHash(algorithm).update(each).digest("hex"));
}
