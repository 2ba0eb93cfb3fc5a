/** A line on standard error that shows the progress of a slow operation, at a terminal only. */
import { print } from "../print.ts";

/** The line appears once an operation has run for this long. */
const DELAY_MS = 1_000;
const PERIOD_MS = 100;
const CLEAR_LINE = "\r\u001b[K";

export class ProgressLine {
  #timer: ReturnType<typeof setInterval> | undefined;
  #shown = false;

  /** Replaces the current operation. `textAt` is given the seconds since this call. */
  start(textAt: (seconds: number) => string): void {
    this.stop();
    const start = performance.now();
    this.#timer = setInterval(() => {
      const elapsedMs = performance.now() - start;
      if (elapsedMs >= DELAY_MS) this.#draw(textAt(elapsedMs / 1000));
    }, PERIOD_MS);
  }

  /** Shows `text` at once, for an operation that blocks the thread. */
  show(text: string): void {
    this.stop();
    this.#draw(text);
  }

  /** Must be called before anything else is printed. */
  stop(): void {
    clearInterval(this.#timer);
    if (this.#shown) print(Deno.stderr, CLEAR_LINE);
    this.#shown = false;
  }

  #draw(text: string): void {
    if (!Deno.stderr.isTerminal()) return;
    this.#shown = true;
    // CLEAR_LINE erases only one row, so text that wraps in a narrow terminal would pile up.
    const widthMax = Math.max(1, (Deno.consoleSize().columns || text.length + 1) - 1);
    print(Deno.stderr, CLEAR_LINE + text.slice(0, widthMax));
  }
}
