/**
 * Decides whether a write grows a bucket that the leader found to be at its quota. This is decided at apply time,
 * because the leader knows neither what the key will hold by then nor whether the write is a retry.
 */

import { CommandKind, isBucketFullForCommand, type KeyPlan, type LogCommand } from '../../../protocol/wire/index.js';
import { layoutOf } from '../records/bucket-layouts.js';
import { type StoredValue, valueIn } from '../records/stored-values.js';
import type { ShardState } from '../shards/shard-state.js';
import { definitionOf } from './command-kinds.js';

/** Whether the key would count more towards the quota after the write. */
export function addsBytes(
  shard: ShardState,
  key: Buffer,
  write: Pick<KeyPlan, 'value' | 'maxVersions'>,
  previous: StoredValue | undefined,
): boolean {
  return previous === undefined || layoutOf(key).growsQuotaUsage(write, previous, shard);
}

export function exceedsQuota(
  shard: ShardState,
  command: LogCommand,
  previous: StoredValue | undefined,
  current: StoredValue | undefined,
): boolean {
  if (!isBucketFullForCommand(command, command.bucketId)) return false;
  // The leader flags a delete only if it names a marker, which would be a new record for a missing key.
  if (command.kind === CommandKind.Delete) return previous === undefined;
  const { maxVersions } = command;
  const value =
    command.kind === CommandKind.Touch
      ? current && valueIn(current)
      : definitionOf(command.kind).newValue(shard, command, previous, current);
  return value !== undefined && addsBytes(shard, command.key, { value, maxVersions }, previous);
}
