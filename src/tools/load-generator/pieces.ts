/** Processes a range of numbers in batches with limited concurrency, for example to load or read all keys of a run. */
export type Pieces = {
  readonly count: number;
  readonly perPiece: number;
  readonly atOnce: number;
};

/**
 * Calls `work` with consecutive ranges of [0, count). Rejects with the first failure, after which no further range is
 * started.
 */
export async function inPieces(
  { count, perPiece, atOnce }: Pieces,
  work: (from: number, to: number) => Promise<void>,
): Promise<void> {
  let next = 0;
  const worker = async (): Promise<void> => {
    while (next < count) {
      const from = next;
      next = Math.min(count, from + perPiece);
      try {
        await work(from, next);
      } catch (error) {
        next = count;
        throw error;
      }
    }
  };
  await Promise.all(Array.from({ length: Math.min(atOnce, Math.ceil(count / perPiece)) }, worker));
}
