/**
 * Whether a write adds to a bucket in which its leader found no room. It is decided here and not by the leader, who knows neither what
 * the key holds by then nor whether the write was done before.
 */
import { type Command, CommandKind, isFullFor, type KeyPlan } from '../../wire/index.js';
import { type StoredValue, valueIn } from '../records/stored-values.js';
import type { ShardState } from '../shards/shard-state.js';
import { keepsVersions } from './kept-versions.js';
import { valueAfter } from './unlooked-for.js';

/** Where versions are kept, every value that is written is one more. */
export const addsBytes = (written: Pick<KeyPlan, 'value' | 'maxVersions'>, held: StoredValue | undefined): boolean =>
  held === undefined || keepsVersions(written) || written.value.length > valueIn(held).length;

export function overfills(
  shard: ShardState,
  command: Command,
  held: StoredValue | undefined,
  current: StoredValue | undefined,
): boolean {
  if (!isFullFor(command, command.bucketId)) return false;
  if (command.kind === CommandKind.Touch) return current !== undefined && keepsVersions(command);
  const value = valueAfter(shard, command, held, current);
  return value !== undefined && addsBytes({ value, maxVersions: command.maxVersions }, held);
}
