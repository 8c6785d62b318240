/** A line chart of the last ten minutes. */
import { useEffect, useRef, useState } from 'preact/hooks';
import uPlot from 'uplot';
import { chartWindow } from './chart-window.js';

/** The style sheet reserves the same height. */
const heightPixels = 104;

type ChartSeries = {
  readonly name: string;
  /** A class of the style sheet, which gives the colour and the kind of line. */
  readonly look: `series-${'reads' | 'writes' | 'scans' | 'other' | 'failed' | 'refused'}`;
  /** What the series counts, for a tooltip. */
  readonly meaning?: string;
  /** Null marks an unknown value. */
  readonly values: readonly (number | null)[];
};

type Props = {
  readonly title: string;
  readonly atMs: readonly number[];
  readonly lines: readonly ChartSeries[];
  readonly formatValue: (value: number) => string;
  /** The minimum range of the y axis, so that small fluctuations look small. */
  readonly minYRange: number;
};

const translucent = (color: string): string => color.replace(/^rgb\((.+)\)$/, 'rgba($1, 0.12)');

function optionsFor(
  frame: HTMLElement,
  { lines, formatValue, minYRange }: Pick<Props, 'formatValue' | 'minYRange'> & { readonly lines: number },
  onCursor: (index: number | null) => void,
): uPlot.Options {
  // A canvas cannot use CSS variables, so read the computed colours from the legend and the frame.
  const colorOf = (element: Element | null | undefined): string => getComputedStyle(element ?? frame).color;
  const swatches = frame.parentElement?.querySelectorAll('.legend i') ?? [];
  const axisColor = colorOf(frame);
  const axis = { stroke: axisColor, font: `12px ${getComputedStyle(frame).fontFamily}`, ticks: { show: false } };
  return {
    width: frame.clientWidth,
    height: heightPixels,
    padding: [10, 30, 0, 0],
    cursor: { y: false, drag: { x: false, y: false } },
    legend: { show: false },
    scales: {
      x: { range: (plot) => chartWindow(plot.data[0]?.[0], Date.now() / 1000) },
      y: { range: (_plot, _min, max) => [0, 1.1 * Math.max(minYRange, max ?? 0)] },
    },
    axes: [
      { ...axis, grid: { show: false }, values: '{HH}:{mm}:{ss}', space: 90, size: 26 },
      {
        ...axis,
        grid: { stroke: translucent(axisColor), width: 1 },
        values: (_plot, ticks) => ticks.map(formatValue),
        size: 62,
        space: 22,
      },
    ],
    series: [
      {},
      ...Array.from({ length: lines }, (_, index) => {
        const stroke = colorOf(swatches[index]);
        const isDashed = getComputedStyle(swatches[index] ?? frame).borderTopStyle === 'dashed';
        const area = isDashed ? { dash: [4 * devicePixelRatio, 3 * devicePixelRatio] } : { fill: translucent(stroke) };
        return { stroke, ...area, width: 1.75, points: { show: false } };
      }),
    ],
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx ?? null)] },
  };
}

/** Returns a counter that increases when the colour scheme changes between light and dark. */
function useColorSchemeVersion(): number {
  const [changeCount, setChangeCount] = useState(0);
  useEffect(() => {
    const darkSchemeQuery = matchMedia('(prefers-color-scheme: dark)');
    const increment = (): void => setChangeCount((previous) => previous + 1);
    darkSchemeQuery.addEventListener('change', increment);
    return () => darkSchemeQuery.removeEventListener('change', increment);
  }, []);
  return changeCount;
}

export function Chart({ title, atMs, lines, formatValue, minYRange }: Props) {
  const frame = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const [cursorIndex, setCursorIndex] = useState<number | null>(null);
  const schemeVersion = useColorSchemeVersion();
  const lineCount = lines.length;
  // Depends on `scheme`, because the plot must be recreated with the new colours.
  useEffect(() => {
    const element = frame.current as HTMLDivElement;
    const newPlot = new uPlot(
      optionsFor(element, { lines: lineCount, formatValue, minYRange }, setCursorIndex),
      [[]],
      element,
    );
    plot.current = newPlot;
    const resizeObserver = new ResizeObserver(() =>
      newPlot.setSize({ width: element.clientWidth, height: heightPixels }),
    );
    resizeObserver.observe(element);
    return () => {
      resizeObserver.disconnect();
      newPlot.destroy();
    };
  }, [schemeVersion, lineCount, formatValue, minYRange]);
  // Depends on `scheme`, because a recreated plot needs the data again.
  useEffect(() => {
    plot.current?.setData([atMs.map((ms) => ms / 1000), ...lines.map(({ values }) => [...values])]);
  }, [atMs, lines, schemeVersion]);
  const shownIndex = cursorIndex ?? atMs.length - 1;
  return (
    <figure class="chart">
      <figcaption>
        <h2>{title}</h2>
        <span class="legend">
          {lines.map(({ name, look, meaning, values }) => {
            const value = values[shownIndex] ?? null;
            return (
              <span key={name} title={meaning}>
                <i class={look} />
                {name} <b>{value === null ? '–' : formatValue(value)}</b>
              </span>
            );
          })}
        </span>
      </figcaption>
      <div ref={frame} class="frame-of-chart" />
    </figure>
  );
}
