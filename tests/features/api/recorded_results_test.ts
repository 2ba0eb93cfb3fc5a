/**
 * Results are hashed and stored (F3), so their bytes must never change. The digests are those of the
 * encoder of commit c97f9c9c, which decoded each text and escaped it with a regular expression.
 */
import { deepStrictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { encodeCursorEntries } from "../../../src/api/hrana/protocol/protobuf.ts";
import { decodeRecords } from "../../../src/command/hrana/result_records.ts";
import { FORMAT } from "../../../src/command/request.ts";
import { openMemory } from "../../../src/sqlite/testing/fixtures.ts";
import { JsonWriter } from "../../../src/state_machine/results/json_writer.ts";
import { writeRows } from "../../../src/state_machine/results/result_encoder.ts";

const RECORDS = FORMAT.hrana | FORMAT.records;
const FORMATS = {
  plain: 0,
  associative: FORMAT.associative | FORMAT.blobArray,
  lossy: FORMAT.lossy,
  hrana: FORMAT.hrana,
  lossyHrana: RECORDS | FORMAT.lossy,
  protobuf: RECORDS | FORMAT.protobuf,
};
const DIGESTS = {
  associative: "b0cb6d94fdd76bf1",
  hrana: "d384305908848885",
  lossy: "6fec32e3cd85a00c",
  lossyHrana: "357dc081192cc368",
  plain: "3a7a30e03a5345f3",
  protobuf: "4372d05608b294a4",
};

const VALID = [
  ...Array.from({ length: 128 }, (_, code) => String.fromCharCode(code)),
  ..."\x80é\u07ff\u0800数\u2027\u2028\u2029\u202a\ud7ff\ue000\ufeff\ufffd\uffff😀\u{10000}\u{10ffff}",
  ...Array(60).fill("plain"),
].map((text) => Buffer.from(text));
const INVALID = "80 bf c080 c1bf c3 e09fbf e280 eda080 edbfbf f08fbfbf f09f98 f4908080 f5808080 ff"
  .split(" ").map((hex) => Buffer.from(hex, "hex"));
const TIME_PARTS = [
  ["0000-", "1900-", "2000-", "2023-", "2024-", "9999-"],
  ["00-", "01-", "02-", "02-", "04-", "12-", "13-"],
  ["00", "01", "15", "28", "29", "30", "31", "32"],
  ["", " 7:05", "  07:59", "T00:00", "T19:30", " 23:59", " 24:00", " 12:60"],
  ["", ":00", ":59", ":07.500", ":07,000", ":07.0123456789", ":60"],
  ["", "", "", "Z", "ZZ", "+00:00", "-05:30", "+02:00Z", "+25:00"],
];
/** The writer's chunk size. */
const PIECE_BYTES = 48 * 1024;

/** The digests depend on this sequence, so it does not follow the seed of the tests. */
function* rows() {
  let state = 1;
  const below = (end: number) => (state = state * 48_271 % 2_147_483_647) % end;
  const pick = <Item>(items: readonly Item[]) => items[below(items.length)] as Item;
  for (let row = 0; row < 6_000; row++) {
    const parts = Array.from({ length: below(24) }, () => pick(below(40) ? VALID : INVALID));
    if (row % 50 === 0) parts.unshift(Buffer.alloc(pick([1, 2]) * PIECE_BYTES - below(12), "a"));
    const integer = BigInt(below(2 ** 31) - 2 ** 30) * BigInt(below(2 ** 31)) >> BigInt(below(62));
    const seconds = below(2 ** 31) * 146 - 62_000_000_000;
    const time = pick([seconds, Math.abs(seconds) * 1000 + 1e12 + below(1000)]);
    yield [Buffer.concat(parts), integer, TIME_PARTS.map(pick).join(""), time];
  }
}

/** What a client gets. The records may have any row as JSON. */
function protobufOf(records: string): Uint8Array {
  const rows = decodeRecords(records).statements.flatMap((each) => each.rows);
  return encodeCursorEntries(rows.map((row) => ({ kind: "row", row })));
}

Deno.test("writeRows() gives the recorded bytes for random values, in each format", () => {
  using connection = openMemory();
  connection.exec(`CREATE TABLE t(a TEXT, b TEXT, c BLOB, "<é>" INT, e REAL, f DATE, g DATETIME)`);
  for (const row of rows()) {
    connection.query(
      "INSERT INTO t VALUES(CAST(?1 AS TEXT), ?1, ?1, nullif(?2, 0), ?2 / 7.0, ?3, ?4)",
      ...row,
    );
  }
  const digests = Object.entries(FORMATS).map(([name, format]) => {
    const [writer, chunks] = [new JsonWriter(), new Array<Uint8Array>()];
    const onChunk = () => void chunks.push(writer.take());
    using statement = connection.prepare("SELECT * FROM t");
    writeRows(writer, statement, { format, sink: { onChunk } });
    const bytes = Buffer.concat([...chunks, writer.take()]);
    const sent = name === "protobuf" ? protobufOf(`${bytes}\n`) : bytes;
    return [name, createHash("sha256").update(sent).digest("hex").slice(0, 16)];
  });
  deepStrictEqual(Object.fromEntries(digests), DIGESTS);
});
