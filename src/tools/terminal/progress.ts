/** Progress reporting on stderr: a bar on a terminal, otherwise one line for every 10 % or phase. */
import cliProgress from 'cli-progress';
import { formatBytes, formatCount } from '../../base/text/index.js';
import { unguardedStream } from './guard.js';
import type { Io } from './io.js';
import { escapeForCell } from './visible-text.js';

export type ProgressReporter = { advance(by: number): void; stop(): void };

const secondsText = (seconds: number): string =>
  seconds < 60 ? `${Math.ceil(seconds)} s` : `${Math.floor(seconds / 60)} m ${Math.ceil(seconds % 60)} s`;

/** If `total` is undefined, no progress is shown. The unit `bytes` is shown as a size, such as `2.5 MB`. */
export function startProgress(
  io: Pick<Io, 'err'>,
  label: string,
  total: number | undefined,
  unit: string,
  startedMs = performance.now(),
): ProgressReporter {
  const formatAmount = unit === 'bytes' ? (bytes: number): string => formatBytes(Math.round(bytes)) : formatCount;
  const suffix = unit === 'bytes' ? '' : ` ${unit}`;
  let done = 0;
  const rate = (): number => done / Math.max(0.001, (performance.now() - startedMs) / 1000);
  const timeLeftText = (): string => (total === undefined || done === 0 ? '?' : secondsText((total - done) / rate()));
  if (io.err.isTTY !== true || total === undefined) {
    let printedTenths = 0;
    return {
      advance(by) {
        done += by;
        if (total === undefined) return;
        const tenths = Math.floor((10 * done) / total);
        if (tenths <= printedTenths) return;
        printedTenths = tenths;
        const time = done < total ? `, ${timeLeftText()} left` : '';
        io.err.write(
          `${label} ${String(tenths * 10).padStart(3)} %  ${formatAmount(done)}${suffix}  ${formatAmount(rate())}/s${time}\n`,
        );
      },
      stop: () => {},
    };
  }
  const bar = new cliProgress.SingleBar({
    stream: unguardedStream(io.err) as NodeJS.WriteStream,
    format: `${escapeForCell(label)} {bar} {percentage} %  {done} of {all}${suffix}  {rate}/s  {left} left`,
    barCompleteChar: '█',
    barIncompleteChar: '░',
    barsize: 24,
    hideCursor: true,
    clearOnComplete: false,
  });
  const payload = (): object => ({
    done: formatAmount(done),
    all: formatAmount(total),
    rate: formatAmount(rate()),
    left: timeLeftText(),
  });
  bar.start(total, 0, payload());
  return {
    advance(by) {
      done += by;
      bar.update(done, payload());
    },
    stop: () => bar.stop(),
  };
}

/** A progress indicator for work that runs in the cluster. Its progress may go backwards and its total may change. */
export type Gauge = {
  /** `total` is undefined while it is unknown. `count` replaces the text `DONE of TOTAL UNIT`. */
  show(done: number, total: number | undefined, note: string, count?: string): void;
  stop(): void;
};

/** Without a unit there is nothing to count. A terminal then shows only the note, and erases it at the end. */
export function startProgressGauge(io: Pick<Io, 'err'>, label: string, unit: string): Gauge {
  return io.err.isTTY === true
    ? barGauge(unguardedStream(io.err) as NodeJS.WriteStream, label, unit)
    : lineGauge(io, label, unit);
}

const fractionOf = (done: number, total: number): number => (total === 0 ? 1 : Math.min(1, done / total));

const countText = (done: number, total: number | undefined, unit: string): string =>
  total === undefined ? '' : `${formatCount(done)} of ${formatCount(total)} ${unit}`;

function lineGauge(io: Pick<Io, 'err'>, label: string, unit: string): Gauge {
  let printedState = '';
  return {
    show(done, total, note, count = countText(done, total, unit)) {
      const tenths =
        total === undefined ? '' : `  ${String(Math.floor(10 * fractionOf(done, total)) * 10).padStart(3)} %`;
      const state = `${tenths}|${note}`;
      if (state === printedState) return;
      printedState = state;
      io.err.write(`${label}${tenths}${count === '' ? '' : `  ${count}`}${note === '' ? '' : `  ${note}`}\n`);
    },
    stop: () => {},
  };
}

function barGauge(stream: NodeJS.WriteStream, label: string, unit: string): Gauge {
  const isCounting = unit !== '';
  const bar = new cliProgress.SingleBar({
    stream,
    format: `${escapeForCell(label)}${isCounting ? ' {bar} {percentage} %  {count}' : ''}  {duration_formatted}  {note}`,
    barCompleteChar: '█',
    barIncompleteChar: '░',
    barsize: 24,
    hideCursor: true,
    clearOnComplete: !isCounting,
  });
  let isStopped = false;
  bar.start(1, 0, { count: '', note: '' });
  return {
    show(done, total, note, count = countText(done, total, unit)) {
      if (isStopped) return;
      bar.update(total === undefined ? 0 : fractionOf(done, total), { count, note: escapeForCell(note) });
    },
    stop() {
      if (isStopped) return;
      isStopped = true;
      bar.stop();
    },
  };
}
