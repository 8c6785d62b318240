/** Whether a single write brings in a value that may exist once: nobody has looked for it in other shards. */
import { emptyBytes, supports } from '../../base/index.js';
import {
  type Command,
  CommandKind,
  codeNumber,
  type KeyName,
  okCode,
  type TransactionOperation,
} from '../../wire/index.js';
import { heldIn } from '../indexes/field-entries.js';
import type { StoredValue } from '../records/stored-values.js';
import type { ShardState } from '../shards/shard-state.js';
import { append } from './append.js';
import { increment } from './increment.js';
import { plannedChange } from './planned-change.js';

const notUnique = codeNumber('NOT_UNIQUE');
const tooLarge = codeNumber('TOO_LARGE');

/** undefined: the key gets no value. */
export function valueAfter(
  shard: ShardState,
  command: Command,
  held: StoredValue | undefined,
  current: StoredValue | undefined,
): Buffer | undefined {
  const { kind } = command;
  if (kind === CommandKind.Put) return command.value;
  if (kind !== CommandKind.Increment && kind !== CommandKind.Append) return undefined;
  const effect = kind === CommandKind.Increment ? increment : append;
  return plannedChange(effect, shard, command, held, current).plan?.value;
}

export function bringsUnlookedFor(
  shard: ShardState,
  command: Command,
  held: StoredValue | undefined,
  current: StoredValue | undefined,
): boolean {
  if (!shard.uniqueFields.has(command.bucketId)) return false;
  const value = valueAfter(shard, command, held, current);
  return value !== undefined && uniqueRefusalOf(shard, command, held, value) !== okCode;
}

/**
 * The code with which the unique indexes refuse that a key gets the value; `okCode`: they do not. NOT_UNIQUE sends the coordinator to check
 * the value, and a coordinator that names the indexes it has checked refuses too long a list itself.
 */
export function uniqueRefusalOf(
  { uniqueFields, featureLevel }: ShardState,
  write: KeyName & Pick<TransactionOperation, 'isUnique' | 'checkedIndexes'>,
  held: StoredValue | undefined,
  value: Buffer,
): number {
  if (!uniqueFields.has(write.bucketId)) return okCode;
  const { isUnique = false, checkedIndexes = emptyBytes } = write;
  if (!supports(featureLevel, 'checkedIndexes'))
    return !isUnique && uniqueFields.additionsOf(write, heldIn(held), value).hasNewValue ? notUnique : okCode;
  const { hasNewValue, isTooLong } = uniqueFields.additionsOf(write, heldIn(held), value, checkedIndexes);
  if (isUnique && checkedIndexes.length === 0) return isTooLong ? tooLarge : okCode;
  return hasNewValue || isTooLong ? notUnique : okCode;
}
