/**
 * Erases the remains of deleted rows from a fork, whose owner can download the file. VACUUM would fail for a
 * schema with a collation or function that Dust lacks. The format is that of sqlite.org/fileformat.html.
 */
import { Buffer } from "node:buffer";
import { closeSync, openSync, readSync, writeSync } from "node:fs";
import { assert } from "../../base/assert.ts";
import { quoteName } from "../../base/quote_name.ts";
import type { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import type { WorkFile } from "./work_file.ts";

const FILE_HEADER = { reservedBytes: 20, firstTrunk: 32, end: 100 };
const PAGE_HEADER = { firstFreeblock: 1, cellCount: 3, lastChild: 8 };
const PAGE_TYPE = { indexInterior: 2, tableInterior: 5, tableLeaf: 13 };

/** The file must have passed an integrity check, and have no WAL. @throws {OperatingError} `disk_full` or `canceled`. */
export function eraseDeletedContent(file: WorkFile): void {
  const { roots, pageBytes } = file.run(() => {
    using connection = file.open();
    mergeFullTextIndexes(connection);
    return {
      roots: connection.query("SELECT rootpage FROM sqlite_schema WHERE rootpage > 0").flat().map(
        Number,
      ),
      pageBytes: Number(connection.query("PRAGMA page_size")[0]?.[0]),
    };
  });
  using pages = new Pages(file, pageBytes);
  pages.eraseFreeList();
  for (const root of [1, ...roots]) pages.eraseTree(root);
}

/** Such an index has the words of deleted rows until its segments are merged. */
function mergeFullTextIndexes(connection: Connection): void {
  for (
    const [name, sql] of connection.query(
      "SELECT name, sql FROM sqlite_schema WHERE type = 'table' AND rootpage = 0",
    )
  ) {
    if (!/\bUSING\W+fts[345]\b/i.test(String(sql))) continue;
    const table = quoteName(String(name));
    try {
      connection.exec(`INSERT INTO ${table}(${table}) VALUES('optimize')`);
    } catch (error) {
      // Without its tokenizer, no row can have been deleted in this cluster.
      if (!(error instanceof SqliteError && /tokenizer/.test(error.message))) throw error;
    }
  }
}

class Pages implements Disposable {
  readonly #file: WorkFile;
  readonly #descriptor: number;
  readonly #pageBytes: number;
  #usableBytes: number;

  constructor(file: WorkFile, pageBytes: number) {
    this.#file = file;
    this.#descriptor = openSync(file.path, "r+");
    this.#pageBytes = this.#usableBytes = pageBytes;
    this.#usableBytes -= this.#read(1).readUint8(FILE_HEADER.reservedBytes);
  }

  eraseFreeList(): void {
    const zeros = Buffer.alloc(this.#usableBytes);
    for (let number = this.#read(1).readUint32BE(FILE_HEADER.firstTrunk); number > 0;) {
      const trunk = this.#read(number);
      const end = 8 + 4 * trunk.readUint32BE(4);
      for (let at = 8; at < end; at += 4) this.#write(trunk.readUint32BE(at), zeros);
      this.#write(number, trunk.fill(0, end));
      number = trunk.readUint32BE(0);
    }
  }

  /** Keeps only the headers and cells of a page and of those below it. */
  eraseTree(number: number): void {
    const [page, clean] = [this.#read(number), Buffer.alloc(this.#usableBytes)];
    const keep = (from: number, to: number): void => {
      for (let at = from; at < to; at++) clean[at] = page[at] as number;
    };
    const header = number === 1 ? FILE_HEADER.end : 0;
    const type = page.readUint8(header);
    const childBytes = type === PAGE_TYPE.indexInterior || type === PAGE_TYPE.tableInterior ? 4 : 0;
    const pointers = header + PAGE_HEADER.lastChild + childBytes;
    const pointersEnd = pointers + 2 * page.readUint16BE(header + PAGE_HEADER.cellCount);
    keep(0, pointersEnd);
    for (
      let at = page.readUint16BE(header + PAGE_HEADER.firstFreeblock);
      at > 0;
      at = page.readUint16BE(at)
    ) keep(at, at + 4);
    for (let at = pointers; at < pointersEnd; at += 2) {
      const cell = page.readUint16BE(at);
      if (childBytes > 0) this.eraseTree(page.readUint32BE(cell));
      keep(cell, this.#passCell(page, cell + childBytes, type));
    }
    if (childBytes > 0) this.eraseTree(page.readUint32BE(header + PAGE_HEADER.lastChild));
    if (!clean.equals(page)) this.#write(number, clean);
  }

  [Symbol.dispose](): void {
    closeSync(this.#descriptor);
  }

  /** Erases the rest of the cell's last overflow page. @returns the end of the cell. */
  #passCell(page: Buffer, from: number, type: number): number {
    const { value: payloadBytes, end } = varintAt(page, from);
    if (type === PAGE_TYPE.tableInterior) return end;
    const [usable, isTable] = [this.#usableBytes, type === PAGE_TYPE.tableLeaf];
    const payload = isTable ? varintAt(page, end).end : end;
    const localMax = isTable ? usable - 35 : Math.floor((usable - 12) * 64 / 255) - 23;
    if (payloadBytes <= localMax) return payload + payloadBytes;
    const localMin = Math.floor((usable - 12) * 32 / 255) - 23;
    const rest = localMin + (payloadBytes - localMin) % (usable - 4);
    // With this much in the cell, all overflow pages are full.
    if (rest <= localMax) return payload + rest + 4;
    let [number, leftBytes] = [page.readUint32BE(payload + localMin), payloadBytes - localMin];
    for (; leftBytes > usable - 4; leftBytes -= usable - 4) {
      number = this.#read(number).readUint32BE(0);
    }
    this.#write(number, this.#read(number).fill(0, 4 + leftBytes));
    return payload + localMin + 4;
  }

  #read(number: number): Buffer {
    this.#file.poll();
    const page = Buffer.alloc(this.#usableBytes);
    const count = readSync(this.#descriptor, page, 0, page.length, (number - 1) * this.#pageBytes);
    assert(count === page.length, "eraseDeletedContent: a page is incomplete");
    return page;
  }

  #write(number: number, page: Buffer): void {
    for (let at = 0; at < page.length;) {
      at += writeSync(
        this.#descriptor,
        page,
        at,
        page.length - at,
        (number - 1) * this.#pageBytes + at,
      );
    }
  }
}

/** The value is exact for a size, but not for every rowid. */
function varintAt(page: Buffer, from: number): { readonly value: number; readonly end: number } {
  for (let at = from, value = 0;; at++) {
    const byte = page[at] as number;
    value = value * 128 + (byte & 0x7f);
    if (byte < 0x80 || at === from + 8) return { value, end: at + 1 };
  }
}
