import { deepStrictEqual, ok } from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { dirname } from "node:path";
import { isCode } from "../../../base/errors/errors.ts";
import { TemporaryFolder } from "../../../sqlite/testing/fixtures.ts";
import { findDamagedParts, listParts, packArchive, readPart, streamParts } from "./archive.ts";

const PARTS = [
  { name: "1-5.sqlite", database: "catalog", text: "balance 1000" },
  { name: "catalog", database: undefined, text: "123456789" },
];

function pack(folder: TemporaryFolder): Uint8Array {
  for (const { name, text } of PARTS) Deno.writeTextFileSync(folder.file(name), text);
  packArchive(folder.file("all.tar"), folder.path, PARTS);
  return Deno.readFileSync(folder.file("all.tar"));
}

/** What the reader of files and the reader of streams find; undefined for a refusal. */
async function readBothWays(folder: TemporaryFolder, bytes: Uint8Array) {
  const path = folder.file("read.tar");
  const fromFile = async () => {
    await Deno.writeFile(path, bytes);
    if (findDamagedParts(path).length > 0) return undefined;
    return listParts(path).map((part) => {
      const text = new TextDecoder().decode(readPart(path, part));
      return { name: part.name, database: part.database, text };
    });
  };
  const fromStream = () =>
    Array.fromAsync(
      streamParts(ReadableStream.from([bytes.slice(0, 515), bytes.slice(515)]).values()),
      async ({ name, database, content }) => {
        return { name, database, text: await new Response(ReadableStream.from(content)).text() };
      },
    );
  const refused = (error: Error) => ok(isCode(error, "bad_request"), error);
  return [await fromFile().catch(refused), await fromStream().catch(refused)];
}

Deno.test("packArchive() stores each part's CRC-32C where tar ignores it", async () => {
  using folder = new TemporaryFolder();
  const bytes = pack(folder);
  // The published check value of CRC-32C.
  ok(new TextDecoder().decode(bytes).includes("crc=e3069283123456789"));
  execFileSync("tar", ["xf", "all.tar"], { cwd: folder.path });
  const texts = ["dust/_catalog/1-5.sqlite", "dust/catalog"]
    .map((name) => Deno.readTextFileSync(folder.file(name)));
  deepStrictEqual(texts, PARTS.map(({ text }) => text));
  deepStrictEqual(await readBothWays(folder, bytes), [PARTS, PARTS]);
});

Deno.test("an archive with a flipped bit or a zeroed sector is refused, or reads as before", async () => {
  using folder = new TemporaryFolder();
  const bytes = pack(folder);
  for (const [at, byte] of bytes.entries()) {
    const variants = [bytes.with(at, byte ^ 1 << at % 8)];
    if (at % 512 === 0) variants.push(bytes.slice().fill(0, at, at + 512));
    for (const variant of variants) {
      for (const found of await readBothWays(folder, variant)) {
        deepStrictEqual(found ?? PARTS, PARTS, `offset ${at}`);
      }
    }
  }
});

Deno.test("an archive without checksums is read, also with a folder named catalog", async () => {
  using folder = new TemporaryFolder();
  const files = PARTS.flatMap(({ name, database, text }, at) => {
    const member = `dust/${database ? `${database}/` : ""}${name}`;
    const path = folder.file(`${at}/${member}`);
    Deno.mkdirSync(dirname(path), { recursive: true });
    Deno.writeTextFileSync(path, text);
    return ["-C", folder.file(`${at}`), member];
  });
  const bytes = execFileSync("tar", ["-cf", "-", "--format=ustar", "-b", "1", ...files]);
  deepStrictEqual(await readBothWays(folder, bytes), [PARTS, PARTS]);
});
