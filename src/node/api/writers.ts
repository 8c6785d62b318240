/** Writers for batches that state no order. Each has its own, so that its fences refuse no write of another request. */
import { createHash } from 'node:crypto';

/** `unique` is called once, and returns a text that no other process has. */
export function writerSource(unique: () => string): () => number {
  let last: number | undefined;
  return () => {
    last ??= createHash('sha256').update(unique()).digest().readUIntBE(0, 6);
    last = 1 + (last % (2 ** 48 - 1));
    return last;
  };
}
