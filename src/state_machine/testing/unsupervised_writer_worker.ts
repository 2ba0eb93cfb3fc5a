/**
 * The writer thread for tests that make no decisions on long writes (A4). Steps and time make no
 * entry long, so a busy machine does not end a batch early, and a write that is long for another
 * reason runs. Product code does not import this file.
 */
import { SharedSignal, UNSUPERVISED } from "../channels/supervisor.ts";
import { NO_ENTRY } from "../channels/watchdog.ts";
import { WriteMonitor } from "../writer/entries/write_monitor.ts";
import "../writer/writer_worker.ts";

const decision = { steps: Infinity, ms: Infinity };
const { begin } = WriteMonitor.prototype;

WriteMonitor.prototype.begin = function (write): void {
  const thresholds = { ...write.thresholds, decision };
  begin.call(this, write.index === NO_ENTRY ? write : { ...write, thresholds });
};
SharedSignal.prototype.receive = UNSUPERVISED.signal;
