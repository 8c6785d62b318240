/** The live terminal display of a running benchmark. It is redrawn in place and erased when the run ends. */
import { type Clock, highest, lowest, type Timer } from '../../../base/index.js';
import { formatCount } from '../../../base/text/index.js';
import type { LatencyMs, Load, Measurements } from '../../load-generator/index.js';
import { type Io, inOneLine, unguarded } from '../../terminal/index.js';
import { sparkline } from './sparkline.js';

const refreshMs = 500;
const secondsShown = 40;
const barCells = 24;

export type Viewed = {
  /** A short description of the workload. */
  readonly title: string;
  readonly nowMs: number;
  readonly startMs: number;
  readonly endMs: number;
  readonly measurements: Measurements;
  readonly load: Pick<Load, 'inFlight' | 'waiting'>;
};

const column = (text: string): string => text.padStart(12);
const ms = (value: number): string => column(value.toFixed(2));

function latencyLine(name: string, { p50, p99, p999 }: Pick<LatencyMs, 'p50' | 'p99' | 'p999'>): string {
  return `${name.padEnd(12)}${[p50, p99, p999].map(ms).join('')}`;
}

/** Returns the lines of the display. The row "last second" covers the last complete second. */
export function liveLines({ title, nowMs, startMs, endMs, measurements, load }: Viewed): readonly string[] {
  const { countFromMs, intervals, failed, unknown } = measurements;
  const isWarm = nowMs >= countFromMs;
  const [fromMs, toMs] = isWarm ? [countFromMs, endMs] : [startMs, countFromMs];
  const doneMs = Math.min(nowMs, toMs) - fromMs;
  const bar = '█'.repeat(Math.floor((doneMs / Math.max(1, toMs - fromMs)) * barCells)).padEnd(barCells, '░');
  const seconds = `${Math.floor(doneMs / 1000)} of ${((toMs - fromMs) / 1000).toFixed(0)} s`;
  const phase = !isWarm ? ' of warm-up' : nowMs > endMs ? ', waiting for the last responses' : '';
  const waiting = load.waiting > 0 ? `, ${formatCount(load.waiting)} queued` : '';
  const head = [
    `${title}  ${bar}  ${seconds}${phase}`,
    `${formatCount(load.inFlight)} in flight${waiting}; ${formatCount(failed)} failed, ${formatCount(unknown)} unknown`,
  ];
  const last = intervals.at(-1);
  if (last === undefined) return head;
  const shown = intervals.slice(-secondsShown).map(({ perSecond }) => perSecond);
  const range = `${formatCount(lowest(shown))} to ${formatCount(highest(shown))}/s`;
  const overall = formatCount(measurements.perSecond(nowMs));
  return [
    ...head,
    `${'latency, ms'.padEnd(12)}${['p50', 'p99', 'p99.9', 'per second'].map(column).join('')}`,
    `${latencyLine('last second', { p50: last.p50Ms, p99: last.p99Ms, p999: last.p999Ms })}${column(formatCount(last.perSecond))}`,
    `${latencyLine('all', measurements.latencyMs())}${column(overall)}`,
    `${sparkline(shown)}  ${range}`,
  ];
}

export class LiveView {
  private drawn = 0;
  private timer: Timer | undefined;

  constructor(
    private readonly io: Pick<Io, 'err'>,
    private readonly clock: Clock,
    private readonly view: () => Viewed,
  ) {}

  start(): void {
    this.timer = this.clock.after(refreshMs, () => {
      this.draw(liveLines(this.view()));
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
    const up = this.drawn === 0 ? '' : `\x1b[${this.drawn}A`;
    const text = lines.map((line) => `${[...inOneLine(line)].slice(0, width).join('')}\x1b[K\n`).join('');
    if (lines.length > 0 || this.drawn > 0) unguarded(this.io.err).write(`${up}\r${text}\x1b[J`);
    this.drawn = lines.length;
  }
}
