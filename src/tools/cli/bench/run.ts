/** Runs one benchmark: generates the load, measures it and shows the live display. */
import type { Clock } from '../../../base/index.js';
import { formatCount } from '../../../base/text/index.js';
import type { DirectClient } from '../../../client/direct/index.js';
import { type LoadIntensity, LoadRun } from '../../load-generator/index.js';
import type { Io } from '../../terminal/index.js';
import { LiveView } from './live-view.js';
import { type BenchResult, type BenchSettings, buildResult } from './result.js';
import { createOperation, type Workload } from './workload.js';

export type BenchOptions = {
  readonly workload: Workload;
  readonly intensity: LoadIntensity;
  readonly seconds: number;
  readonly warmupSeconds: number;
  readonly isLive: boolean;
  readonly version: string;
};

function benchSettingsOf({ workload, intensity, seconds, warmupSeconds }: BenchOptions): BenchSettings {
  const { operation, bucket, valueBytes, keys, consistency } = workload;
  const { type: loop, ...loadParameters } = intensity;
  const readSettings = operation === 'put' ? {} : { consistency };
  return { loop, operation, bucket, ...loadParameters, valueBytes, keys, ...readSettings, seconds, warmupSeconds };
}

const titleOf = ({ workload, intensity }: BenchOptions): string =>
  intensity.type === 'open'
    ? `${workload.operation}, ${formatCount(intensity.rate)}/s`
    : `${workload.operation}, ${formatCount(intensity.concurrency)} in flight`;

export async function runBench(
  client: DirectClient,
  options: BenchOptions,
  { io, clock }: { readonly io: Io; readonly clock: Clock },
): Promise<BenchResult> {
  const { workload, intensity, seconds, warmupSeconds } = options;
  const loadRun = new LoadRun({
    clock,
    intensity,
    warmupSeconds,
    seconds,
    runOperation: createOperation(client, workload),
    responseTimeoutMs: workload.timeoutMs,
    signal: io.signal,
  });
  const { startMs, endMs, measurements, generator } = loadRun;
  const view = new LiveView(io, clock, () => {
    const nowMs = clock.nowMs();
    measurements.closeElapsedSeconds(nowMs);
    return { title: titleOf(options), nowMs, startMs, endMs, measurements, load: generator };
  });
  if (options.isLive) view.start();
  try {
    await loadRun.run();
  } finally {
    view.stop();
  }
  return buildResult(measurements, generator, {
    version: options.version,
    wallMs: clock.wallMs(),
    nowMs: clock.nowMs(),
    setting: benchSettingsOf(options),
    isInterrupted: io.signal.aborted,
    clientCpuSeconds: loadRun.cpuUsage.cpuSeconds,
  });
}
