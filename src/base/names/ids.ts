/**
 * Log indexes, terms and node ids as distinct types, so that a term cannot be passed as an index.
 * All are safe integers. The functions here validate values from disk, the network or SQLite.
 */
import { assert } from "../errors/assert.ts";

/** Position of an entry in the log, starting at 1; 0 means "before the first entry". */
export type LogIndex = number & { readonly brand: "LogIndex" };

/** Election term, starting at 1; 0 means "before the first election". */
export type Term = number & { readonly brand: "Term" };

/** A member's Raft id, starting at 1; 0 means "no node". Unique node ids (M1): never reused. */
export type NodeId = number & { readonly brand: "NodeId" };

/** Validates and brands an index. @throws {AssertionError} unless it is a safe integer >= 0. */
export function logIndex(value: number): LogIndex {
  assert(Number.isSafeInteger(value) && value >= 0, "logIndex: not a safe integer of at least 0");
  return value as LogIndex;
}

/** Validates and brands a term. @throws {AssertionError} unless it is a safe integer >= 0. */
export function term(value: number): Term {
  assert(Number.isSafeInteger(value) && value >= 0, "term: not a safe integer of at least 0");
  return value as Term;
}

/** Validates and brands a node id. @throws {AssertionError} unless it is a safe integer >= 0. */
export function nodeId(value: number): NodeId {
  assert(Number.isSafeInteger(value) && value >= 0, "nodeId: not a safe integer of at least 0");
  return value as NodeId;
}
