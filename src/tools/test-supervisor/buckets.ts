/**
 * Replaces all buckets of a test cluster by empty ones. Keys, versions, leases, locks, index entries and request ids all belong to the id of
 * a bucket, which is never reused, so none of them is left. A client that still knows the old id is refused and looks the name up again.
 */
import { isRingraftError, RingraftError, systemClock } from '../../base/index.js';
import { createUniqueIndex, fetchBuckets } from '../../client/admin/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import type { StoreAdministration } from '../../client/sdk/index.js';
import type { PlannedBucket } from './messages.js';
import { timeoutMs } from './until.js';

/** The index of an empty bucket is built at once. */
const pollMs = 1;

/** Waits for all, so that no command is still in flight after a failure. */
async function all(commands: readonly Promise<unknown>[]): Promise<void> {
  for (const settled of await Promise.allSettled(commands)) if (settled.status === 'rejected') throw settled.reason;
}

async function create(client: RingraftClient, admin: StoreAdministration, bucket: PlannedBucket): Promise<void> {
  const { name, settings, indexes } = bucket;
  const waiting = { clock: systemClock, signal: new AbortController().signal, timeoutMs, everyMs: pollMs };
  try {
    await admin.createBucket(name, settings);
    await all(
      indexes.map(({ name: index, on, unique }) =>
        unique ? createUniqueIndex(client, { name, index, on }, waiting) : admin.createIndex(name, index, on),
      ),
    );
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    throw new RingraftError(error.code, `bucket ${name}: ${error.message}`, { happened: error.happened, cause: error });
  }
}

export async function replaceBuckets(
  client: RingraftClient,
  admin: StoreAdministration,
  planned: readonly PlannedBucket[],
): Promise<void> {
  const { buckets } = await fetchBuckets(client, timeoutMs);
  await all(buckets.map(({ name }) => admin.removeBucket(name)));
  await all(planned.map((bucket) => create(client, admin, bucket)));
}
