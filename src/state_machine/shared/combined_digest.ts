/** Digests that stand for several databases, or for one that cannot be read. */
import { entryChainText, nextEntryChain } from "../../base/checksums/entry_chain.ts";
import type { StateDigest } from "../../node/ports/integrity.ts";
import { DenoEntropy } from "../../base/os/deno_entropy.ts";

export type Digest = Pick<StateDigest, "content" | "resultChain" | "next">;

export function combineDigests(parts: readonly Digest[]): Digest {
  const hash = (key: "content" | "resultChain"): string => {
    const payload = new TextEncoder().encode(parts.map((part) => part[key]).join());
    return entryChainText(
      nextEntryChain({ high: 0, low: 0 }, { index: parts.length, term: 0, payload }),
    );
  };
  return { content: hash("content"), resultChain: hash("resultChain") };
}

/** It is unique, so that it matches no replica, even an unreadable one. */
export function unreadableDigest({ message }: Error): Digest {
  return {
    resultChain: "",
    content: `unreadable ${new DenoEntropy().bytes(16).toHex()}: ${message}`,
  };
}
