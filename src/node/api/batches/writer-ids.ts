/** Writers for batches that state no order. Each has its own, so that its fences refuse no write of another request. */
import { createHash } from 'node:crypto';

/** `uniqueText` is called once, and returns a text that no other process has. */
export function writerIdGenerator(uniqueText: () => string): () => number {
  let lastWriterId: number | undefined;
  return () => {
    lastWriterId ??= createHash('sha256').update(uniqueText()).digest().readUIntBE(0, 6);
    lastWriterId = 1 + (lastWriterId % (2 ** 48 - 1));
    return lastWriterId;
  };
}
