/**
 * The FFI binding to libsqlite3: its symbol table, and one opened copy (one library copy, Q10).
 *
 * The types were chosen by measurement to suit V8's fast calls: handles are pointer objects, 64-bit
 * arguments are bigints (a number takes a path ten times slower), sizes are i32, and bytes are
 * buffers. sqlite.org/c3ref documents the functions. loader.ts finds the library.
 */
import { assert } from "../base/errors/assert.ts";
import { FatalError, messageOf } from "../base/errors/errors.ts";
import { useNativeCrc } from "../base/checksums/crc32c.ts";
import { Scratch } from "./scratch.ts";

const I32 = "i32";
const I64 = "i64";
const PTR = "pointer";
const BUF = "buffer";
const FN = "function";

const SYMBOLS = {
  memcpy_out: { name: "memcpy", parameters: [BUF, PTR, I32], result: "void" },
  memcpy_in: { name: "memcpy", parameters: [PTR, BUF, I32], result: "void" },
  dust_begin_copy: { parameters: [PTR, PTR, I32, BUF], result: "void", optional: true },
  dust_begin_with_checksums: { parameters: [PTR, BUF], result: "void", optional: true },
  dust_choose_crc_code: { parameters: [I32], result: I32, optional: true },
  dust_copy_header: { parameters: [PTR, PTR, BUF], result: "void", optional: true },
  dust_copy_root: { parameters: [PTR, PTR, "u32", BUF], result: "void", optional: true },
  dust_copy_tree: { parameters: [PTR, "u32", PTR, "u32", BUF], result: "void", optional: true },
  dust_crc32c: { parameters: [BUF, "u32", "u32", I32], result: "u32", optional: true },
  dust_find_damaged_page: {
    parameters: [BUF, I32, I32, "u32", "u32"],
    result: "u32",
    optional: true,
  },
  dust_has_checksums: { parameters: [PTR], result: I32, optional: true },
  dust_is_marked: { parameters: [BUF], result: I32, optional: true },
  dust_vacuum_adds_checksums: { parameters: [PTR], result: "void", optional: true },
  dust_cache_miss: { parameters: [], result: I32, optional: true },
  dust_open_reader: {
    parameters: [BUF, BUF, I32, BUF],
    result: I32,
    nonblocking: true,
    optional: true,
  },
  dust_change_file_close: { parameters: [PTR], result: "void", optional: true },
  dust_change_file_commit: { parameters: [PTR], result: I32, optional: true },
  dust_change_file_note: { parameters: [I32, BUF], result: "f64", optional: true },
  dust_change_file_open: { parameters: [PTR, BUF, I32], result: I32, optional: true },
  dust_change_file_scan: { parameters: [I32, BUF, BUF, BUF], result: "void", optional: true },
  dust_change_file_truncate: { parameters: [PTR, "f64"], result: "void", optional: true },
  dust_changes_begin: { parameters: [I32], result: "void", optional: true },
  dust_changes_capture: { parameters: [PTR, I32], result: "void", optional: true },
  dust_changes_read: { parameters: [BUF], result: "void", optional: true },
  dust_changes_size: { parameters: [], result: I32, optional: true },
  dust_choose_vector_code: { parameters: [I32], result: I32, optional: true },
  dust_digest_end: { parameters: [BUF], result: "void", optional: true },
  dust_digest_rows: { parameters: [PTR, BUF, I32, BUF], result: "void", optional: true },
  dust_memory_fence: { parameters: [I32, I32], result: "void", optional: true },
  dust_memory_share: { parameters: [I32, "function"], result: "void", optional: true },
  dust_memory_refused: { parameters: [], result: I32, optional: true },
  dust_prepare: {
    parameters: [PTR, PTR, I32, "u32", BUF, BUF, BUF],
    result: "void",
    optional: true,
  },
  dust_footprint_begin: { parameters: [], result: "void", optional: true },
  dust_footprint_end: { parameters: [BUF, I32], result: I32, optional: true },
  dust_rowid_hook: { parameters: [PTR], result: "void", optional: true },
  dust_show_later_functions: { parameters: [PTR, I32], result: "void", optional: true },
  dust_show_added_sql: { parameters: [PTR, I32], result: I32, optional: true },
  dust_use_vector_codes: { parameters: [PTR, I32], result: "void", optional: true },
  dust_cache_resize: { parameters: [PTR, I32], result: "void", optional: true },
  dust_cache_exempt: { parameters: [PTR], result: "void", optional: true },
  dust_journal_widen: { parameters: [PTR], result: "void", optional: true },
  dust_page_count: { parameters: [PTR, I32], result: I32, optional: true },
  dust_checkpoint: { parameters: [PTR, BUF], result: "void", nonblocking: true, optional: true },
  dust_set_quote_rule: { parameters: [PTR, I32], result: "void", optional: true },
  dust_set_process_zone: { parameters: [I32], result: "void", optional: true },
  dust_set_case_sensitive_like: { parameters: [PTR, I32], result: "void", optional: true },
  dust_set_zone: { parameters: [PTR, I32], result: "void", optional: true },
  dust_step: { parameters: [PTR, BUF], result: "void", optional: true },
  dust_write_and_sync: {
    parameters: [I32, BUF, I32, "f64"],
    result: I32,
    nonblocking: true,
    optional: true,
  },
  dust_sqlite_recipe: { parameters: [], result: PTR, optional: true },

  sqlite3_auto_extension: { parameters: [PTR], result: I32 },
  sqlite3_backup_finish: { parameters: [PTR], result: I32 },
  sqlite3_backup_init: { parameters: [PTR, BUF, PTR, BUF], result: PTR },
  sqlite3_backup_step: { parameters: [PTR, I32], result: I32 },
  sqlite3_bind_blob: { parameters: [PTR, I32, BUF, I32, PTR], result: I32 },
  sqlite3_bind_double: { parameters: [PTR, I32, "f64"], result: I32 },
  sqlite3_bind_int: { parameters: [PTR, I32, I32], result: I32 },
  sqlite3_bind_int64: { parameters: [PTR, I32, I64], result: I32 },
  sqlite3_bind_null: { parameters: [PTR, I32], result: I32 },
  sqlite3_bind_parameter_count: { parameters: [PTR], result: I32 },
  sqlite3_bind_parameter_name: { parameters: [PTR, I32], result: PTR },
  sqlite3_bind_text: { parameters: [PTR, I32, BUF, I32, PTR], result: I32 },
  sqlite3_busy_timeout: { parameters: [PTR, I32], result: I32 },
  sqlite3_cancel_auto_extension: { parameters: [PTR], result: I32 },
  sqlite3_changes64: { parameters: [PTR], result: I64 },
  sqlite3_clear_bindings: { parameters: [PTR], result: I32 },
  sqlite3_close: { parameters: [PTR], result: I32 },
  sqlite3_close_in_background: {
    name: "sqlite3_close",
    parameters: [PTR],
    result: I32,
    nonblocking: true,
  },
  sqlite3_column_blob: { parameters: [PTR, I32], result: PTR },
  sqlite3_column_bytes: { parameters: [PTR, I32], result: I32 },
  sqlite3_column_count: { parameters: [PTR], result: I32 },
  sqlite3_column_database_name: { parameters: [PTR, I32], result: PTR, optional: true },
  sqlite3_column_decltype: { parameters: [PTR, I32], result: PTR },
  sqlite3_column_double: { parameters: [PTR, I32], result: "f64" },
  sqlite3_column_int64: { parameters: [PTR, I32], result: I64 },
  sqlite3_column_name: { parameters: [PTR, I32], result: PTR },
  sqlite3_column_origin_name: { parameters: [PTR, I32], result: PTR, optional: true },
  sqlite3_column_table_name: { parameters: [PTR, I32], result: PTR, optional: true },
  sqlite3_column_text: { parameters: [PTR, I32], result: PTR },
  sqlite3_column_type: { parameters: [PTR, I32], result: I32 },
  sqlite3_compileoption_get: { parameters: [I32], result: PTR },
  sqlite3_create_collation: { parameters: [PTR, BUF, I32, PTR, FN], result: I32 },
  sqlite3_create_function_v2: {
    parameters: [PTR, BUF, I32, I32, I32, FN, FN, FN, PTR],
    result: I32,
  },
  sqlite3_db_config: { parameters: [PTR, I32, I64, I64, I64], result: I32 },
  // This function is variadic, and Apple's arm64 calling convention passes variadic arguments on
  // the stack. The six padding arguments use up the registers.
  sqlite3_db_config_apple: {
    name: "sqlite3_db_config",
    parameters: [PTR, I32, I64, I64, I64, I64, I64, I64, I64, I64, I64],
    result: I32,
  },
  sqlite3_db_status: { parameters: [PTR, I32, BUF, BUF, I32], result: I32 },
  sqlite3_drop_modules: { parameters: [PTR, BUF], result: I32, optional: true },
  sqlite3_errmsg: { parameters: [PTR], result: PTR },
  sqlite3_errstr: { parameters: [I32], result: PTR },
  sqlite3_error_offset: { parameters: [PTR], result: I32, optional: true },
  sqlite3_extended_errcode: { parameters: [PTR], result: I32 },
  sqlite3_finalize: { parameters: [PTR], result: I32 },
  sqlite3_free: { parameters: [PTR], result: "void" },
  sqlite3_get_autocommit: { parameters: [PTR], result: I32 },
  sqlite3_initialize: { parameters: [], result: I32 },
  sqlite3_interrupt: { parameters: [PTR], result: "void" },
  sqlite3_last_insert_rowid: { parameters: [PTR], result: I64 },
  sqlite3_libversion_number: { parameters: [], result: I32 },
  sqlite3_limit: { parameters: [PTR, I32, I32], result: I32 },
  sqlite3_malloc64: { parameters: [I64], result: PTR },
  sqlite3_open_v2: { parameters: [BUF, BUF, I32, BUF], result: I32 },
  sqlite3_prepare_v3: { parameters: [PTR, PTR, I32, "u32", BUF, BUF], result: I32 },
  sqlite3_progress_handler: { parameters: [PTR, I32, FN, I32], result: "void" },
  sqlite3_reset: { parameters: [PTR], result: I32 },
  sqlite3_result_blob: { parameters: [PTR, BUF, I32, PTR], result: "void" },
  sqlite3_result_double: { parameters: [PTR, "f64"], result: "void" },
  sqlite3_result_error: { parameters: [PTR, BUF, I32], result: "void" },
  sqlite3_result_int: { parameters: [PTR, I32], result: "void" },
  sqlite3_result_int64: { parameters: [PTR, I64], result: "void" },
  sqlite3_result_null: { parameters: [PTR], result: "void" },
  sqlite3_result_text: { parameters: [PTR, BUF, I32, PTR], result: "void" },
  sqlite3_set_authorizer: { parameters: [PTR, FN, I32], result: I32 },
  sqlite3_set_last_insert_rowid: { parameters: [PTR, I64], result: "void" },
  sqlite3_sql: { parameters: [PTR], result: PTR },
  sqlite3_step: { parameters: [PTR], result: I32 },
  sqlite3_stmt_busy: { parameters: [PTR], result: I32 },
  sqlite3_stmt_isexplain: { parameters: [PTR], result: I32 },
  sqlite3_stmt_readonly: { parameters: [PTR], result: I32 },
  sqlite3_stmt_status: { parameters: [PTR, I32, I32], result: I32 },
  sqlite3_system_errno: { parameters: [PTR], result: I32 },
  sqlite3_threadsafe: { parameters: [], result: I32 },
  sqlite3_total_changes64: { parameters: [PTR], result: I64 },
  // Dust stores a small number in this pointer.
  sqlite3_user_data: { parameters: [PTR], result: I32 },
  sqlite3_value_blob: { parameters: [PTR], result: PTR },
  sqlite3_value_bytes: { parameters: [PTR], result: I32 },
  sqlite3_value_double: { parameters: [PTR], result: "f64" },
  sqlite3_value_int64: { parameters: [PTR], result: I64 },
  sqlite3_value_text: { parameters: [PTR], result: PTR },
  sqlite3_value_type: { parameters: [PTR], result: I32 },
  sqlite3_vfs_find: { parameters: [PTR], result: PTR },
  sqlite3_vfs_register: { parameters: [PTR, I32], result: I32 },
  sqlite3_vfs_unregister: { parameters: [PTR], result: I32 },
  sqlite3_wal_autocheckpoint: { parameters: [PTR, I32], result: I32 },
  sqlite3_wal_checkpoint_v2: { parameters: [PTR, BUF, I32, BUF, BUF], result: I32 },
} as const satisfies Deno.ForeignLibraryInterface;

/** The library's functions by name. An optional one is null if the library was built without it. */
export type Symbols = Deno.DynamicLibrary<typeof SYMBOLS>["symbols"];

/** The oldest SQLite version with all required functions; `changes64` is the newest of them. */
const VERSION_NUMBER_MIN = 3_037_000;

/** `SQLITE_TRANSIENT`: SQLite copies the bytes before returning. Dust uses no other destructor. */
export const TRANSIENT: Deno.PointerValue = Deno.UnsafePointer.create(0xffff_ffff_ffff_ffffn);

/**
 * Allocates memory for SQLite to write to, or to read while callbacks may run. Unlike a small
 * `new Uint8Array(n)`, it is never on V8's heap, where the garbage collector could move it.
 */
export function allocate(sizeBytes: number): Uint8Array<ArrayBuffer> {
  return new Uint8Array(new ArrayBuffer(sizeBytes));
}

/** Encodes a NUL-terminated C string. @throws {AssertionError} if `text` contains NUL. */
export function cString(text: string): Uint8Array<ArrayBuffer> {
  assert(!text.includes("\0"), "cString: the text holds NUL");
  return new TextEncoder().encode(`${text}\0`);
}

/** The name of the main database, which many SQLite functions take as an argument. */
export const MAIN_SCHEMA: Uint8Array<ArrayBuffer> = cString("main");

/** Text up to the first NUL, or undefined for a null pointer. Invalid UTF-8 becomes U+FFFD. */
export function readCString(pointer: Deno.PointerValue): string | undefined {
  return pointer === null ? undefined : Deno.UnsafePointerView.getCString(pointer);
}

/**
 * An opened libsqlite3, used by one thread. A process must load only one copy of the library (Q10):
 * every thread opens the same real path, and `vfsAddress` is the same in all of them.
 * It is never closed, because a process uses SQLite until it exits.
 */
export class Library {
  readonly path: string;
  readonly symbols: Symbols;
  /** Address of the default VFS: equal in two threads exactly when they share one copy. */
  readonly vfsAddress: bigint;
  /** For example 3054001. */
  readonly versionNumber: number;
  /** Compile options, sorted, without the compiler's name. */
  readonly compileOptions: readonly string[];
  /** The build id, if this is any version of Dust's own build. */
  readonly buildId: string | undefined;
  /** Whether this is exactly the patched build (Q1) that this version of Dust is tested with. */
  readonly isPinned: boolean;
  /** Buffer for passing text and blobs. One is enough because calls never overlap. */
  readonly scratch = new Scratch();

  /** Use `open`, which validates the library. */
  constructor(path: string, symbols: Symbols, pinnedBuildId: string | undefined) {
    this.path = path;
    this.symbols = symbols;
    this.versionNumber = symbols.sqlite3_libversion_number();
    this.buildId = readCString(symbols.dust_sqlite_recipe?.() ?? null);
    this.isPinned = this.buildId !== undefined && this.buildId === pinnedBuildId;
    this.compileOptions = readCompileOptions(symbols);
    symbols.sqlite3_initialize();
    this.vfsAddress = Deno.UnsafePointer.value(symbols.sqlite3_vfs_find(null));
  }

  /** For example "3.54.1". */
  get versionText(): string {
    const major = Math.floor(this.versionNumber / 1_000_000);
    const minor = Math.floor(this.versionNumber / 1000) % 1000;
    return `${major}.${minor}.${this.versionNumber % 1000}`;
  }

  /**
   * Opens the library at `path`, which must be a real path: two names for one file load two copies.
   * Call it once per thread. If the same code calls into two `Library` objects, V8 stops using fast
   * calls for both, and a query takes twice as long.
   * @param options.vfsAddress In a Worker, the main thread's `vfsAddress`.
   * @param options.pinnedBuildId The build id that this version of Dust is tested with.
   * @throws {FatalError} if the file is not libsqlite3, is too old, or is a second copy.
   */
  static open(
    path: string,
    options: { readonly vfsAddress?: bigint; readonly pinnedBuildId?: string } = {},
  ): Library {
    let symbols: Symbols;
    try {
      symbols = Deno.dlopen(path, SYMBOLS).symbols;
    } catch (cause) {
      const reason = messageOf(cause);
      throw new FatalError(1, `Cannot open ${path} as libsqlite3 3.37 or later: ${reason}`, {
        cause,
      });
    }
    const library = new Library(path, symbols, options.pinnedBuildId);
    if (library.versionNumber < VERSION_NUMBER_MIN) {
      throw new FatalError(1, `Cannot use ${path}: version ${library.versionNumber} is below 3.37`);
    }
    if (symbols.sqlite3_threadsafe() === 0) {
      throw new FatalError(1, `Cannot use ${path}: it was built for a single thread`);
    }
    if (options.vfsAddress !== undefined && options.vfsAddress !== library.vfsAddress) {
      throw new FatalError(
        1,
        `Cannot use ${path}: it is a second copy of libsqlite3 in this process`,
      );
    }
    if (symbols.dust_crc32c !== null) useNativeCrc(symbols.dust_crc32c);
    return library;
  }
}

function readCompileOptions(symbols: Symbols): string[] {
  const options: string[] = [];
  for (let index = 0;; index++) {
    const option = readCString(symbols.sqlite3_compileoption_get(index));
    if (option === undefined) return options.sort();
    if (!option.startsWith("COMPILER=")) options.push(option);
  }
}

/** Deno defines a missing symbol if it is nonblocking, so another of the same build stands for it. */
export function writeAndSyncOf(
  { symbols }: Library,
): NonNullable<Symbols["dust_write_and_sync"]> | undefined {
  return symbols.dust_rowid_hook === null ? undefined : symbols.dust_write_and_sync ?? undefined;
}
