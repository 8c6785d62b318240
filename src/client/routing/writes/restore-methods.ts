/** Writes of keys that were first written elsewhere: in a backup, or at another site. */
import { KeyChange, type PageRecord, type RestoredKey } from '../../../protocol/wire/index.js';
import type { RingraftClient } from '../../core/index.js';
import { checkedTimeoutMs, noOptions, restoreOperation, takeOverOperation, toPutResult } from '../../core/index.js';
import type { BulkOperations } from './bulk-operations.js';
import type { PagedWrites } from './paged-writes.js';

/** Undefined unless the key has a single value, without history or lease. */
function plainRecord({ key, versions, expiresAtMs, lease }: RestoredKey): PageRecord | undefined {
  const [onlyVersion] = versions;
  if (onlyVersion === undefined || versions.length > 1 || lease !== undefined) return undefined;
  const { kind, writtenAtMs, value, revision } = onlyVersion;
  return kind === KeyChange.Put && writtenAtMs === 0 ? { key, value, revision, expiresAtMs } : undefined;
}

export const createRestoreMethods = (
  bulk: BulkOperations,
  pagedWrites: PagedWrites,
): Pick<RingraftClient, 'restoreMany' | 'takeOverMany'> => ({
  async restoreMany(bucket, keys, timeoutMs) {
    const options = timeoutMs === undefined ? noOptions : { timeoutMs: checkedTimeoutMs(timeoutMs) };
    const writeSingly = (indexes: readonly number[]) =>
      bulk.run(bucket, indexes, {
        build: (index, { id }) => restoreOperation(id, keys[index] as RestoredKey),
        convert: toPutResult,
        timeoutMs,
      });
    const floor = keys[0]?.floor ?? 0;
    const records = keys.map((key) => (key.floor === floor ? plainRecord(key) : undefined));
    return pagedWrites.write(bucket, { records, floor, options, writeSingly });
  },

  async takeOverMany(bucket, keys, timeoutMs) {
    checkedTimeoutMs(timeoutMs);
    return bulk.run(bucket, keys, { build: (key, { id }) => takeOverOperation(id, key), convert: () => {}, timeoutMs });
  },
});
