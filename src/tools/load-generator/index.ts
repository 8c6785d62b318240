export { ClientMeter } from './client-work.js';
export { type FailureOf, Load, type Operate, operatingFailure } from './generator.js';
export { type KeyChoice, KeyChooser, scattered, unitInterval, Zipfian } from './key-choice.js';
export { bucketOf, type HistogramCounts, LatencyHistogram, type LatencyMs, longestIn } from './latency-histogram.js';
export { type Failure, type Interval, Measurements, type Minutes } from './measurements.js';
export type { Pressure } from './pace.js';
export { inPieces } from './pieces.js';
export { numberedKey, randomValue } from './records.js';
export { LoadRun } from './run.js';
