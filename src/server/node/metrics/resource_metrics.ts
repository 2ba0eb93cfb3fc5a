/** Metrics of what a node depends on: its memory, descriptors and disk, the other members and its certificates. */
import type { MemberReachability } from "../../../node/upkeep/status/member_alarm.ts";
import { countOpenDescriptors } from "../../../base/os/deno_open_descriptors.ts";
import { openFilesLimit } from "../../../base/os/deno_sockets.ts";
import {
  countResourceIds,
  RESOURCE_IDS_MAX,
} from "../../../base/os/deno_workarounds/deno_resource_ids.ts";
import { spaceOf } from "../../../base/os/files/deno_disk_space.ts";
import { gauge, metricText } from "../../../base/telemetry/prometheus.ts";
import type { TlsFiles } from "../../../transport/tls/tls_files.ts";

export function processMetricsText(startedMs: number): string {
  const { rss, heapUsed } = Deno.memoryUsage();
  return [
    gauge("process_resident_memory_bytes", rss, "Resident memory of the process"),
    gauge("dust_heap_used_bytes", heapUsed, "JavaScript heap in use on the main thread"),
    gauge("process_start_time_seconds", startedMs / 1000, "Unix time at which the process started"),
  ].join("");
}

/** Empty if they cannot be counted, which is better than a count that looks healthy. */
export async function descriptorMetricsText(): Promise<string> {
  try {
    return gauge("process_open_fds", await countOpenDescriptors(), "Open file descriptors") +
      gauge("process_max_fds", openFilesLimit(), "Limit of open file descriptors (ulimit -n)");
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    return "";
  }
}

/** @param ofHttpThreads the number of ids that each has used. */
export function resourceIdMetricsText(ofHttpThreads: readonly number[]): string {
  return gauge(
    "dust_resource_ids_used_ratio",
    Math.max(countResourceIds(), ...ofHttpThreads) / RESOURCE_IDS_MAX,
    "Share of the runtime's ids for connections and streams that is used up; the process crashes at 1",
  );
}

/** Empty if the space cannot be read, so that a failing disk does not hide the other metrics. */
export function diskMetricsText(dataDirectory: string): string {
  try {
    const { freeBytes, totalBytes } = spaceOf(dataDirectory);
    return gauge("dust_disk_free_bytes", freeBytes, "Free space for the data directory") +
      gauge("dust_disk_total_bytes", totalBytes, "Size of the data directory's file system");
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    return "";
  }
}

export function reachabilityMetricsText(members: readonly MemberReachability[]): string {
  if (members.length === 0) return "";
  return metricText({
    name: "dust_member_reachable",
    type: "gauge",
    help: "Whether this node has a working connection to the member",
    samples: members.map(({ name, reason }) => ({
      labels: { member: name },
      value: reason === undefined ? 1 : 0,
    })),
  });
}

/** A port without TLS is undefined. */
type Ports = Readonly<Record<"http" | "peer", TlsFiles | undefined>>;

export function certificateMetricsText(ports: Ports): string {
  const samples = Object.entries(ports).flatMap(([port, files]) =>
    Object.entries(files?.expiryMs ?? {})
      .filter(([, expiryMs]) => Number.isFinite(expiryMs))
      .map(([file, expiryMs]) => ({ labels: { port, file }, value: expiryMs / 1000 }))
  );
  if (samples.length === 0) return "";
  const help = "Unix time at which the first of the file's certificates expires";
  return metricText({ name: "dust_certificate_expiry_time_seconds", type: "gauge", help, samples });
}

/** @param accessFiles whether the last reload of each has failed. */
export function reloadMetricsText(accessFiles: ReadonlyMap<string, boolean>, ports: Ports): string {
  const files = new Map(accessFiles);
  for (const [port, tls] of Object.entries(ports)) {
    if (tls !== undefined) files.set(`${port}_certificates`, tls.isReloadFailing);
  }
  if (files.size === 0) return "";
  return metricText({
    name: "dust_file_reload_failing",
    type: "gauge",
    help: "Whether the file has become unreadable or invalid",
    samples: [...files].map(([file, isFailing]) => ({
      labels: { file },
      value: Number(isFailing),
    })),
  });
}
