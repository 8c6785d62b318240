/** Issues operations at a fixed rate or concurrency, and records their latency. */
export { forEachChunk } from './chunks.js';
export { GeneratorCpuMeter } from './cpu-meter.js';
export { type ErrorClassifier, LoadGenerator, type LoadOperation } from './generator.js';
export { KeyChooser, type KeyDistribution, randomFraction, scatterPermutation, Zipfian } from './key-distribution.js';
export { type LatencyMs, latencyMsOf, mergeHistograms, recordLatency } from './latency-histogram.js';
export { type Interval, Measurements, type Minutes, type OperationFailure } from './measurements.js';
export type { LoadIntensity } from './pacer.js';
export { numberedKey, randomValue } from './records.js';
export { LoadRun } from './run.js';
