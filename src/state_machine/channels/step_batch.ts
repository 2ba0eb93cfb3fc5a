/**
 * Packs the steps of interactive transactions into one buffer for the writer: their number and the
 * fields of each as f64, in native byte order, and then their commands.
 */
import type { TransactionStep } from "../../node/ports/step.ts";

const FIELDS = 15;

export function packSteps(steps: readonly TransactionStep[]): ArrayBuffer {
  let at = 8 * (1 + steps.length * FIELDS);
  const bytes = new Uint8Array(steps.reduce((size, { payload }) => size + payload.length, at));
  const fields = new Float64Array(bytes.buffer, 0, at / 8);
  fields[0] = steps.length;
  steps.forEach((step, place) => {
    const { payload, id, earlierCount, earlierMark, format, rowidEpoch, nowMs, sinceIndex, turn } =
      step;
    const { isWhole, keepsReads, isConcurrent, mayTakeRowids, keepsRuns, hasOtherReads } = step;
    const values = [
      payload.length,
      id,
      earlierCount,
      earlierMark,
      format,
      rowidEpoch,
      nowMs,
      sinceIndex,
      turn,
      +isWhole,
      +keepsReads,
      +isConcurrent,
      +mayTakeRowids,
      +keepsRuns,
      +hasOtherReads,
    ];
    for (let field = 0; field < FIELDS; field++) {
      fields[1 + place * FIELDS + field] = values[field] as number;
    }
    bytes.set(payload, at);
    at += payload.length;
  });
  return bytes.buffer;
}

export function unpackSteps(buffer: ArrayBuffer): readonly TransactionStep[] {
  const fields = new Float64Array(buffer, 0, Math.floor(buffer.byteLength / 8));
  let field = 0;
  const next = (): number => fields[field++] as number;
  const count = next();
  const steps: TransactionStep[] = [];
  for (let at = 8 * (1 + count * FIELDS); steps.length < count;) {
    const payload = new Uint8Array(buffer, at, next());
    at += payload.length;
    steps.push({
      payload,
      id: next(),
      earlierCount: next(),
      earlierMark: next(),
      format: next(),
      rowidEpoch: next(),
      nowMs: next(),
      sinceIndex: next(),
      turn: next(),
      isWhole: next() === 1,
      keepsReads: next() === 1,
      isConcurrent: next() === 1,
      mayTakeRowids: next() === 1,
      keepsRuns: next() === 1,
      hasOtherReads: next() === 1,
    });
  }
  return steps;
}
