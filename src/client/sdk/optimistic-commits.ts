/**
 * Sends the commits of read-modify-write loops. Of several that compare and write one key at most one can succeed, and
 * they would fail one after the other, in the order of that key. So a commit that finds another in flight first reads
 * the key again. Those reads wait for that commit, and then run together.
 */
import { mapKey } from '../../base/index.js';
import {
  type Key,
  type KeyClient,
  type TransactionOptions,
  type TransactionRequest,
  type TransactionResult,
  toBytes,
} from '../core/index.js';

type Client = Pick<KeyClient, 'get' | 'transact'>;

/** The keys that the commits in flight write. A missing name only costs an attempt. */
const inFlight = new WeakMap<Client, Set<string>>();

/** The request's comparisons must be of equal revisions. `optionsNow` returns the options with the time that is left. */
export async function commitOptimistically(
  client: Client,
  bucket: string,
  request: TransactionRequest,
  optionsNow: () => TransactionOptions & { readonly timeoutMs?: number },
): Promise<TransactionResult> {
  const nameOf = (part: { readonly bucket?: string | undefined; readonly key: Key }): string =>
    `${part.bucket ?? bucket} ${mapKey(toBytes(part.key, 'key'))}`;
  const busy = inFlight.get(client) ?? new Set<string>();
  inFlight.set(client, busy);
  const written = request.do?.map(nameOf) ?? [];
  const contested = written.length > 0 ? request.if?.find((part) => busy.has(nameOf(part))) : undefined;
  if (contested !== undefined) {
    const { requestId: _, ...limits } = optionsNow();
    const read = { ...limits, consistency: 'linearizable', available: false } as const;
    const found = await client.get(contested.bucket ?? bucket, contested.key, read);
    if ((found?.revision ?? 0) !== contested.revision) return { succeeded: false, results: [] };
  }
  for (const name of written) busy.add(name);
  try {
    return await client.transact(bucket, request, optionsNow());
  } finally {
    for (const name of written) busy.delete(name);
  }
}
