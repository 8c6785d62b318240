/** Processes a range of numbers in batches with limited concurrency, for example to load or read all keys of a run. */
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
  let nextStart = 0;
  const worker = async (): Promise<void> => {
    while (nextStart < count) {
      const from = nextStart;
      nextStart = Math.min(count, from + chunkSize);
      try {
        await work(from, nextStart);
      } catch (error) {
        nextStart = count;
        throw error;
      }
    }
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, Math.ceil(count / chunkSize)) }, worker));
}
