/** Runs one benchmark: generates the load, measures it and shows the live display. */
import type { Clock } from '../../../base/index.js';
import { formatCount } from '../../../base/text/index.js';
import type { RingraftClient } from '../../../client/core/index.js';
import { LoadRun, type Pressure } from '../../load-generator/index.js';
import type { Io } from '../../terminal/index.js';
import { LiveView } from './live-view.js';
import { type BenchResult, resultOf, type Setting } from './result.js';
import { operationsOn, type Workload } from './workload.js';

export type BenchOptions = {
  readonly workload: Workload;
  readonly pressure: Pressure;
  readonly seconds: number;
  readonly warmupSeconds: number;
  readonly isLive: boolean;
  readonly version: string;
};

export function settingOf({ workload, pressure, seconds, warmupSeconds }: BenchOptions): Setting {
  const { operation, bucket, valueBytes, keys, consistency } = workload;
  const { type: loop, ...amount } = pressure;
  const reads = operation === 'put' ? {} : { consistency };
  return { loop, operation, bucket, ...amount, valueBytes, keys, ...reads, seconds, warmupSeconds };
}

const titleOf = ({ workload, pressure }: BenchOptions): string =>
  pressure.type === 'open'
    ? `${workload.operation}, ${formatCount(pressure.rate)}/s`
    : `${workload.operation}, ${formatCount(pressure.concurrency)} in flight`;

export async function runBench(
  client: RingraftClient,
  options: BenchOptions,
  { io, clock }: { readonly io: Io; readonly clock: Clock },
): Promise<BenchResult> {
  const { workload, pressure, seconds, warmupSeconds } = options;
  const run = new LoadRun({
    clock,
    pressure,
    warmupSeconds,
    seconds,
    operate: operationsOn(client, workload),
    answerLimitMs: workload.timeoutMs,
    signal: io.signal,
  });
  const { startMs, endMs, measurements, load } = run;
  const view = new LiveView(io, clock, () => {
    const nowMs = clock.nowMs();
    measurements.advance(nowMs);
    return { title: titleOf(options), nowMs, startMs, endMs, measurements, load };
  });
  if (options.isLive) view.start();
  try {
    await run.run();
  } finally {
    view.stop();
  }
  return resultOf(measurements, load, {
    version: options.version,
    wallMs: clock.wallMs(),
    nowMs: clock.nowMs(),
    setting: settingOf(options),
    isInterrupted: io.signal.aborted,
    clientCpuSeconds: run.clientWork.cpuSeconds,
  });
}
