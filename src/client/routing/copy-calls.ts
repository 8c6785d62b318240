/** Writes of keys that were first written elsewhere: in a backup, or at another site. */
import { KeyChange, type PageRecord, type RestoredKey } from '../../protocol/wire/index.js';
import type { RingraftClient } from '../core/index.js';
import { checkedTimeoutMs, noOptions, restoreOperation, takeOverOperation, toPutResult } from '../core/index.js';
import type { BulkOperations } from './bulk-operations.js';
import type { PagedWrites } from './paged-writes.js';

/** Undefined unless the key has a single value, without history or lease. */
function plainRecord({ key, versions, expiresAtMs, lease }: RestoredKey): PageRecord | undefined {
  const [only] = versions;
  if (only === undefined || versions.length > 1 || lease !== undefined) return undefined;
  const { kind, writtenAtMs, value, revision } = only;
  return kind === KeyChange.Put && writtenAtMs === 0 ? { key, value, revision, expiresAtMs } : undefined;
}

export const copyCalls = (
  bulk: BulkOperations,
  paged: PagedWrites,
): Pick<RingraftClient, 'restoreMany' | 'takeOverMany'> => ({
  async restoreMany(bucket, keys, timeoutMs) {
    const options = timeoutMs === undefined ? noOptions : { timeoutMs: checkedTimeoutMs(timeoutMs) };
    const singly = (places: readonly number[]) =>
      bulk.run(bucket, places, {
        build: (at, { id }) => restoreOperation(id, keys[at] as RestoredKey),
        convert: toPutResult,
        timeoutMs,
      });
    const floor = keys[0]?.floor ?? 0;
    const records = keys.map((key) => (key.floor === floor ? plainRecord(key) : undefined));
    return paged.write(bucket, { records, floor, options, singly });
  },

  async takeOverMany(bucket, keys, timeoutMs) {
    checkedTimeoutMs(timeoutMs);
    return bulk.run(bucket, keys, { build: (key, { id }) => takeOverOperation(id, key), convert: () => {}, timeoutMs });
  },
});
