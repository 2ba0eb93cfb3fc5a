/**
 * Builds the change data capture (CDC) feed from the `-cdc-config` flag.
 */
import { escapeLineBreaks } from "../../base/formats/json_lines.ts";
import { ChangeFeed, type Destination } from "../../services/cdc/change_feed.ts";
import { HttpDestination } from "../../services/cdc/http_destination.ts";
import {
  type FeedSettings,
  type FeedTls,
  isEndpoint,
  parseFeedSettings,
  readFeedSettings,
  STDOUT,
} from "../../services/cdc/settings.ts";
import type { Config } from "../../config/config.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Fetch } from "../../base/os/fetch.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { loadPem } from "../../transport/tls/pem_files.ts";
import { tlsFetch } from "../../base/os/deno_tls_fetch.ts";
import { readSettingsSource } from "../../base/os/deno_settings_file.ts";

const FLAG = "-cdc-config";

/** `flag` is a URL, `stdout` or the path of a file. @throws {FatalError} (1) if it is invalid. */
export async function openChangeFeed(
  flag: string,
  { nodeId, clock, logger }: Pick<Config, "nodeId"> & {
    readonly clock: Clock;
    readonly logger: Logger;
  },
): Promise<ChangeFeed> {
  const settings = isEndpoint(flag)
    ? readFeedSettings({ endpoint: flag })
    : parseFeedSettings(await readSettingsSource(flag, FLAG, logger));
  return new ChangeFeed({
    clock,
    logger,
    settings,
    nodeId,
    destination: await destinationOf(settings),
  });
}

async function destinationOf({ endpoint, timeoutMs, tls }: FeedSettings): Promise<Destination> {
  if (endpoint === STDOUT) return { place: STDOUT, send: print };
  const isPlain = new URL(endpoint).protocol === "http:";
  // The client certificate and the exceptions to verification are for the endpoint alone.
  const { ca } = await loadPem({ ...tls, certificatePath: undefined, keyPath: undefined });
  return new HttpDestination(endpoint, {
    timeoutMs,
    fetch: isPlain ? globalThis.fetch : await fetchWith(tls),
    foreignFetch: await tlsFetch(ca === undefined ? {} : { ca }),
  });
}

/** Writes asynchronously, so that a slow consumer does not block the node. */
async function print(body: string): Promise<void> {
  const bytes = new TextEncoder().encode(`${escapeLineBreaks(body)}\n`);
  for (let done = 0; done < bytes.length;) done += await Deno.stdout.write(bytes.subarray(done));
}

async function fetchWith(tls: FeedTls): Promise<Fetch> {
  const { serverName, isUnverified } = tls;
  return await tlsFetch({ ...await loadPem(tls), serverName, isUnverified });
}
