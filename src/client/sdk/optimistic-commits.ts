/**
 * Sends the commits of read-modify-write loops. Of several that compare and write one key at most one can succeed, and
 * they would fail one after the other, in the order of that key. So a commit that finds another in flight first reads
 * the key again. Those reads wait for that commit, and then run together.
 */
import { bytesToMapKey } from '../../base/index.js';
import {
  type Key,
  type KeyClient,
  type TransactionOptions,
  type TransactionRequest,
  type TransactionResult,
  toBytes,
} from '../core/index.js';

type CommitClient = Pick<KeyClient, 'get' | 'transact'>;

/** The keys that the commits in flight write. A missing name only costs an attempt. */
const inFlightKeysByClient = new WeakMap<CommitClient, Set<string>>();

/** The request's comparisons must be of equal revisions. `currentOptions` returns the options with the time that is left. */
export async function commitOptimistically(
  client: CommitClient,
  bucket: string,
  request: TransactionRequest,
  currentOptions: () => TransactionOptions & { readonly timeoutMs?: number },
): Promise<TransactionResult> {
  const nameOf = (part: { readonly bucket?: string | undefined; readonly key: Key }): string =>
    `${part.bucket ?? bucket} ${bytesToMapKey(toBytes(part.key, 'key'))}`;
  const inFlightKeys = inFlightKeysByClient.get(client) ?? new Set<string>();
  inFlightKeysByClient.set(client, inFlightKeys);
  const writtenKeys = request.do?.map(nameOf) ?? [];
  const contestedComparison =
    writtenKeys.length > 0 ? request.if?.find((part) => inFlightKeys.has(nameOf(part))) : undefined;
  if (contestedComparison !== undefined) {
    const { requestId: _, ...limits } = currentOptions();
    const readOptions = { ...limits, consistency: 'linearizable', available: false } as const;
    const currentEntry = await client.get(contestedComparison.bucket ?? bucket, contestedComparison.key, readOptions);
    if ((currentEntry?.revision ?? 0) !== contestedComparison.revision) return { succeeded: false, results: [] };
  }
  for (const name of writtenKeys) inFlightKeys.add(name);
  try {
    return await client.transact(bucket, request, currentOptions());
  } finally {
    for (const name of writtenKeys) inFlightKeys.delete(name);
  }
}
