/** Metrics of what a node depends on: its disk, the other members and its certificates. */
import type { MemberReachability } from "../node/status/member_alarm.ts";
import { spaceOf } from "../os/files/deno_disk_space.ts";
import { gauge, metricText } from "../telemetry/prometheus.ts";
import type { TlsFiles } from "../transport/tls/tls_files.ts";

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
export function certificateMetricsText(
  ports: Readonly<Record<"http" | "peer", TlsFiles | undefined>>,
): string {
  const samples = Object.entries(ports).flatMap(([port, files]) =>
    Object.entries(files?.expiryMs ?? {})
      .filter(([, expiryMs]) => Number.isFinite(expiryMs))
      .map(([file, expiryMs]) => ({ labels: { port, file }, value: expiryMs / 1000 }))
  );
  if (samples.length === 0) return "";
  const help = "Unix time at which the first of the file's certificates expires";
  return metricText({ name: "dust_certificate_expiry_time_seconds", type: "gauge", help, samples });
}
