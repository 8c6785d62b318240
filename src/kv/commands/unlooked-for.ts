/** Whether a single write brings in a value that may exist once: nobody has looked for it in other shards. */
import { type Command, CommandKind, type KeyName } from '../../wire/index.js';
import { heldIn } from '../indexes/field-entries.js';
import type { StoredValue } from '../records/stored-values.js';
import type { ShardState } from '../shards/shard-state.js';
import { append } from './append.js';
import { increment } from './increment.js';
import { plannedChange } from './planned-change.js';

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
  return value !== undefined && isUnlookedFor(shard, command, held, value);
}

/** Whether the value that a key gets has something that may exist once, and that it did not have. */
export const isUnlookedFor = (
  { uniqueFields }: ShardState,
  { bucketId, key }: KeyName,
  held: StoredValue | undefined,
  value: Buffer,
): boolean => uniqueFields.areBroken(bucketId, key, heldIn(held), value);
