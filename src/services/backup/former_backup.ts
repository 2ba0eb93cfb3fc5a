/**
 * Protects a backup that another cluster left under this cluster's backup name. After the loss of
 * all disks a new cluster starts empty, applications recreate their tables, and the next automatic
 * backup would overwrite the only copy of the data.
 *
 * The owner mark, NAME.cluster, holds the id of the cluster that may overwrite NAME.
 */
import { AssertionError } from "../../base/errors/assert.ts";
import {
  AccessDeniedError,
  AlreadyExistsError,
  type BackupStorage,
  NotFoundError,
  type SaveOptions,
} from "./storage.ts";
import { timestampedName } from "./timestamped_name.ts";

/** An earlier copy may have the same second, or a later one if the time (T1) was set back. */
const NAME_ATTEMPTS_MAX = 100;

/** A cluster id is 16 bytes in hexadecimal. */
const MARK_LENGTH = 32;

type Storage = Pick<BackupStorage, "save" | "read">;

/** A cluster that is about to write its backup to `name`. */
export interface NewOwner {
  readonly name: string;
  /** As hexadecimal digits. */
  readonly clusterId: string;
  readonly signal: AbortSignal;
}

/**
 * What is stored under the backup name: this cluster's backup, nothing, or another cluster's backup
 * that has now been copied. "unknown" means that access was denied; the caller must then save with
 * `ifAbsent`.
 */
export type FormerBackup = "own" | "absent" | "copied" | "unknown";

/**
 * Copies another cluster's backup to `formerName`. Repeating this after a crash may copy it twice.
 * @throws {Error} when writing to the name could destroy a backup.
 */
export async function keepFormerBackup(
  storage: Storage,
  { formerName, ...owner }: NewOwner & { readonly formerName: string },
): Promise<FormerBackup> {
  const { name, clusterId, signal } = owner;
  const checking = `cannot check for an existing backup, so ${name} is not overwritten`;
  const mark = await explain(checking, tryRead(storage, markOf(owner)));
  // An unreadable mark counts as another cluster's: at worst that costs a copy.
  if (typeof mark !== "string" && await explain(checking, textOf(mark)) === clusterId) return "own";
  const former = await explain(checking, tryRead(storage, { name, signal }));
  if (former === "absent") return "absent";
  if (former === "denied") {
    await explain(
      `access to ${name} is denied, so it is not overwritten (allow s3:GetObject and s3:ListBucket, or set "timestamp")`,
      requireConditionalWrites(storage, owner),
    );
    return "unknown";
  }
  await explain(
    `cannot copy the existing backup to ${formerName}`,
    storage.save(former, { name: formerName, signal }),
  );
  return "copied";
}

/**
 * Copies this cluster's own backup to a name that has the time `wallMs`, or the next unused second.
 * @returns that name; undefined if there is no backup. @throws {Error}
 */
export async function keepOwnBackup(
  storage: Storage,
  { name, wallMs, signal }: NewOwner & { readonly wallMs: number },
): Promise<string | undefined> {
  const context = `cannot copy the last backup, so ${name} is not overwritten`;
  const target = await explain(context, findUnusedName(storage, { name, wallMs, signal }));
  const former = await explain(context, tryRead(storage, { name, signal }));
  if (former === "absent") return undefined;
  if (former === "denied") throw new Error(`${context}: access is denied`);
  await explain(context, storage.save(former, target));
  return target.name;
}

/** Some services reject conditional writes, so the result has `ifAbsent` only if a read cannot tell. */
async function findUnusedName(
  storage: Storage,
  { name, wallMs, signal }: Omit<NewOwner, "clusterId"> & { readonly wallMs: number },
): Promise<SaveOptions> {
  for (let second = 0; second < NAME_ATTEMPTS_MAX; second++) {
    const target = { name: timestampedName(name, wallMs + second * 1000), signal };
    const found = await tryRead(storage, target);
    if (typeof found === "string") return { ...target, ifAbsent: found === "denied" };
    await found.cancel();
  }
  throw new Error(`the names from ${timestampedName(name, wallMs)} on are taken`);
}

/** Writes the owner mark. @throws {Error} when it cannot be written, or not read back. */
export async function markOwner(storage: Storage, owner: NewOwner): Promise<void> {
  await storage.save(new Blob([owner.clusterId]).stream(), markOf(owner));
  await requireReadableMark(storage, owner);
}

/**
 * Credentials without `s3:ListBucket` get AccessDenied for a missing key, so only a conditional
 * write can store their first backup safely. Checks that the storage enforces the condition, by
 * creating an empty mark until that is refused.
 */
async function requireConditionalWrites(storage: Storage, owner: NewOwner): Promise<void> {
  for (let attempt = 1; attempt <= 2; attempt++) {
    try {
      await storage.save(new Blob([]).stream(), { ...markOf(owner), ifAbsent: true });
    } catch (error) {
      if (!(error instanceof AlreadyExistsError)) throw error;
      // Write-only credentials fail here, not after each upload of a whole backup.
      await requireReadableMark(storage, owner);
      return;
    }
  }
  throw new Error("the storage ignores If-None-Match");
}

async function requireReadableMark(storage: Storage, owner: NewOwner): Promise<void> {
  const reader = (await storage.read(markOf(owner))).getReader();
  await reader.read();
  await reader.cancel();
}

function markOf({ name, signal }: NewOwner): Pick<NewOwner, "name" | "signal"> {
  return { name: `${name}.cluster`, signal };
}

async function tryRead(
  storage: Storage,
  options: Pick<NewOwner, "name" | "signal">,
): Promise<ReadableStream<Uint8Array> | "absent" | "denied"> {
  try {
    return await storage.read(options);
  } catch (error) {
    if (error instanceof NotFoundError) return "absent";
    if (error instanceof AccessDeniedError) return "denied";
    throw error;
  }
}

/** Puts `context` in front of the message of a failure. */
async function explain<Result>(context: string, work: Promise<Result>): Promise<Result> {
  try {
    return await work;
  } catch (error) {
    if (!(error instanceof Error) || error instanceof AssertionError) throw error;
    throw new Error(`${context}: ${error.message}`, { cause: error });
  }
}

/** Reads a mark; stops early if the content is too long to be one. */
async function textOf(content: ReadableStream<Uint8Array>): Promise<string> {
  let text = "";
  for await (const chunk of content) {
    text += new TextDecoder().decode(chunk);
    if (text.length > MARK_LENGTH) break;
  }
  return text;
}
