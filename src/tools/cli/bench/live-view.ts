/** The live terminal display of a running benchmark. It is redrawn in place and erased when the run ends. */
import { type Clock, highest, lowest, type Timer } from '../../../base/index.js';
import { formatCount } from '../../../base/text/index.js';
import type { LatencyMs, LoadGenerator, Measurements } from '../../load-generator/index.js';
import { escapeToOneLine, type Io, unguardedStream } from '../../terminal/index.js';
import { sparkline } from './sparkline.js';

const refreshMs = 500;
const sparklineSeconds = 40;
const progressBarWidth = 24;

export type LiveViewState = {
  /** A short description of the workload. */
  readonly title: string;
  readonly nowMs: number;
  readonly startMs: number;
  readonly endMs: number;
  readonly measurements: Measurements;
  readonly load: Pick<LoadGenerator, 'inFlight' | 'overdueCount'>;
};

const padColumn = (text: string): string => text.padStart(12);
const msColumn = (value: number): string => padColumn(value.toFixed(2));

function latencyLine(name: string, { p50, p99, p999 }: Pick<LatencyMs, 'p50' | 'p99' | 'p999'>): string {
  return `${name.padEnd(12)}${[p50, p99, p999].map(msColumn).join('')}`;
}

/** Returns the lines of the display. The row "last second" covers the last complete second. */
export function liveLines({ title, nowMs, startMs, endMs, measurements, load }: LiveViewState): readonly string[] {
  const { measureFromMs, intervals, failed, unknown } = measurements;
  const isWarmedUp = nowMs >= measureFromMs;
  const [fromMs, toMs] = isWarmedUp ? [measureFromMs, endMs] : [startMs, measureFromMs];
  const elapsedMs = Math.min(nowMs, toMs) - fromMs;
  const progressBar = '█'
    .repeat(Math.floor((elapsedMs / Math.max(1, toMs - fromMs)) * progressBarWidth))
    .padEnd(progressBarWidth, '░');
  const elapsedText = `${Math.floor(elapsedMs / 1000)} of ${((toMs - fromMs) / 1000).toFixed(0)} s`;
  const phaseText = !isWarmedUp ? ' of warm-up' : nowMs > endMs ? ', waiting for the last responses' : '';
  const queuedText = load.overdueCount > 0 ? `, ${formatCount(load.overdueCount)} queued` : '';
  const headerLines = [
    `${title}  ${progressBar}  ${elapsedText}${phaseText}`,
    `${formatCount(load.inFlight)} in flight${queuedText}; ${formatCount(failed)} failed, ${formatCount(unknown)} unknown`,
  ];
  const lastInterval = intervals.at(-1);
  if (lastInterval === undefined) return headerLines;
  const recentRates = intervals.slice(-sparklineSeconds).map(({ perSecond }) => perSecond);
  const rangeText = `${formatCount(lowest(recentRates))} to ${formatCount(highest(recentRates))}/s`;
  const overallRate = formatCount(measurements.perSecond(nowMs));
  return [
    ...headerLines,
    `${'latency, ms'.padEnd(12)}${['p50', 'p99', 'p99.9', 'per second'].map(padColumn).join('')}`,
    `${latencyLine('last second', { p50: lastInterval.p50Ms, p99: lastInterval.p99Ms, p999: lastInterval.p999Ms })}${padColumn(formatCount(lastInterval.perSecond))}`,
    `${latencyLine('all', measurements.latencyMs())}${padColumn(overallRate)}`,
    `${sparkline(recentRates)}  ${rangeText}`,
  ];
}

export class LiveView {
  private drawnLineCount = 0;
  private timer: Timer | undefined;

  constructor(
    private readonly io: Pick<Io, 'err'>,
    private readonly clock: Clock,
    private readonly getState: () => LiveViewState,
  ) {}

  start(): void {
    this.timer = this.clock.after(refreshMs, () => {
      this.draw(liveLines(this.getState()));
      this.start();
    });
  }

  stop(): void {
    this.timer?.cancel();
    this.draw([]);
  }

  /**
   * Overwrites the previous display. Long lines are truncated, because a wrapped line would break the count of drawn
   * lines.
   */
  private draw(lines: readonly string[]): void {
    const width = (this.io.err.columns ?? 80) - 1;
    const cursorUp = this.drawnLineCount === 0 ? '' : `\x1b[${this.drawnLineCount}A`;
    const text = lines.map((line) => `${[...escapeToOneLine(line)].slice(0, width).join('')}\x1b[K\n`).join('');
    if (lines.length > 0 || this.drawnLineCount > 0) unguardedStream(this.io.err).write(`${cursorUp}\r${text}\x1b[J`);
    this.drawnLineCount = lines.length;
  }
}
