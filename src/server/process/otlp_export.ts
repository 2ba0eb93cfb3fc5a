/**
 * Pushes the numbers of /debug/vars to an OpenTelemetry collector, by OTLP over gRPC and under
 * rqlite's metric names. Values are cumulative, so a failed export is not retried: the next one
 * replaces it.
 */
import { ProtobufMetricsSerializer } from "@opentelemetry/otlp-transformer";
import {
  defaultResource,
  detectResources,
  envDetector,
  resourceFromAttributes,
} from "@opentelemetry/resources";
import {
  AggregationTemporality,
  DataPointType,
  MeterProvider,
  type MetricData,
  PeriodicExportingMetricReader,
  type PushMetricExporter,
} from "@opentelemetry/sdk-metrics";
import { createSecureContext } from "node:tls";
import { assertDefined } from "../../base/errors/assert.ts";
import { formatDuration } from "../../base/formats/duration.ts";
import { parseAddress } from "../../config/address.ts";
import type { OtlpConfig } from "../../config/config.ts";
import { DUST_VERSION } from "../../config/version.ts";
import type { Clock } from "../../base/os/clock.ts";
import { readPemSync } from "../../base/os/deno_pem_file.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import type { StatusTree } from "../../base/telemetry/status_tree.ts";
import { callUnary, type GrpcServer } from "../../transport/grpc/unary_call.ts";
import { type OtlpHeaders, otlpHeaders } from "./otlp_headers.ts";

const EXPORT_METHOD = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export";

const EXPORT_TIMEOUT_MS = 5_000;

/** rqlite's naming convention: these variables are gauges, and all others are counters. */
const GAUGE = /duration|^last_/;

/** The values of OpenTelemetry's `ValueType`. */
const [INTEGER, DOUBLE] = [0, 1];

/** The values of OpenTelemetry's `ExportResultCode`. */
const [SUCCESS, FAILED] = [0, 1];

type Variables = { readonly [name: string]: StatusTree };
type Time = [seconds: number, nanoseconds: number];

export interface OtlpOptions {
  readonly nodeId: string;
  readonly environment: Readonly<Record<string, string>>;
  /** The current content of /debug/vars. */
  readonly variables: () => Variables;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface OtlpExport {
  /** The section `otlp_metrics` of /status. */
  status(): StatusTree;
  /** Exports once more, and stops. */
  stop(): Promise<void>;
}

/** What has become of the exports so far, under the names of /status. */
type Outcomes = {
  exports: number;
  export_errors: number;
  last_success?: string;
  last_error?: string;
  last_error_time?: string;
};

/** Starts the periodic export. Unusable settings are logged and do not stop the node. */
export function startOtlpExport(
  config: OtlpConfig,
  { nodeId, environment, variables, clock, logger }: OtlpOptions,
): OtlpExport {
  const { endpoint, intervalMs } = config;
  const collector = settingsProblem(config) ?? collectorOf(config);
  if (typeof collector === "string") {
    logger.error("Cannot export metrics to the OpenTelemetry collector", { reason: collector });
    // The endpoint is left out, because a URL may have a password.
    const status = { running: false, last_error: collector };
    return { status: () => status, stop: () => Promise.resolve() };
  }
  const outcomes: Outcomes = { exports: 0, export_errors: 0 };
  const { headers, invalid } = otlpHeaders(environment);
  for (const entry of invalid) {
    logger.warn("Ignoring an invalid header for the OpenTelemetry collector", entry);
  }
  const resource = defaultResource().merge(detectResources({ detectors: [envDetector] })).merge(
    resourceFromAttributes({
      "service.name": "rqlite",
      "service.version": DUST_VERSION,
      "service.instance.id": nodeId,
    }),
  );
  const startTime = timeOf(clock.wallMs());
  let final: Variables | undefined;
  const reader = new PeriodicExportingMetricReader({
    exporter: grpcExporter(collector, headers, { outcomes, clock, logger }),
    exportIntervalMillis: intervalMs,
    exportTimeoutMillis: Math.min(intervalMs, EXPORT_TIMEOUT_MS),
    metricProducers: [{
      collect: () => {
        const times = { startTime, endTime: timeOf(clock.wallMs()) };
        const metrics = metricsOf(final ?? variables(), times);
        const scopeMetrics = [{ scope: { name: "dust" }, metrics }];
        return Promise.resolve({ resourceMetrics: { resource, scopeMetrics }, errors: [] });
      },
    }],
  });
  const provider = new MeterProvider({ resource, readers: [reader] });
  logger.info("Exporting metrics to the OpenTelemetry collector", { endpoint, intervalMs });
  return {
    status: () => ({
      endpoint,
      interval: formatDuration(intervalMs),
      insecure: config.isPlaintext,
      no_verify: config.isUnverified,
      running: final === undefined,
      ...outcomes,
    }),
    stop: async () => {
      // Read now: the node may be closed by the time of the last export.
      final = variables();
      await provider.shutdown();
    },
  };
}

function settingsProblem(config: OtlpConfig): string | undefined {
  const { endpoint, intervalMs, isPlaintext, isUnverified, caPath, certificatePath } = config;
  if (endpoint.includes("://") || parseAddress(endpoint).kind !== "address") {
    return "flag -otlp-endpoint must be HOST:PORT, without a scheme";
  }
  if (intervalMs <= 0) return "flag -otlp-interval must be greater than zero";
  if (isPlaintext && (isUnverified || caPath !== undefined || certificatePath !== undefined)) {
    return "flag -otlp-insecure cannot be used with the other TLS flags of -otlp-endpoint";
  }
  return undefined;
}

/** @returns the reason if a certificate or key cannot be used. */
function collectorOf(config: OtlpConfig): GrpcServer | string {
  if (config.isPlaintext) return { address: config.endpoint, tls: undefined };
  try {
    const [ca, certificate] = [config.caPath, config.certificatePath].map((path) =>
      path && readPemSync(path, "certificate")
    );
    const key = config.keyPath && readPemSync(config.keyPath, "private key");
    const settings = { serverName: undefined, verifiesServers: !config.isUnverified };
    const tls = { settings, material: { ca, key, certificate } };
    // Throws now, and not at the first export, if the key does not fit the certificate.
    createSecureContext({ ca, key, cert: certificate });
    return { address: config.endpoint, tls };
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    return `cannot use the files of -otlp-ca-cert, -otlp-cert and -otlp-key: ${error.message}`;
  }
}

/**
 * Logs when exports begin to fail, and when they succeed again. OpenTelemetry's own gRPC exporter
 * finds grpc-js by a `require` at run time, which fails in the bundled executable.
 */
function grpcExporter(
  collector: GrpcServer,
  metadata: OtlpHeaders["headers"],
  { outcomes, clock, logger }: Pick<OtlpOptions, "clock" | "logger"> & {
    readonly outcomes: Outcomes;
  },
): PushMetricExporter {
  const endpoint = collector.address;
  let isFailing = false;
  return {
    export: (metrics, done) => {
      const request = assertDefined(
        ProtobufMetricsSerializer.serializeRequest(metrics),
        "grpcExporter: no request",
      );
      const call = { path: EXPORT_METHOD, request, metadata, timeoutMs: EXPORT_TIMEOUT_MS };
      callUnary(collector, call).then(() => {
        if (isFailing) {
          logger.warn("The OpenTelemetry collector accepts metrics again", { endpoint });
        }
        isFailing = false;
        outcomes.exports += 1;
        outcomes.last_success = new Date(clock.wallMs()).toISOString();
        done({ code: SUCCESS });
      }, (error: Error) => {
        const fields = { endpoint, reason: error.message };
        if (!isFailing) logger.warn("Cannot export metrics to the OpenTelemetry collector", fields);
        isFailing = true;
        outcomes.export_errors += 1;
        outcomes.last_error = error.message;
        outcomes.last_error_time = new Date(clock.wallMs()).toISOString();
        done({ code: FAILED, error });
      });
    },
    forceFlush: () => Promise.resolve(),
    shutdown: () => Promise.resolve(),
  };
}

/** One metric named `rqlite.GROUP.KEY` for each number in a group of `variables`. */
function metricsOf(variables: Variables, times: { startTime: Time; endTime: Time }): MetricData[] {
  const metrics: MetricData[] = [];
  for (const [group, members] of Object.entries(variables)) {
    if (group === "memstats" || typeof members !== "object" || members === null) continue;
    for (const [key, value] of Object.entries(members)) {
      if (typeof value !== "number") continue;
      const isGauge = GAUGE.test(key);
      const valueType = Number.isInteger(value) ? INTEGER : DOUBLE;
      const name = `rqlite.${group}.${key}`;
      metrics.push({
        descriptor: { name, description: "", unit: unitOf(key), valueType },
        aggregationTemporality: AggregationTemporality.CUMULATIVE,
        dataPoints: [{ ...times, attributes: {}, value }],
        ...(isGauge
          ? { dataPointType: DataPointType.GAUGE }
          : { dataPointType: DataPointType.SUM, isMonotonic: true }),
      });
    }
  }
  return metrics;
}

/** The UCUM unit, which a collector may append to the name for Prometheus. */
function unitOf(key: string): string {
  if (key.includes("duration")) return "ms";
  return key.endsWith("_bytes") ? "By" : "";
}

function timeOf(wallMs: number): Time {
  return [Math.floor(wallMs / 1000), Math.floor(wallMs % 1000) * 1e6];
}
