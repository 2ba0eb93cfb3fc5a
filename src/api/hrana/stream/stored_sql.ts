/** The SQL texts that the client of a stream has stored. */
import { Buffer } from "node:buffer";
import { protocolError, type StoredTexts } from "../protocol/request.ts";
import { type Failure, failure } from "../protocol/response.ts";
import { mayEndTransaction } from "./control.ts";

/** Limits on their number, and on the length of each. */
const TEXTS_MAX = 100;
const TEXT_LENGTH_MAX = 100_000;

/** The limit on the texts in a baton. That must also leave space for the request that it comes with. */
const ENCODED = { charactersMax: 64 * 1024, bodyShare: 1 / 8 } as const;

export class StoredSql {
  /** The result of `encode`; null until that is called. */
  #encoded: string | undefined | null = "";
  readonly #texts = new Map<number, string>();
  /** The ids of the texts that may commit a transaction. */
  readonly #ending = new Set<number>();

  get texts(): StoredTexts {
    return this.#texts;
  }

  /** Their total length. */
  get characters(): number {
    let characters = 0;
    for (const text of this.#texts.values()) characters += text.length;
    return characters;
  }

  /** The texts for a baton, each as a dot and a JSON array in base64url; undefined if they are too large. */
  encode(bodyBytesMax: number): string | undefined {
    if (this.#encoded !== null) return this.#encoded;
    const charactersMax = Math.min(ENCODED.charactersMax, bodyBytesMax * ENCODED.bodyShare);
    if (this.characters > charactersMax) return this.#encoded = undefined;
    const items = [...this.#texts].map(([id, sql]) => JSON.stringify(["s", id, sql]));
    return this.#encoded = items.map((each) => `.${Buffer.from(each).toString("base64url")}`).join(
      "",
    );
  }

  /** Adds the texts of a baton. @throws {OperatingError} `bad_request` */
  decode(encoded: string): void {
    const earlier: unknown[] = [];
    for (const [, id, text] of encoded.split(".").slice(1, TEXTS_MAX + 1).map(readArray)) {
      // Only for Dust 0.8, which gives a text that it has spelled out before by its number.
      const sql = typeof text === "number" ? earlier[text] : (earlier.push(text), text);
      if (typeof id !== "number" || typeof sql !== "string") throw malformed();
      this.add(id, sql);
    }
  }

  /** Only for Dust 0.8, whose relay tells by the baton whether a lost request may have committed. */
  get mayCommit(): boolean {
    return this.#ending.size > 0;
  }

  /** The requests that give another stream the same texts. */
  requests(): readonly unknown[] {
    return [...this.#texts].map(([id, sql]) => ({ type: "store_sql", sql_id: id, sql }));
  }

  /** Why the text cannot be added. @throws {OperatingError} `bad_request` */
  refusal(id: number, sql: string): Failure | undefined {
    if (this.#texts.has(id)) throw protocolError(`SQL text id ${id} is already in use`);
    if (this.#texts.size >= TEXTS_MAX) {
      const message = `A stream can store at most ${TEXTS_MAX} SQL texts`;
      return failure({ message, code: "SQL_STORE_TOO_MANY" });
    }
    if (sql.length <= TEXT_LENGTH_MAX) return undefined;
    const message = `The SQL text exceeds ${TEXT_LENGTH_MAX} characters`;
    return failure({ message, code: "SQL_STORE_TOO_LARGE" });
  }

  add(id: number, sql: string): void {
    this.#texts.set(id, sql);
    this.#encoded = null;
    if (mayEndTransaction(sql)) this.#ending.add(id);
  }

  delete(id: number): void {
    this.#texts.delete(id);
    this.#encoded = null;
    this.#ending.delete(id);
  }
}

/** Decodes a part of a baton. @throws {OperatingError} `bad_request` */
export function readArray(encoded: string): readonly unknown[] {
  try {
    const value = JSON.parse(Buffer.from(encoded, "base64url").toString());
    if (Array.isArray(value)) return value;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  throw malformed();
}

function malformed(): Error {
  return protocolError("The baton is not valid: it was altered");
}
