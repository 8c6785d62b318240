/** Processes a range of numbers in batches with limited concurrency, for example to load or read all keys of a run. */
import { mapConcurrent } from '../../base/index.js';
export type ChunkedRange = {
  readonly count: number;
  readonly chunkSize: number;
  readonly concurrency: number;
};

/**
 * Calls `work` with consecutive ranges of [0, count). Rejects with the first failure, after which no further range is
 * started.
 */
export async function forEachChunk(
  { count, chunkSize, concurrency }: ChunkedRange,
  work: (from: number, to: number) => Promise<void>,
): Promise<void> {
  const starts = Array.from({ length: Math.ceil(count / chunkSize) }, (_, chunk) => chunk * chunkSize);
  await mapConcurrent(starts, concurrency, (from) => work(from, Math.min(count, from + chunkSize)), {
    stopsOnFailure: true,
  });
}
