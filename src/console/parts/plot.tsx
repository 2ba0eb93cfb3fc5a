/** A plot of one figure over time. */
import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import UPlot from "uplot";

const HEIGHT_PX = 130;
const WINDOW_SECONDS = 120;

export function Plot({ title, unit, times, values }: {
  readonly title: string;
  readonly unit: string;
  /** Unix seconds. */
  readonly times: readonly number[];
  readonly values: readonly (number | null)[];
}): VNode {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot>(null);
  useLayoutEffect(() => {
    const element = box.current;
    if (element === null) return;
    const color = (name: string) => (): string => getComputedStyle(element).getPropertyValue(name);
    const line = { stroke: color("--line"), width: 1 };
    const axis = { stroke: color("--muted"), grid: line, ticks: line };
    const made = plot.current = new UPlot(
      {
        ...{ width: element.clientWidth, height: HEIGHT_PX },
        ...{ legend: { show: false }, cursor: { show: false } },
        scales: {
          x: { range: (_plot, _min, max) => [max - WINDOW_SECONDS, max] },
          y: { range: (_plot, _min, max) => [0, Math.max(max * 1.1, 1)] },
        },
        axes: [{ ...axis, size: 30, space: 80, values: "{H}:{mm}:{ss}" }, { ...axis, size: 52 }],
        series: [{}, { stroke: color("--accent"), width: 2, points: { show: false } }],
      },
      [[], []],
      element,
    );
    const resizes = new ResizeObserver(() =>
      made.setSize({ width: element.clientWidth, height: HEIGHT_PX })
    );
    resizes.observe(element);
    return () => {
      resizes.disconnect();
      made.destroy();
    };
  }, []);
  useEffect(() => plot.current?.setData([[...times], [...values]]), [times, values]);
  const last = values.at(-1)?.toLocaleString("en", { maximumFractionDigits: 1 }) ?? "–";
  return (
    <figure class="card" aria-label={title}>
      <figcaption>
        {title} <strong>{last}</strong> <small>{unit}</small>
      </figcaption>
      <div ref={box} class="plot" />
    </figure>
  );
}
