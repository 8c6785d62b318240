/** A concurrent `map` that keeps the order of the results. Concurrency hides the latency of storage such as S3. */
const atOnce = 8;

export async function inOrder<From, To>(
  items: readonly From[],
  work: (item: From) => Promise<To>,
): Promise<readonly To[]> {
  const done = new Array<To>(items.length);
  let next = 0;
  const worker = async (): Promise<void> => {
    while (next < items.length) {
      const at = next++;
      done[at] = await work(items[at] as From);
    }
  };
  await Promise.all(Array.from({ length: Math.min(atOnce, items.length) }, worker));
  return done;
}
