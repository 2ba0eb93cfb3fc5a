/**
 * What a transaction needs besides its statements to give the same results on another leader (F7). Its
 * client keeps that, so it is signed: with the incarnation of the node that made it, which only the
 * members know.
 */
import { hash } from "node:crypto";
import type { Replay } from "../../../command/command.ts";
import type { MemberTable } from "../../../command/member_table.ts";
import type { RowidRun } from "../../../command/rowid_runs.ts";

export interface ReplayBasis extends Pick<Replay, "nowMs" | "seed"> {
  /** With `nowMs`, it can be the latest write only while this is the database's last; -1 if it never can. */
  readonly lastWriteIndex: number;
  /** After a later write, a concurrent transaction continues as overtaken since this index; 0 if it cannot. */
  readonly sinceIndex: number;
  readonly rowids: readonly RowidRun[];
}

const SIGNATURE_LENGTH = 22;

/** Signs and verifies for one database. */
export class BasisSigner {
  readonly #members: MemberTable["members"];
  readonly #database: number;
  /** Most statements leave the basis as it is. */
  #last = "";

  constructor({ members }: MemberTable, database: number) {
    this.#members = members;
    this.#database = database;
  }

  sign({ nowMs, seed, lastWriteIndex, sinceIndex, rowids }: ReplayBasis, signer: number): string {
    const runs = rowids.map(({ table, isExact, first, count }) => [table, +isExact, first, count]);
    const content = JSON.stringify([signer, nowMs, seed, lastWriteIndex, sinceIndex, runs]);
    if (this.#last.slice(SIGNATURE_LENGTH) === content) return this.#last;
    return this.#last = this.#signatureOf(content, signer) + content;
  }

  /** @returns undefined if the text was altered, or its signer has left the cluster. */
  verify(text: string): ReplayBasis | undefined {
    const content = text.slice(SIGNATURE_LENGTH);
    const signer = Number.parseInt(content.slice(1));
    const isMember = this.#members.some(({ nodeId }) => nodeId === signer);
    if (!isMember || !text.startsWith(this.#signatureOf(content, signer))) return undefined;
    const [, nowMs, seed, lastWriteIndex, sinceIndex, runs] = JSON.parse(content);
    const rowids = runs.map(([table, isExact, first, count]: number[]) => ({
      table,
      isExact: isExact === 1,
      first,
      count,
    }));
    return { nowMs, seed, lastWriteIndex, sinceIndex, rowids };
  }

  #signatureOf(content: string, signer: number): string {
    const secret = this.#members.find(({ nodeId }) => nodeId === signer)?.incarnation?.toHex();
    return hash("sha256", `${secret}${this.#database}${content}`, "base64url").slice(
      0,
      SIGNATURE_LENGTH,
    );
  }
}
