/** Connects a node's logger, and its fatal and internal errors, to standard error. */
import { messageOf } from "../../base/errors/errors.ts";
import { handleInternalErrors } from "../../base/errors/internal_errors.ts";
import type { Config } from "../../config/config.ts";
import type { Clock } from "../../base/os/clock.ts";
import { openOutputDescriptor } from "../../base/os/deno_output_descriptor.ts";
import { onProcessExit } from "../../base/os/deno_process.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import { counter } from "../../base/telemetry/prometheus.ts";
import { crash, reportFatalErrorsTo } from "./crash.ts";
import { QueuedOutput } from "./queued_output.ts";

const DROPPED = "Dropped log lines, because standard error was not read or could not be written";

const INTERNAL_ERROR =
  "Internal error; a request has failed, and the node serves on. Please report this bug";

/** One per process. Nothing here waits for the reader of the output. */
export class NodeLog {
  readonly logger: Logger;
  readonly #clock: Clock;
  readonly #stderr: QueuedOutput;
  #internalErrorCount = 0;

  constructor({ level, format }: Config["log"], clock: Clock) {
    this.#clock = clock;
    this.#stderr = this.#open(2);
    this.logger = new Logger({
      ...{ level, format, component: "dust" },
      sink: (line) => this.#stderr.write(line),
      wallClockMs: () => clock.wallMs(),
    });
    // A log of JSON lines must have no others.
    reportFatalErrorsTo((text) =>
      format === "json" ? this.logger.error(text.trimEnd()) : this.#stderr.write(text)
    );
    handleInternalErrors({
      onFatal: crash,
      onInternalError: ({ stack, message }) => {
        this.#internalErrorCount += 1;
        this.logger.error(INTERNAL_ERROR, { stack: stack ?? message });
      },
    });
    // grpc-js reports errors there, also those that a client causes, and would wait for the reader.
    const library = this.logger.forComponent("library");
    // deno-lint-ignore no-console
    console.error = console.warn = (...words: unknown[]): void =>
      library.warn(words.map(messageOf).join(" "));
  }

  /** Prints the one text that is not a log message. */
  printBanner(text: string, stream: "stdout" | "stderr"): void {
    (stream === "stdout" ? this.#open(1) : this.#stderr).write(text);
  }

  /** For /metrics. */
  metricsText(): string {
    return counter(
      "dust_log_lines_dropped_total",
      this.#stderr.droppedCount,
      "Log lines lost because standard error was not read or could not be written",
    ) + counter(
      "dust_internal_errors_total",
      this.#internalErrorCount,
      "Requests failed by a bug in Dust",
    );
  }

  #open(descriptor: number): QueuedOutput {
    const output = new QueuedOutput({
      descriptor: openOutputDescriptor(descriptor),
      clock: this.#clock,
      describeGap: (count) => this.logger.formatLine("WARN", DROPPED, { count }),
    });
    onProcessExit(() => output.flush());
    return output;
  }
}
