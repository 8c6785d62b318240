/**
 * Enforces unique indexes at apply time: detects a write that adds a unique value without a check for it in the other
 * shards.
 */
import { emptyBytes, supports } from '../../../base/index.js';
import type { KeyName, LogCommand, TransactionOperation } from '../../../protocol/wire/index.js';
import { followsRule } from '../formats/entry-rules.js';
import { indexableValueOf } from '../indexes/field-entries.js';
import { isLive, type StoredValue } from '../records/stored-values.js';
import type { ShardState } from '../shards/shard-state.js';
import { definitionOf } from './command-kinds.js';

export function addsUncheckedUniqueValue(
  shard: ShardState,
  command: LogCommand,
  previous: StoredValue | undefined,
  current: StoredValue | undefined,
): boolean {
  if (!shard.uniqueFields.has(command.bucketId)) return false;
  const value = definitionOf(command.kind).newValue(shard, command, previous, current);
  return value !== undefined && isUncheckedUnique(shard, command, previous, value);
}

/**
 * Whether a write adds an entry to a unique index that its coordinator has not checked. For the indexes in
 * `checkedIndexes`, the coordinator itself rejects a list with more than `maxIndexedElements` elements. The error is always
 * NOT_UNIQUE, because release 0.2 takes any other error for success when it sends a single write as a transaction step.
 */
export function isUncheckedUnique(
  { uniqueFields, featureLevel, timeMs }: ShardState,
  write: KeyName & Pick<TransactionOperation, 'isUnique' | 'checkedIndexes'>,
  previous: StoredValue | undefined,
  value: Buffer,
): boolean {
  if (!uniqueFields.has(write.bucketId)) return false;
  const { isUnique = false, checkedIndexes = emptyBytes } = write;
  if (!followsRule(featureLevel, 'checkedIndexes'))
    return !isUnique && uniqueFields.additionsOf(write, indexableValueOf(previous), value).hasNewValue;
  // The check of a new index does not see an expired key, so another key may have its values.
  const hasExpired =
    previous !== undefined && !isLive(previous, timeMs) && supports(featureLevel, 'expiredUniqueValues');
  const { hasNewValue, hasNewInteger, hasTooManyElements } = uniqueFields.additionsOf(
    write,
    hasExpired ? undefined : indexableValueOf(previous),
    value,
    checkedIndexes,
  );
  const isCheckedForAll = isUnique && checkedIndexes.length === 0;
  const needsCheck = hasNewValue || (hasNewInteger && supports(featureLevel, 'exactUniqueIntegers'));
  return hasTooManyElements || (needsCheck && !isCheckedForAll);
}
