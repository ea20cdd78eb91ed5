import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import Plot from 'uplot';
import type { ChartView } from '../../src/wire.js';
import { age, duration, figure } from '../format.js';

interface Props extends ChartView {
  readonly untilMs: number;
  /** The time that the chart reaches back. */
  readonly spanMs: number;
}

const HEIGHT = 96;
/** Readings that are further apart are not joined: nothing is known between them. */
const GAP_MS = 180_000;
const compact = new Intl.NumberFormat('en', { notation: 'compact' });

/** One figure over time, with its latest value, or that under the pointer. */
export function Chart({ title, points, untilMs, spanMs }: Props): JSX.Element {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<Plot>(undefined);
  const span = useRef(spanMs);
  const [pointedMs, setPointedMs] = useState<number>();
  span.current = spanMs;
  useEffect(() => {
    const element = box.current;
    if (element === null) return undefined;
    const made = new Plot(optionsOf(element, span, setPointedMs), [[], []], element);
    const resizes = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: HEIGHT }));
    resizes.observe(element);
    // A canvas keeps the colours that it was drawn in.
    const scheme = matchMedia('(prefers-color-scheme: dark)');
    const redraw = (): void => made.redraw(false);
    scheme.addEventListener('change', redraw);
    plot.current = made;
    return () => {
      scheme.removeEventListener('change', redraw);
      resizes.disconnect();
      made.destroy();
    };
  }, []);
  useEffect(() => {
    const broken = points.flatMap(([atMs, value], index): [number, number | null][] => {
      const isAfterGap = atMs - (points[index - 1]?.[0] ?? atMs) > GAP_MS;
      return isAfterGap
        ? [
            [atMs - 1, null],
            [atMs, value],
          ]
        : [[atMs, value]];
    });
    plot.current?.setData([broken.map(([atMs]) => atMs - untilMs), broken.map(([, value]) => value)]);
  }, [points, untilMs]);
  const pointed = points.find(([atMs]) => atMs - untilMs >= (pointedMs ?? Infinity));
  const [atMs, value] = pointed ?? points.at(-1) ?? [untilMs, 0];
  const most = points.reduce((max, [, one]) => Math.max(max, one), 0);
  return (
    <figure class="card">
      <figcaption>
        <span>{pointed === undefined ? title : age(atMs)}</span>
        <strong>{figure(value)}</strong>
      </figcaption>
      <div ref={box} role="img" aria-label={`At most ${figure(most)} in the last ${duration(spanMs)}`} />
    </figure>
  );
}

function optionsOf(
  element: HTMLElement,
  span: { readonly current: number },
  onPoint: (ms: number | undefined) => void,
): Plot.Options {
  const colour = (name: string) => (): string => getComputedStyle(element).getPropertyValue(name);
  const axis = { stroke: colour('--muted'), font: '11px system-ui', ticks: { show: false }, gap: 4 };
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [8, 14, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: {
      setCursor: [({ cursor: { idx }, data }) => onPoint(typeof idx === 'number' ? data[0][idx] : undefined)],
    },
    scales: {
      x: { time: false, range: () => [-span.current, 0] },
      y: { range: (_, min, max) => [Math.min(0, min), max > 0 ? Plot.rangeNum(0, max, 0.1, true)[1] : 1] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        gap: 8,
        grid: { show: false },
        splits: () => [-span.current, -span.current / 2, 0],
        values: (_, splits) => splits.map((ms) => (ms === 0 ? 'now' : `−${duration(-ms)}`)),
      },
      {
        ...axis,
        size: 38,
        space: 24,
        grid: { stroke: colour('--line'), width: 1 },
        values: (_, splits) => splits.map((one) => compact.format(one)),
      },
    ],
    series: [
      {},
      {
        stroke: colour('--accent'),
        fill: colour('--accent-area'),
        width: 1.5,
        points: {
          show: true,
          size: 4,
          fill: colour('--accent'),
          filter: ({ data }) => lonely(data[1] ?? []),
        },
      },
    ],
  };
}

/** The positions of the values that no line reaches, and of the last one. */
function lonely(values: ArrayLike<number | null | undefined>): number[] {
  const isKnown = (index: number): boolean => typeof values[index] === 'number';
  return Array.from(values, (_, index) => index).filter(
    (index) => isKnown(index) && !isKnown(index + 1) && (!isKnown(index - 1) || index === values.length - 1),
  );
}
