/**
 * Draws the timeline of a violation: one row per client, its operations as bars from call to return, the faults in the
 * background, and the description of the violation. The SVG is static, self-contained and dark on light, so that it
 * prints well.
 */
import { highest, lowest } from '../../../../src/base/index.js';
import {
  describeOperation,
  formatSeconds,
  type HistoryViolation,
  inCallOrder,
  keyName,
  type RecordedOperation,
} from '../../../../src/tools/checker/index.js';
import type { TimedFault } from '../availability.js';
import { axisOf, type TimeAxis } from './axis.js';
import { assignLanes, type Extent } from './lanes.js';
import { element, textAt, wrapText } from './markup.js';

const charWidth = 7.3;
const fontSize = 12;
const font = "'DejaVu Sans Mono', Menlo, Consolas, 'Liberation Mono', monospace";
const titleFont = "'DejaVu Sans', 'Helvetica Neue', Arial, sans-serif";
const barHeight = 22;
const laneHeight = 28;
const rowPadding = 8;
const margin = 24;
const titleLineHeight = 22;
const faultLineHeight = 18;
/** Only this many operations are drawn. The last ones show what went wrong. */
const maxDrawnOperations = 40;

const textColor = '#1f2937';
const mutedColor = '#6b7280';
const errorColor = '#dc2626';
const smallText = { fill: mutedColor, 'font-size': 10 };
const breakLabelWidth = 84;

type BarStyle = { readonly name: string; readonly fill: string; readonly stroke: string };
const barStyles = {
  read: { name: 'read', fill: '#dbeafe', stroke: '#2563eb' },
  write: { name: 'write', fill: '#dcfce7', stroke: '#15803d' },
  compare: { name: 'compare and swap', fill: '#ede9fe', stroke: '#7c3aed' },
  add: { name: 'increment, append', fill: '#fef3c7', stroke: '#b45309' },
  watchEvent: { name: 'what a watcher hears', fill: '#fce7f3', stroke: '#be185d' },
  lockHold: { name: 'is sure of the lock', fill: '#cffafe', stroke: '#0e7490' },
  failed: { name: 'did not happen', fill: '#f3f4f6', stroke: '#9ca3af' },
} as const satisfies Record<string, BarStyle>;

const barStyleOf = ({ call, outcome }: RecordedOperation): BarStyle => {
  if (outcome.kind === 'failed') return barStyles.failed;
  if (call.op === 'get' || call.op === 'together') return barStyles.read;
  if (call.op === 'hear') return barStyles.watchEvent;
  if (call.op === 'hold') return barStyles.lockHold;
  if (call.op === 'incr' || call.op === 'append') return barStyles.add;
  const isConditional =
    call.op === 'put' && (call.ifAbsent === true || call.ifValue !== undefined || call.ifRevision !== undefined);
  return isConditional ? barStyles.compare : barStyles.write;
};

type Bar = {
  readonly operation: RecordedOperation;
  readonly left: number;
  readonly right: number;
  readonly label: string;
  /** The label goes inside the bar if it fits, and otherwise to its right. */
  readonly labelLeft: number;
};
type Row = {
  readonly client: string;
  readonly bars: readonly Bar[];
  readonly lanes: readonly number[];
  readonly top: number;
  readonly height: number;
};

/** Returns the SVG document. `faults` lists all faults of the run. */
export function renderTimeline(violation: HistoryViolation, faults: readonly TimedFault[]): string {
  const operations = inCallOrder(violation.operations).slice(-maxDrawnOperations);
  const span = spanOf(operations);
  const overlappingFaults = faults.filter(({ fromMs, toMs }) => fromMs <= span.toMs && toMs >= span.fromMs);
  const faultEdges = overlappingFaults.flatMap(({ fromMs, toMs }) =>
    [fromMs, toMs].filter((ms) => ms > span.fromMs && ms < span.toMs),
  );
  const axis = axisOf(
    operations.map(({ startMs, endMs }) => ({ fromMs: startMs, toMs: endMs })),
    faultEdges,
  );
  const nameWidth =
    highest(
      operations.map(({ client }) => client.length * charWidth),
      40,
    ) +
    2 * 12;
  const plotLeft = margin + nameWidth;
  const bars = operations.map((operation) => barOf(operation, axis));
  const plotWidth = highest(bars.map(labelEnd), Math.max(720, axis.width + 40)) + 12;
  const width = plotLeft + plotWidth + margin;
  const title = wrapText(violation.description, Math.floor((width - 2 * margin) / 10.4));
  const subtitleY = margin + title.length * titleLineHeight + 4;
  const bands = bandsOf(overlappingFaults, span, axis, plotWidth);
  const faultTop = subtitleY + 28;
  const plotTop = faultTop + (bands.depth + 1) * faultLineHeight;
  const rows = rowsOf(bars, plotTop, plotWidth);
  const plotBottom = highest(
    rows.map(({ top, height }) => top + height),
    plotTop + laneHeight,
  );
  const height = plotBottom + 108;
  const plotArea = { left: plotLeft, top: plotTop, bottom: plotBottom, width: plotWidth };
  const content = [
    element('rect', { x: 0, y: 0, width, height, fill: '#ffffff' }),
    ...title.map((line, index) =>
      textAt(margin, margin + 12 + index * titleLineHeight, line, {
        'font-family': titleFont,
        'font-size': 16,
        'font-weight': 'bold',
      }),
    ),
    textAt(margin, subtitleY + 8, subtitle(violation, operations, span), {
      'font-family': titleFont,
      fill: mutedColor,
    }),
    drawRows(rows, plotArea),
    drawBands(bands.bands, plotArea, faultTop),
    drawAxis(axis, plotArea, span.fromMs),
    ...rows.flatMap((row) => drawBars(row, plotArea, violation.culprit)),
    drawLegend(margin, plotBottom + 58, operations, violation, axis),
  ].join('\n');
  const attributes = {
    xmlns: 'http://www.w3.org/2000/svg',
    width,
    height,
    viewBox: `0 0 ${Math.ceil(width)} ${Math.ceil(height)}`,
  };
  return element('svg', { ...attributes, 'font-family': font, 'font-size': fontSize, fill: textColor }, content);
}

const spanOf = (operations: readonly RecordedOperation[]): { readonly fromMs: number; readonly toMs: number } => ({
  fromMs: lowest(operations.map(({ startMs }) => startMs)),
  toMs: highest(operations.map(({ endMs }) => endMs)),
});

function subtitle(
  { workload, key, operations }: HistoryViolation,
  drawnOperations: readonly RecordedOperation[],
  span: { fromMs: number; toMs: number },
): string {
  const omittedText =
    drawnOperations.length < operations.length
      ? `, the last ${drawnOperations.length} of ${operations.length} operations`
      : '';
  const timeText =
    drawnOperations.length === 0
      ? ''
      : `, from ${formatSeconds(span.fromMs)} to ${formatSeconds(span.toMs)} of the run`;
  return `workload ${workload}, key ${keyName(key)}${timeText}${omittedText}`;
}

function barOf(operation: RecordedOperation, axis: TimeAxis): Bar {
  const left = axis.xOf(operation.startMs);
  const right = Math.max(left + 6, axis.xOf(operation.endMs));
  const label = describeOperation(operation);
  const isInside = operation.outcome.kind === 'unknown' || label.length * charWidth + 12 <= right - left;
  return { operation, left, right, label, labelLeft: isInside ? left + 6 : right + 6 };
}

const labelEnd = ({ labelLeft, label }: Bar): number => labelLeft + label.length * charWidth;

function rowsOf(bars: readonly Bar[], plotTop: number, plotWidth: number): Row[] {
  const clients = [...new Set(bars.map(({ operation }) => operation.client))].sort();
  let top = plotTop;
  return clients.map((client) => {
    const clientBars = bars.filter(({ operation }) => operation.client === client);
    const extents: Extent[] = clientBars.map((bar) => ({
      left: bar.left,
      right: bar.operation.outcome.kind === 'unknown' ? plotWidth : Math.max(bar.right, labelEnd(bar)),
    }));
    const lanes = assignLanes(extents, 8);
    const height = (highest(lanes) + 1) * laneHeight + 2 * rowPadding;
    const row = { client, bars: clientBars, lanes, top, height };
    top += height;
    return row;
  });
}

type PlotArea = { readonly left: number; readonly top: number; readonly bottom: number; readonly width: number };

function drawRows(rows: readonly Row[], { left, width }: PlotArea): string {
  return rows
    .map(({ client, top, height }, index) => {
      const background = element('rect', {
        x: margin,
        y: top,
        width: left - margin + width,
        height,
        fill: index % 2 === 0 ? '#f9fafb' : '#ffffff',
      });
      return background + textAt(margin + 12, top + height / 2 + 4, client, { 'font-weight': 'bold' });
    })
    .join('');
}

type Band = {
  readonly left: number;
  readonly right: number;
  readonly lane: number;
  readonly name: string;
  readonly startsBefore: boolean;
  readonly endsAfter: boolean;
};

function bandsOf(
  faults: readonly TimedFault[],
  span: { fromMs: number; toMs: number },
  axis: TimeAxis,
  plotWidth: number,
): { readonly bands: readonly Band[]; readonly depth: number } {
  const unplacedBands = faults.map((fault) => {
    const startsBefore = fault.fromMs <= span.fromMs;
    const endsAfter = fault.toMs >= span.toMs;
    const left = startsBefore ? 0 : axis.xOf(fault.fromMs);
    const name = `${startsBefore ? '◂ ' : ''}${fault.description}${endsAfter ? ' ▸' : ''}`;
    return { left, right: endsAfter ? plotWidth : axis.xOf(fault.toMs), name, startsBefore, endsAfter };
  });
  const lanes = assignLanes(
    unplacedBands.map(({ left, right, name }) => ({ left, right: Math.max(right, left + name.length * charWidth) })),
    12,
  );
  return {
    bands: unplacedBands.map((band, index) => ({ ...band, lane: lanes[index] as number })),
    depth: unplacedBands.length === 0 ? 0 : highest(lanes) + 1,
  };
}

function drawBands(bands: readonly Band[], { left, bottom }: PlotArea, top: number): string {
  return bands
    .map((band) => {
      const y = top + band.lane * faultLineHeight;
      const x = left + band.left;
      const width = Math.max(2, band.right - band.left);
      const shade = element('rect', {
        x,
        y: y + 13,
        width,
        height: bottom - y - 13,
        fill: '#f59e0b',
        'fill-opacity': 0.13,
      });
      const topBar = element('rect', { x, y: y + 11, width, height: 3, fill: '#d97706' });
      return shade + topBar + textAt(x + 2, y + 7, band.name, { fill: '#92400e' });
    })
    .join('');
}

function drawAxis(axis: TimeAxis, { left, top, bottom, width }: PlotArea, fromMs: number): string {
  const line = element('line', { x1: left, y1: bottom, x2: left + width, y2: bottom, stroke: mutedColor });
  const ticks = axis.ticks.map((timestamp, index) => {
    const x = left + axis.xOf(timestamp);
    const name = index === 0 ? formatSeconds(timestamp) : `+${(timestamp - fromMs).toFixed(1)} ms`;
    const grid = element('line', {
      x1: x,
      y1: top,
      x2: x,
      y2: bottom + 5,
      stroke: '#d1d5db',
      'stroke-dasharray': '2 4',
    });
    return (
      grid +
      textAt(x, bottom + 20, name, {
        fill: mutedColor,
        'font-size': 11,
        'text-anchor': index === 0 ? 'start' : 'middle',
      })
    );
  });
  let labelledUntilX = Number.NEGATIVE_INFINITY;
  const breaks = axis.breaks.map(({ x, lengthMs }) => {
    const breakX = left + x;
    const slash = (shift: number): string =>
      element('line', {
        x1: breakX + shift - 3,
        y1: bottom + 6,
        x2: breakX + shift + 3,
        y2: bottom - 6,
        stroke: textColor,
        'stroke-width': 1.5,
      });
    const gap = element('rect', { x: breakX - 3, y: bottom - 2, width: 6, height: 4, fill: '#ffffff' });
    const isLabelled = breakX - breakLabelWidth / 2 > labelledUntilX;
    if (isLabelled) labelledUntilX = breakX + breakLabelWidth / 2;
    const name = isLabelled
      ? textAt(breakX, bottom + 36, `cut: ${formatSeconds(lengthMs)}`, { ...smallText, 'text-anchor': 'middle' })
      : '';
    return gap + slash(-3) + slash(3) + name;
  });
  return line + ticks.join('') + breaks.join('');
}

function drawBars({ bars, lanes, top }: Row, plotArea: PlotArea, culprit: RecordedOperation | undefined): string[] {
  return bars.map(({ operation, left, right, label, labelLeft }, index) => {
    const y = top + rowPadding + (lanes[index] as number) * laneHeight + (laneHeight - barHeight) / 2;
    const x = plotArea.left + left;
    const isCulprit = operation === culprit;
    const { fill, stroke } = barStyleOf(operation);
    const line = { stroke: isCulprit ? errorColor : stroke, 'stroke-width': isCulprit ? 2.5 : 1.2 };
    const isUnknown = operation.outcome.kind === 'unknown';
    const end = plotArea.left + plotArea.width;
    // The bar is open to the right, because the operation may take effect at any later time.
    const shape = isUnknown
      ? element('path', {
          d: `M ${end} ${y} H ${x} V ${y + barHeight} H ${end}`,
          fill,
          'fill-opacity': 0.55,
          ...line,
          'stroke-dasharray': '6 4',
        })
      : element('rect', { x, y, width: right - left, height: barHeight, rx: 4, fill, ...line });
    const gaveUpMarker = isUnknown
      ? element('line', {
          x1: plotArea.left + right,
          y1: y,
          x2: plotArea.left + right,
          y2: y + barHeight,
          stroke,
          'stroke-dasharray': '2 2',
        })
      : '';
    return (
      shape +
      gaveUpMarker +
      textAt(plotArea.left + labelLeft, y + 15, label, isCulprit ? { 'font-weight': 'bold' } : {})
    );
  });
}

function drawLegend(
  x: number,
  y: number,
  operations: readonly RecordedOperation[],
  { culprit }: HistoryViolation,
  { breaks }: TimeAxis,
): string {
  const usedStyles = [...new Set(operations.map(barStyleOf))];
  let left = x;
  const items: string[] = [];
  const addItem = (swatchMarkup: string, text: string): void => {
    items.push(swatchMarkup + textAt(left + 24, y + 10, text, { fill: mutedColor, 'font-size': 11 }));
    left += 24 + text.length * 6.9 + 18;
  };
  const swatch = (attributes: Readonly<Record<string, string | number>>): string =>
    element('rect', { x: left, y, width: 18, height: 12, rx: 3, ...attributes });
  for (const { name, fill, stroke } of usedStyles) addItem(swatch({ fill, stroke }), name);
  if (operations.some(({ outcome }) => outcome.kind === 'unknown')) {
    addItem(
      swatch({ fill: 'none', stroke: mutedColor, 'stroke-dasharray': '4 3' }),
      'outcome unknown: any time later, or never',
    );
  }
  if (culprit !== undefined)
    addItem(swatch({ fill: 'none', stroke: errorColor, 'stroke-width': 2.5 }), 'what should not have been answered so');
  const note = breaks.length > 0 ? 'Widths are not to scale; // marks time cut short.' : 'Widths are not to scale.';
  return items.join('') + textAt(x, y + 30, note, { fill: mutedColor, 'font-size': 11 });
}
