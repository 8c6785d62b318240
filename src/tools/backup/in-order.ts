/** Several at a time, since places like S3 take long for each; what comes of them is in the order that was given. */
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
