/** The result of a benchmark run: the format that `kvctl bench -o json` prints and `--compare-to` reads. */
import type { Interval, LatencyMs, LoadGenerator, Measurements, Minutes } from '../../load-generator/index.js';

/** The format identifier. Change it when the meaning of a metric changes. */
export const benchFormat = 'kvctl-bench-1';

/**
 * The settings that must match for two runs to be comparable. An open loop has `rate` and `maxInFlight`, a closed loop
 * `concurrency`.
 */
export type BenchSettings = Readonly<Record<string, string | number>>;

/** Reports whether an open-loop run sustained the requested rate. */
export type RateResult = {
  readonly asked: number;
  readonly achieved: number;
  readonly isKept: boolean;
  readonly mostInFlight: number;
  /** The maximum number of operations that were due but unsent because the in-flight limit was reached. */
  readonly mostWaiting: number;
  readonly neverSent: number;
};

export type BenchResult = {
  readonly format: typeof benchFormat;
  readonly version: string;
  readonly date: string;
  readonly setting: BenchSettings;
  readonly isInterrupted: boolean;
  /** The length of the period in which responses counted towards throughput. */
  readonly seconds: number;
  readonly ok: number;
  readonly failed: number;
  readonly unknown: number;
  readonly errors: Readonly<Record<string, number>>;
  readonly perSecond: number;
  /** An open loop measures latency from when an operation was due, a closed loop from when it was sent. */
  readonly latencyMs: LatencyMs;
  /** Open loop only: the latency measured from when an operation was sent, without the time it was queued. */
  readonly sentLatencyMs?: LatencyMs;
  readonly rate?: RateResult;
  /** The latencies of the first and the last minute. Present for runs of two minutes or more. */
  readonly minutes?: Minutes;
  readonly intervals: readonly Interval[];
  /** The CPU usage of this process, in cores. A value near 1 means that the client is the bottleneck. */
  readonly clientCpuCores: number;
};

export type BenchRunInfo = {
  readonly version: string;
  readonly wallMs: number;
  readonly nowMs: number;
  readonly setting: BenchSettings;
  readonly isInterrupted: boolean;
  readonly clientCpuSeconds: number;
};

/**
 * The fraction of the requested rate that counts as sustained. It is below 1 because the number of operations in flight
 * may differ between the start and the end of the measurement.
 */
const minSustainedRateShare = 0.99;

export function buildResult(measurements: Measurements, load: LoadGenerator, runInfo: BenchRunInfo): BenchResult {
  const { version, wallMs, nowMs, setting, isInterrupted, clientCpuSeconds } = runInfo;
  const { ok, failed, unknown, errors, intervals } = measurements;
  const seconds = measurements.measuredSeconds(nowMs);
  const perSecond = measurements.perSecond(nowMs);
  const requestedRate = setting.rate;
  const minutes = measurements.firstAndLastMinute();
  return {
    format: benchFormat,
    version,
    date: new Date(wallMs).toISOString(),
    setting,
    isInterrupted,
    seconds,
    ok,
    failed,
    unknown,
    errors,
    perSecond,
    latencyMs: measurements.latencyMs(),
    ...(typeof requestedRate === 'number'
      ? { sentLatencyMs: measurements.sentLatencyMs(), rate: rateResult(load, requestedRate, perSecond, seconds) }
      : {}),
    ...(minutes === undefined ? {} : { minutes }),
    intervals,
    clientCpuCores: seconds === 0 ? 0 : clientCpuSeconds / seconds,
  };
}

function rateResult(load: LoadGenerator, requestedRate: number, achievedRate: number, seconds: number): RateResult {
  const { mostInFlight, mostWaiting, neverSent } = load;
  const isSustained = neverSent === 0 && achievedRate * seconds + 1 >= minSustainedRateShare * requestedRate * seconds;
  return { asked: requestedRate, achieved: achievedRate, isKept: isSustained, mostInFlight, mostWaiting, neverSent };
}
