/**
 * Decides whether a write grows a bucket that the leader found to be at its quota. This is decided at apply time,
 * because the leader knows neither what the key will hold by then nor whether the write is a retry.
 */

import { isOrderedKey, supports } from '../../../base/index.js';
import { CommandKind, isFullFor, KeyChange, type KeyPlan, type LogCommand } from '../../../protocol/wire/index.js';
import { versionsAfterWrite } from '../records/ordered-versions.js';
import { contentBytesOf, type StoredValue, valueIn, versionsIn } from '../records/stored-values.js';
import { encodeVersionList } from '../records/versions.js';
import type { ShardState } from '../shards/shard-state.js';
import { valueAfterWrite } from './unique-guard.js';
import { keepsVersions, versionBytesAfterPut } from './writers/key-history.js';

/** Whether the key would count more towards the quota after the write. */
export function addsBytes(
  shard: ShardState,
  key: Buffer,
  write: Pick<KeyPlan, 'value' | 'maxVersions'>,
  previous: StoredValue | undefined,
): boolean {
  if (previous === undefined) return true;
  const { value, maxVersions } = write;
  const { length } = value;
  if (isOrderedKey(key)) {
    const version = { revision: 0, writtenAtMs: shard.timeMs, kind: KeyChange.Put, value };
    const versionsAfter = versionsAfterWrite(version, previous, maxVersions, shard.timeMs);
    return length + encodeVersionList(versionsAfter).length > contentBytesOf(previous);
  }
  // Below this feature level, every write to a key with history counts as growth.
  if (!supports(shard.featureLevel, 'exactQuotas')) return keepsVersions(write) || length > valueIn(previous).length;
  return (
    length + versionBytesAfterPut(shard, write, length, previous) >
    valueIn(previous).length + versionsIn(previous).length
  );
}

export function exceedsQuota(
  shard: ShardState,
  command: LogCommand,
  previous: StoredValue | undefined,
  current: StoredValue | undefined,
): boolean {
  if (!isFullFor(command, command.bucketId)) return false;
  // The leader flags a delete only if it names a marker, which would be a new record for a missing key.
  if (command.kind === CommandKind.Delete) return previous === undefined;
  const { maxVersions } = command;
  const value =
    command.kind === CommandKind.Touch
      ? current && valueIn(current)
      : valueAfterWrite(shard, command, previous, current);
  return value !== undefined && addsBytes(shard, command.key, { value, maxVersions }, previous);
}
