/** Writes of keys that were first written elsewhere: in a backup, or at another site. */
import type { MapBucket, RestoredKey, TakenKey } from '../../protocol/wire/index.js';
import { checkedTimeoutMs, noOptions } from './accepted-options.js';
import type { Batches, BatchOf } from './batches.js';
import type { RingraftClient } from './client-interface.js';
import { restoreOperation, takeOverOperation } from './operation-builder.js';
import { toPutResult } from './outcome.js';

export const copyCalls = (batches: Batches): Pick<RingraftClient, 'restoreMany' | 'takeOverMany'> => ({
  async restoreMany(bucket, keys, timeoutMs) {
    const options = timeoutMs === undefined ? noOptions : { timeoutMs: checkedTimeoutMs(timeoutMs) };
    const begin = ({ id }: MapBucket): BatchOf => ({
      build: (at) => restoreOperation(id, keys[at] as RestoredKey),
      optionsAt: () => options,
    });
    return batches.run(bucket, keys.length, begin, toPutResult);
  },

  async takeOverMany(bucket, keys, timeoutMs) {
    checkedTimeoutMs(timeoutMs);
    const begin = ({ id }: MapBucket): BatchOf => ({
      build: (at) => takeOverOperation(id, keys[at] as TakenKey),
      optionsAt: () => ({ timeoutMs }),
    });
    return batches.run(bucket, keys.length, begin, () => {});
  },
});
