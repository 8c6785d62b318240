/**
 * Combines the writes that a function of `store.transact` makes to one key, because a commit writes each key once. The
 * result has the effect of the writes in their order, under the condition of the first: only that one refers to the
 * stored value.
 */
import { RingraftError } from '../../base/index.js';
import type { BucketAndKey } from './key-turns.js';
import type { WriteFields } from './transaction-options.js';

type Effect =
  | { readonly op: 'put'; readonly value: Buffer }
  | { readonly op: 'delete' }
  | { readonly op: 'incr'; readonly by: number };

export type BufferedWrite = BucketAndKey & WriteFields & Effect;

/** What a shard accepts as a counter. */
const integerPattern = /^-?\d{1,16}$/;

function checkedSum(key: Buffer, number: number, by: number): number {
  if (Number.isSafeInteger(number) && Number.isSafeInteger(number + by)) return number + by;
  throw new RingraftError(
    'BAD_REQUEST',
    `incr of ${key}: the value and the sum must be integers between -2^53 and 2^53`,
  );
}

/** The value that an `incr` makes of `value`. Throws BAD_REQUEST where a shard would refuse it. */
export function incremented(key: Buffer, value: Buffer | undefined, by: number): Buffer {
  const text = value?.toString('latin1', 0, 18) ?? '0';
  return Buffer.from(String(checkedSum(key, integerPattern.test(text) ? Number(text) : Number.NaN, by)));
}

export function combineWrites(earlierWrite: BufferedWrite, write: BufferedWrite): BufferedWrite {
  const { bucket, key, ifAbsent, ifRevision, ifValue } = earlierWrite;
  const effect = effectOf(earlierWrite, write);
  const keepsLifetime = effect.op === 'put' && changesOnlyValue(earlierWrite) && changesOnlyValue(write);
  return {
    bucket,
    key,
    ...(ifAbsent !== undefined && { ifAbsent }),
    ...(ifRevision !== undefined && { ifRevision }),
    ...(ifValue !== undefined && { ifValue }),
    ...effect,
    ...ttlOf(earlierWrite, write),
    ...(keepsLifetime && { keepLifetime: true }),
  };
}

function effectOf(earlierWrite: BufferedWrite, write: BufferedWrite): Effect {
  if (write.op === 'delete') return { op: 'delete' };
  if (write.op === 'put') return { op: 'put', value: write.value };
  const { key, by } = write;
  if (earlierWrite.op === 'incr') return { op: 'incr', by: checkedSum(key, earlierWrite.by, by) };
  return { op: 'put', value: incremented(key, earlierWrite.op === 'put' ? earlierWrite.value : undefined, by) };
}

const changesOnlyValue = ({ op, keepLifetime }: BufferedWrite): boolean => op === 'incr' || keepLifetime === true;

const keepsTtl = (write: BufferedWrite): boolean =>
  write.keepTtl === true || (changesOnlyValue(write) && write.ttlMs === undefined);

/** A write that keeps the TTL keeps the one that the earlier write leaves. After a delete, the key is new. */
function ttlOf(earlierWrite: BufferedWrite, write: BufferedWrite): Pick<WriteFields, 'ttlMs' | 'keepTtl'> {
  if (write.op === 'delete') return {};
  if (!keepsTtl(write) || earlierWrite.op === 'delete') return { ttlMs: write.ttlMs };
  const needsFlag = write.keepTtl === true && keepsTtl(earlierWrite);
  return { ttlMs: earlierWrite.ttlMs, keepTtl: needsFlag || earlierWrite.keepTtl };
}

/** Throws BAD_REQUEST for a condition that cannot be decided before the commit. */
export function conditionHoldsAfter(earlierWrite: BufferedWrite, write: BufferedWrite): boolean {
  const { key, ifAbsent, ifRevision, ifValue } = write;
  if (ifAbsent === true || ifRevision === 0) return earlierWrite.op === 'delete';
  if (ifRevision !== undefined) {
    const message = `ifRevision cannot follow a write of ${key} in the same transaction, because that write has no revision yet`;
    throw new RingraftError('BAD_REQUEST', message, { fields: { option: 'ifRevision' } });
  }
  if (ifValue === undefined) return true;
  if (earlierWrite.op !== 'incr') return earlierWrite.op === 'put' && earlierWrite.value.equals(ifValue);
  const message = `ifValue cannot follow an incr of ${key} in the same transaction, because its sum is not known yet; compare the result of get instead`;
  throw new RingraftError('BAD_REQUEST', message, { fields: { option: 'ifValue' } });
}
