/**
 * Decides whether a write grows a bucket that the leader found to be at its quota. This is decided at apply time,
 * because the leader knows neither what the key will hold by then nor whether the write is a retry.
 */

import { isOrderedKey, supports } from '../../../base/index.js';
import { type Command, CommandKind, isFullFor, KeyChange, type KeyPlan } from '../../../protocol/wire/index.js';
import { versionsAfterWrite } from '../records/ordered-versions.js';
import { contentBytesOf, type StoredValue, valueIn, versionsIn } from '../records/stored-values.js';
import { versionsBehind } from '../records/versions.js';
import type { ShardState } from '../shards/shard-state.js';
import { keepsVersions, versionBytesAfterPut } from './kept-versions.js';
import { valueAfter } from './unique-guard.js';

/** Whether the key would count more towards the quota after the write. */
export function addsBytes(
  shard: ShardState,
  key: Buffer,
  written: Pick<KeyPlan, 'value' | 'maxVersions'>,
  held: StoredValue | undefined,
): boolean {
  if (held === undefined) return true;
  const { value, maxVersions } = written;
  const { length } = value;
  if (isOrderedKey(key)) {
    const version = { revision: 0, writtenAtMs: shard.timeMs, kind: KeyChange.Put, value };
    const after = versionsAfterWrite(version, held, maxVersions, shard.timeMs);
    return length + versionsBehind(after).length > contentBytesOf(held);
  }
  // Below this feature level, every write to a key with history counts as growth.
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
  // The leader flags a delete only if it names a marker, which would be a new record for a missing key.
  if (command.kind === CommandKind.Delete) return held === undefined;
  const { maxVersions } = command;
  const value =
    command.kind === CommandKind.Touch ? current && valueIn(current) : valueAfter(shard, command, held, current);
  return value !== undefined && addsBytes(shard, command.key, { value, maxVersions }, held);
}
