/** Gives a named database the data and the settings of a backup, and creates it if necessary. */
import type { DatabaseSettings } from "../../base/names/named_database.ts";
import { settingsJson } from "../../api/http/request/database_settings.ts";
import { ClientError } from "../../tools/client/client_error.ts";
import { formatExactJson, type Json } from "../../tools/client/exact_json.ts";
import { callNamespaces, checkedName } from "../../tools/client/namespaces.ts";
import type { NodeClient } from "../../tools/client/node_client.ts";
import { escapeControls } from "../../base/telemetry/log_text.ts";
import type { ProgressLine } from "./progress_line.ts";
import { parseResponse, statusError } from "../../tools/client/responses.ts";
import { loadFile, type RestoredFile } from "./restored_file.ts";

/** As in the body of /v1/namespaces/NAME/config. */
export type Settings = Readonly<Record<string, unknown>>;

/** A load adds system tables to the file. */
const QUOTA_MARGIN_BYTES = 1024 * 1024;

export const NEW_EPOCH =
  "A database that is created again has a new epoch, so issue new tokens for it.";

/** @returns undefined if the client's database does not exist. @throws {ClientError} */
export async function currentSettings(client: NodeClient): Promise<Settings | undefined> {
  const path = `v1/namespaces/${checkedName(client.database)}/config`;
  const response = await client.forDatabase(undefined).send({ method: "GET", path });
  if (response.status === 404 && response.text.includes("NAMESPACE_NOT_FOUND")) return undefined;
  if (response.status !== 200) throw statusError(response);
  return explicit(JSON.parse(formatExactJson(parseResponse(response.text))));
}

/** What a fork takes from its source. */
export function limitsOf(settings: DatabaseSettings | undefined): Settings {
  if (settings === undefined) return {};
  const { max_db_size, max_write_time } = explicit(settingsJson(settings));
  return { max_db_size, max_write_time };
}

/** All settings of a backup, except that tokens which were revoked since then stay revoked, and protection stays on. */
export function restoredSettings(saved: DatabaseSettings, current: Settings | undefined): Settings {
  const isProtected = saved.isProtected === true || current?.delete_protection === true;
  const { epoch, ...settings } = explicit(settingsJson({ ...saved, isProtected }));
  const isRevoked = current?.name_tokens === false && current.epoch !== epoch;
  return isRevoked ? { ...settings, name_tokens: false } : settings;
}

/** A line that names each setting which `wanted` changes; "" if there is none, or no database yet. */
export function changesText(
  name: string,
  { wanted, current }: { readonly wanted: Settings; readonly current: Settings | undefined },
): string {
  if (current === undefined) return "";
  const changes = changesOf(wanted, current).map(([key, value]) =>
    `${key} ${JSON.stringify(current[key])} -> ${JSON.stringify(value)}`
  );
  return changes.length === 0 ? "" : `Settings of ${name}: ${escapeControls(changes.join(", "))}\n`;
}

/**
 * Blocks, and a quota that the file may exceed, are lifted for the time of the load.
 * @param current undefined creates the database.
 * @returns the node's response to the last change of the settings, if there was one.
 * @throws {ClientError}
 */
export async function restoreDatabase(
  client: NodeClient,
  file: RestoredFile,
  { wanted, current, progress }: {
    readonly wanted: Settings;
    readonly current: Settings | undefined;
    readonly progress: ProgressLine;
  },
): Promise<Json | undefined> {
  const name = checkedName(client.database);
  let [known, response]: [Settings | undefined, Json | undefined] = [current, undefined];
  const set = async (settings: Settings): Promise<void> => {
    const changes = changesOf(settings, known);
    if (changes.length === 0) return;
    const path = `/${name}/${known === undefined ? "create" : "config"}`;
    response = await callNamespaces(client, {
      method: "POST",
      path,
      body: JSON.stringify(Object.fromEntries(changes)),
    });
    known = { ...known, ...settings };
  };
  const before = current ?? wanted;
  const quota = before.max_db_size;
  const isTight = typeof quota === "number" && file.sizeBytes + QUOTA_MARGIN_BYTES > quota;
  await set({
    ...before,
    block_reads: false,
    block_writes: false,
    ...isTight && { max_db_size: 0 },
  });
  try {
    await loadFile(client, file, progress);
  } catch (cause) {
    if (!(cause instanceof ClientError)) throw cause;
    const note = await set(before).then(
      () => "",
      () => "; its blocks and its quota may still be lifted",
    );
    if (current !== undefined && note === "") throw cause;
    const message = current === undefined
      ? `created ${name}, but its load failed (${cause.message}); drop it before you try again`
      : cause.message;
    throw new ClientError(message + note, { cause });
  }
  await set(wanted);
  return response;
}

function changesOf(wanted: Settings, current: Settings | undefined): [string, unknown][] {
  return Object.entries(wanted).filter(([key, value]) => current?.[key] !== value);
}

/** In a request, null would leave a setting as it is. */
function explicit(settings: Settings): Settings {
  return {
    ...settings,
    max_db_size: settings.max_db_size ?? 0,
    block_reason: settings.block_reason ?? "",
  };
}
