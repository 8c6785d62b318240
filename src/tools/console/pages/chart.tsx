/** A line chart of the last ten minutes. */
import { useEffect, useRef, useState } from 'preact/hooks';
import uPlot from 'uplot';
import { chartWindow } from './chart-window.js';

const pixelsHigh = 140;

export type Line = {
  readonly name: string;
  /** A colour class of the style sheet. */
  readonly color: `series-${number}`;
  /** Null marks an unknown value. */
  readonly values: readonly (number | null)[];
};

type Props = {
  readonly title: string;
  readonly atMs: readonly number[];
  readonly lines: readonly Line[];
  readonly text: (value: number) => string;
  /** The minimum range of the y axis, so that small fluctuations look small. */
  readonly height: number;
};

const faint = (color: string): string => color.replace(/^rgb\((.+)\)$/, 'rgba($1, 0.12)');

function optionsFor(
  frame: HTMLElement,
  { lines, text, height }: Pick<Props, 'text' | 'height'> & { readonly lines: number },
  onPlace: (at: number | null) => void,
): uPlot.Options {
  // A canvas cannot use CSS variables, so read the computed colours from the legend and the frame.
  const colorOf = (element: Element | null | undefined): string => getComputedStyle(element ?? frame).color;
  const swatches = frame.parentElement?.querySelectorAll('.legend i') ?? [];
  const quiet = colorOf(frame);
  const axis = { stroke: quiet, font: `12px ${getComputedStyle(frame).fontFamily}`, ticks: { show: false } };
  return {
    width: frame.clientWidth,
    height: pixelsHigh,
    padding: [10, 30, 0, 0],
    cursor: { y: false, drag: { x: false, y: false } },
    legend: { show: false },
    scales: {
      x: { range: (plot) => chartWindow(plot.data[0]?.[0], Date.now() / 1000) },
      y: { range: (_plot, _min, max) => [0, 1.1 * Math.max(height, max ?? 0)] },
    },
    axes: [
      { ...axis, grid: { show: false }, values: '{HH}:{mm}:{ss}', space: 90, size: 26 },
      { ...axis, grid: { stroke: faint(quiet), width: 1 }, values: (_plot, all) => all.map(text), size: 62, space: 34 },
    ],
    series: [
      {},
      ...Array.from({ length: lines }, (_, at) => {
        const stroke = colorOf(swatches[at]);
        return { stroke, fill: faint(stroke), width: 1.75, points: { show: false } };
      }),
    ],
    hooks: { setCursor: [(plot) => onPlace(plot.cursor.idx ?? null)] },
  };
}

/** Returns a counter that increases when the colour scheme changes between light and dark. */
function useScheme(): number {
  const [changes, setChanges] = useState(0);
  useEffect(() => {
    const scheme = matchMedia('(prefers-color-scheme: dark)');
    const count = (): void => setChanges((before) => before + 1);
    scheme.addEventListener('change', count);
    return () => scheme.removeEventListener('change', count);
  }, []);
  return changes;
}

export function Chart({ title, atMs, lines, text, height }: Props) {
  const frame = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const [place, setPlace] = useState<number | null>(null);
  const scheme = useScheme();
  const count = lines.length;
  // Depends on `scheme`, because the plot must be recreated with the new colours.
  useEffect(() => {
    const element = frame.current as HTMLDivElement;
    const drawn = new uPlot(optionsFor(element, { lines: count, text, height }, setPlace), [[]], element);
    plot.current = drawn;
    const sizes = new ResizeObserver(() => drawn.setSize({ width: element.clientWidth, height: pixelsHigh }));
    sizes.observe(element);
    return () => {
      sizes.disconnect();
      drawn.destroy();
    };
  }, [scheme, count, text, height]);
  // Depends on `scheme`, because a recreated plot needs the data again.
  useEffect(() => {
    plot.current?.setData([atMs.map((ms) => ms / 1000), ...lines.map(({ values }) => [...values])]);
  }, [atMs, lines, scheme]);
  const shown = place ?? atMs.length - 1;
  return (
    <figure class="chart">
      <figcaption>
        <h2>{title}</h2>
        <span class="legend">
          {lines.map(({ name, color, values }) => {
            const value = values[shown] ?? null;
            return (
              <span key={name}>
                <i class={color} />
                {name} <b>{value === null ? '–' : text(value)}</b>
              </span>
            );
          })}
        </span>
      </figcaption>
      <div ref={frame} class="frame-of-chart" />
    </figure>
  );
}
