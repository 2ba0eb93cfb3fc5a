/**
 * A small SQLite extension, compiled for tests with a given mark character. It provides:
 *
 *   shout(text)   the text in upper case, followed by the mark
 *   lower(text)   the same as shout
 *   crash()       kills the process
 *   die(way)      stops the process, or raises an error, in one of several ways; a way that ends in
 *                 'if fragile' only if the environment variable FRAGILE is set
 *   unstable(x)   claims to be deterministic, but returns last_insert_rowid()
 *   eval(sql)     runs a statement
 *   marked        a collation, descending if the mark is `?`
 *   bag           a virtual table module that stores its rows in a shadow table
 *
 * With the mark `#`, shout and lower also kill the process. With `.`, the extension asks to stay
 * loaded permanently.
 */
import { createHash } from "node:crypto";
import { fileURLToPath } from "node:url";
import { encodeCommand } from "../../src/command/command_encoder.ts";
import type { ApplyEntry } from "../../src/node/ports/apply.ts";
import { SOURCE } from "../../src/sqlite/build/pinned_build.ts";
import { entry } from "../../src/state_machine/testing/fixtures.ts";

const CODE = `
#include <ctype.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include "sqlite3ext.h"
SQLITE_EXTENSION_INIT1
static void shout(sqlite3_context *context, int count, sqlite3_value **values) {
  if (*MARK == '#') abort();
  const char *text = (const char *)sqlite3_value_text(values[0]);
  char *loud = sqlite3_mprintf("%s%s", text ? text : "", MARK);
  for (char *at = loud; *at; at++) *at = (char)toupper(*at);
  sqlite3_result_text(context, loud, -1, sqlite3_free);
}
static void crash(sqlite3_context *context, int count, sqlite3_value **values) { abort(); }
static void die(sqlite3_context *context, int count, sqlite3_value **values) {
  const char *way = (const char *)sqlite3_value_text(values[0]);
  if (!strcmp(way, "if fragile")) way = getenv("FRAGILE") ? "segfault" : "";
  if (!strcmp(way, "corrupt if fragile")) way = getenv("FRAGILE") ? "corrupt" : "";
  if (!strcmp(way, "segfault")) *(volatile int *)8 = 1;
  if (!strcmp(way, "assertion")) abort();
  if (!strcmp(way, "kill")) raise(SIGKILL);
  if (!strcmp(way, "internal")) sqlite3_result_error_code(context, SQLITE_INTERNAL);
  if (!strcmp(way, "corrupt")) sqlite3_result_error_code(context, SQLITE_CORRUPT);
  if (!strcmp(way, "ioerr")) sqlite3_result_error_code(context, SQLITE_IOERR);
}
static void unstable(sqlite3_context *context, int count, sqlite3_value **values) {
  sqlite3_result_int64(context, sqlite3_last_insert_rowid(sqlite3_context_db_handle(context)));
}
static void eval(sqlite3_context *context, int count, sqlite3_value **values) {
  const char *sql = (const char *)sqlite3_value_text(values[0]);
  char *error = 0;
  sqlite3_exec(sqlite3_context_db_handle(context), sql ? sql : "", 0, 0, &error);
  if (error) sqlite3_result_error(context, error, -1);
  sqlite3_free(error);
}
static int marked(void *aux, int size, const void *text, int other_size, const void *other) {
  int order = memcmp(text, other, size < other_size ? size : other_size);
  if (!order) order = size - other_size;
  return *MARK == '?' ? -order : order;
}
typedef struct { sqlite3_vtab base; sqlite3 *db; char *name; } Bag;
typedef struct { sqlite3_vtab_cursor base; sqlite3_stmt *rows; int last; } Cursor;
static int run(sqlite3 *db, char *sql) {
  int code = sqlite3_exec(db, sql, 0, 0, 0);
  sqlite3_free(sql);
  return code;
}
static int connect(sqlite3 *db, void *aux, int argc, const char *const *argv, sqlite3_vtab **table, char **error) {
  Bag *bag = sqlite3_malloc(sizeof(Bag));
  memset(bag, 0, sizeof(Bag));
  bag->db = db;
  bag->name = sqlite3_mprintf("%s", argv[2]);
  *table = &bag->base;
  return sqlite3_declare_vtab(db, "CREATE TABLE x(value)");
}
static int create(sqlite3 *db, void *aux, int argc, const char *const *argv, sqlite3_vtab **table, char **error) {
  int code = run(db, sqlite3_mprintf("CREATE TABLE \\"%w_rows\\"(value)", argv[2]));
  return code ? code : connect(db, aux, argc, argv, table, error);
}
static int disconnect(sqlite3_vtab *table) {
  sqlite3_free(((Bag *)table)->name);
  sqlite3_free(table);
  return SQLITE_OK;
}
static int destroy(sqlite3_vtab *table) {
  Bag *bag = (Bag *)table;
  int code = run(bag->db, sqlite3_mprintf("DROP TABLE \\"%w_rows\\"", bag->name));
  return code ? code : disconnect(table);
}
static int plan(sqlite3_vtab *table, sqlite3_index_info *info) { return SQLITE_OK; }
static int open(sqlite3_vtab *table, sqlite3_vtab_cursor **cursor) {
  *cursor = sqlite3_malloc(sizeof(Cursor));
  memset(*cursor, 0, sizeof(Cursor));
  return SQLITE_OK;
}
static int close(sqlite3_vtab_cursor *cursor) {
  sqlite3_finalize(((Cursor *)cursor)->rows);
  sqlite3_free(cursor);
  return SQLITE_OK;
}
static int next(sqlite3_vtab_cursor *cursor) {
  ((Cursor *)cursor)->last = sqlite3_step(((Cursor *)cursor)->rows);
  return SQLITE_OK;
}
static int filter(sqlite3_vtab_cursor *cursor, int n, const char *s, int c, sqlite3_value **v) {
  Bag *bag = (Bag *)cursor->pVtab;
  char *sql = sqlite3_mprintf("SELECT rowid, value FROM \\"%w_rows\\"", bag->name);
  int code = sqlite3_prepare_v2(bag->db, sql, -1, &((Cursor *)cursor)->rows, 0);
  sqlite3_free(sql);
  return code ? code : next(cursor);
}
static int eof(sqlite3_vtab_cursor *cursor) { return ((Cursor *)cursor)->last != SQLITE_ROW; }
static int column(sqlite3_vtab_cursor *cursor, sqlite3_context *context, int at) {
  sqlite3_result_value(context, sqlite3_column_value(((Cursor *)cursor)->rows, 1));
  return SQLITE_OK;
}
static int rowid(sqlite3_vtab_cursor *cursor, sqlite3_int64 *id) {
  *id = sqlite3_column_int64(((Cursor *)cursor)->rows, 0);
  return SQLITE_OK;
}
static int update(sqlite3_vtab *table, int count, sqlite3_value **values, sqlite3_int64 *id) {
  Bag *bag = (Bag *)table;
  if (count != 3 || sqlite3_value_type(values[0]) != SQLITE_NULL) return SQLITE_READONLY;
  return run(bag->db, sqlite3_mprintf("INSERT INTO \\"%w_rows\\" VALUES(%Q)", bag->name, sqlite3_value_text(values[2])));
}
static sqlite3_module bag = { .xCreate = create, .xConnect = connect, .xBestIndex = plan, .xDisconnect = disconnect,
  .xDestroy = destroy, .xOpen = open, .xClose = close, .xFilter = filter, .xNext = next, .xEof = eof,
  .xColumn = column, .xRowid = rowid, .xUpdate = update };
int sqlite3_shout_init(sqlite3 *db, char **error, const sqlite3_api_routines *api) {
  SQLITE_EXTENSION_INIT2(api);
  int flags = SQLITE_UTF8 | SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS;
  sqlite3_create_module(db, "bag", &bag, 0);
  sqlite3_create_collation(db, "marked", SQLITE_UTF8, 0, marked);
  sqlite3_create_function(db, "crash", 0, flags, 0, crash, 0, 0);
  sqlite3_create_function(db, "die", 1, SQLITE_UTF8, 0, die, 0, 0);
  sqlite3_create_function(db, "unstable", 1, flags, 0, unstable, 0, 0);
  sqlite3_create_function(db, "eval", 1, SQLITE_UTF8, 0, eval, 0, 0);
  sqlite3_create_function(db, "lower", 1, flags, 0, shout, 0, 0);
  sqlite3_create_function(db, "shout", 1, flags, 0, shout, 0, 0);
  return *MARK == '.' ? SQLITE_OK_LOAD_PERMANENTLY : SQLITE_OK;
}
`;

/** Writes `shout.so` into a folder. @returns its path. */
export function compileExtension(folder: string, mark: string): string {
  return compileSource(`${folder}/shout`, CODE, [`-DMARK="${mark}"`]);
}

/** Compiles the C source of an extension to `stem.so`. @returns that path. */
export function compileSource(stem: string, code: string, flags: readonly string[] = []): string {
  const manifest = import.meta.resolve(`${SOURCE.package}/package.json`);
  const include = fileURLToPath(new URL(".", new URL(SOURCE.file, manifest)));
  Deno.writeTextFileSync(`${stem}.c`, code);
  const path = `${stem}.so`;
  const { success, stderr } = new Deno.Command(Deno.env.get("CC") || "cc", {
    args: ["-shared", "-fPIC", `-I${include}`, ...flags, "-o", path, `${stem}.c`],
  }).outputSync();
  if (!success) throw new Error(new TextDecoder().decode(stderr));
  return path;
}

/** Compiles an extension for the node of `openNode`. @returns the list that names it. */
export function installExtension(folder: string, mark: string): string {
  const bytes = Deno.readFileSync(compileExtension(folder, mark));
  const sha256 = createHash("sha256").update(bytes).digest("hex");
  const kept = `${folder}/data/extensions/${sha256}`;
  Deno.mkdirSync(kept, { recursive: true });
  Deno.writeFileSync(`${kept}/shout.so`, bytes);
  return `shout.so ${sha256}\n`;
}

/** An entry that sets the database's extensions to the given list. */
export function extensionsEntry(index: number, extensions: string): ApplyEntry {
  return { ...entry(index, []), payload: encodeCommand({ kind: "use_extensions", extensions }) };
}
