/**
 * Whether a write adds to a bucket in which its leader found no room. It is decided here and not by the leader, who knows neither what
 * the key holds by then nor whether the write was done before.
 */
import { supports } from '../../../base/index.js';
import { type Command, CommandKind, isFullFor, type KeyPlan } from '../../../protocol/wire/index.js';
import { type StoredValue, valueIn, versionsIn } from '../records/stored-values.js';
import type { ShardState } from '../shards/shard-state.js';
import { keepsVersions, versionBytesAfterPut } from './kept-versions.js';
import { valueAfter } from './unique-guard.js';

/** Whether the key would count for more after the write. */
export function addsBytes(
  shard: ShardState,
  written: Pick<KeyPlan, 'value' | 'maxVersions'>,
  held: StoredValue | undefined,
): boolean {
  if (held === undefined) return true;
  const { length } = written.value;
  // Under the older rules every write with versions counts as one that adds.
  if (!supports(shard.featureLevel, 'exactQuotas')) return keepsVersions(written) || length > valueIn(held).length;
  return length + versionBytesAfterPut(shard, written, length, held) > valueIn(held).length + versionsIn(held).length;
}

export function overfills(
  shard: ShardState,
  command: Command,
  held: StoredValue | undefined,
  current: StoredValue | undefined,
): boolean {
  if (!isFullFor(command, command.bucketId)) return false;
  const { maxVersions } = command;
  const value =
    command.kind === CommandKind.Touch ? current && valueIn(current) : valueAfter(shard, command, held, current);
  return value !== undefined && addsBytes(shard, { value, maxVersions }, held);
}
