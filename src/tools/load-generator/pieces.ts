/** Work on many numbered things, a piece of them at a time and so many pieces at once: to store or read all keys of a run. */
export type Pieces = {
  readonly count: number;
  readonly perPiece: number;
  readonly atOnce: number;
};

/** Hands out the numbers from 0 to before `count`, in their order. Rejects with the first failure, after which none is begun. */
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
