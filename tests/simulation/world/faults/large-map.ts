/** Makes the cluster map larger than a message. */
import type { BucketAdminCommand } from '../../../../src/protocol/wire/index.js';

/** The commands for enough buckets that their descriptions and metadata alone exceed `bytes`. */
export function paddingBuckets(bytes: number): readonly Extract<BucketAdminCommand, { readonly op: 'createBucket' }>[] {
  const text = 'x'.repeat(1000);
  const labels = { description: text, metadata: { text } };
  const length = Math.ceil(bytes / (2 * text.length));
  return Array.from({ length }, (_, index) => ({ op: 'createBucket', name: `padding${index}`, ...labels }));
}
