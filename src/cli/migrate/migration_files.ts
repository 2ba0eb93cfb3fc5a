/** Finds and reads the migrations of a folder: `NAME.sql`, `NAME.up.sql` or `NAME/migration.sql`. */
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { transactionControlOf } from "../../hrana/stream/control.ts";
import { nextStatement, skipBlank, statementEnd } from "../../sql_text/statements.ts";
import { ClientError, withFile } from "../client/client_error.ts";
import { decodeScript } from "../client/script_text.ts";

export interface Migration {
  /** Of its file, or of its folder. */
  readonly name: string;
  readonly path: string;
  /** With neither a byte order mark nor CRLF, which differ between checkouts. */
  readonly text: string;
  readonly checksum: string;
}

export interface MigrationStatement {
  readonly sql: string;
  readonly line: number;
}

/** Some tools keep the way back in the same file, where it would undo the migration at once. */
const DOWN_SECTION = /^--\s*(?:\+goose |\+migrate |migrate:)down\b/im;

const NUMERIC_ORDER = new Intl.Collator("en", { numeric: true });

/** In the order in which they apply. @throws {ClientError} */
export function readMigrations(folder: string): readonly Migration[] {
  const names = withFile(folder, () => Array.from(Deno.readDirSync(folder), ({ name }) => name));
  const migrations = names.sort(NUMERIC_ORDER.compare).flatMap((name) => {
    if (/^\.|(?:^|\.)down\.sql$/i.test(name)) return [];
    const path = `${folder.replace(/\/$/, "")}/${name}`;
    if (/\.sql$/i.test(name)) return [readMigration(name, path)];
    return existsSync(`${path}/migration.sql`)
      ? [readMigration(name, `${path}/migration.sql`)]
      : [];
  });
  if (migrations.length > 0) return migrations;
  throw new ClientError(`${folder} has no files NAME.sql or NAME/migration.sql`);
}

function readMigration(name: string, path: string): Migration {
  if (!/^v?\d/i.test(name)) {
    throw new ClientError(`${path} has no place in the order: begin its name with a number`);
  }
  const text = decodeScript(withFile(path, () => Deno.readFileSync(path)), path)
    .replace(/^\ufeff/, "").replace(/\r\n?/g, "\n");
  if (DOWN_SECTION.test(text)) {
    throw new ClientError(`${path} has a down section; move that to a file NAME.down.sql`);
  }
  return { name, path, text, checksum: createHash("sha256").update(text.trimEnd()).digest("hex") };
}

/** Without BEGIN and COMMIT, because the whole file is one transaction. @throws {ClientError} */
export function statementsOf({ path, text }: Migration): readonly MigrationStatement[] {
  const statements: MigrationStatement[] = [];
  let [line, counted] = [1, 0];
  for (let at = skipBlank(text); at < text.length; at = nextStatement(text, at)) {
    for (; counted < at; counted++) if (text[counted] === "\n") line++;
    const sql = text.slice(at, statementEnd(text, at));
    const control = transactionControlOf(sql);
    if (control === "rollback") {
      throw new ClientError(`${path}:${line}: a migration cannot ROLLBACK`);
    }
    if (control !== "begin" && control !== "commit") statements.push({ sql, line });
  }
  return statements;
}
