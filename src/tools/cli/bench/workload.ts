/** The benchmark workload: operations on random keys, numbered from `bench/000000000`. */
import { seededRandom } from '../../../base/index.js';
import type { DirectClient } from '../../../client/direct/index.js';
import type { Consistency } from '../../../protocol/calls/index.js';
import { forEachChunk, KeyChooser, type LoadOperation, numberedKey, randomValue } from '../../load-generator/index.js';

export const benchOperations = ['put', 'get', 'mixed'] as const;
type BenchOperation = (typeof benchOperations)[number];

export type Workload = {
  readonly operation: BenchOperation;
  readonly bucket: string;
  readonly valueBytes: number;
  readonly keys: number;
  /** The consistency level of reads. */
  readonly consistency: Consistency;
  readonly timeoutMs: number;
};

const keyOf = (keyNumber: number): Buffer => Buffer.from(numberedKey('bench', keyNumber));

/** Writes every key once, so that reads find a value. */
export async function prepopulateKeys(
  client: DirectClient,
  { bucket, valueBytes, keys, timeoutMs }: Workload,
  { signal, onLoaded }: { readonly signal: AbortSignal; readonly onLoaded: (keys: number) => void },
): Promise<void> {
  const value = randomValue(valueBytes, seededRandom(1));
  const keysPerChunk = Math.max(1, Math.min(512, Math.floor((4 * 1024 * 1024) / (valueBytes + 64))));
  await forEachChunk({ count: keys, chunkSize: keysPerChunk, concurrency: 1 }, async (from, to) => {
    if (signal.aborted) return;
    const pairs = Array.from({ length: to - from }, (_, offset) => [keyOf(from + offset), value] as const);
    const settled = await client.putMany(bucket, pairs, { timeoutMs: Math.max(timeoutMs, 30_000) });
    for (const outcome of settled) if (!outcome.ok) throw outcome.error;
    onLoaded(to - from);
  });
}

/** Returns a function that performs one operation of the workload per call. */
export function createOperation(client: DirectClient, workload: Workload): LoadOperation {
  const { operation, bucket, valueBytes, keys, consistency, timeoutMs } = workload;
  const random = seededRandom(2);
  const value = randomValue(valueBytes, random);
  const keyChooser = new KeyChooser(keys, 'uniform', random);
  return async () => {
    const key = keyOf(keyChooser.next());
    const isPut = operation === 'put' || (operation === 'mixed' && (random.nextU32() & 1) === 0);
    if (isPut) await client.put(bucket, key, value, { timeoutMs });
    else await client.get(bucket, key, { timeoutMs, consistency });
    return 1;
  };
}
