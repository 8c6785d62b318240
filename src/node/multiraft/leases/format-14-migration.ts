/**
 * Builds the commands that migrate the lease records of format 14 and lower to the current format. No separate flag
 * tracks progress: the migration runs whenever a leader finds such a record, as after an upgrade, a split or a
 * snapshot.
 *
 * In those formats, the records of keys with the same revision overwrote each other. Two kinds of keys that lost their record this way
 * are attached again: the same key in another bucket that has a lease of the same name, and the key of a lock whose
 * lease is still live.
 */
import { emptyBytes } from '../../../base/index.js';
import {
  CommandKind,
  encodeLease,
  internalCommand,
  type LogCommand,
  type MapBucket,
} from '../../../protocol/wire/index.js';
import type { LeaseTable, ShardLease } from '../../../storage/state-machine/index.js';
import { lockQueuePrefixOf } from '../operations/lock-keys.js';

const removeExpiryFlag = Buffer.of(1);

export type MigratedBucket = Pick<MapBucket, 'id' | 'ttlMs'>;

/** Returns the next commands, up to about `maxCommands`. Empty if every lease is migrated or about to end. */
export function migrationCommands(
  leases: LeaseTable,
  buckets: readonly MigratedBucket[],
  maxCommands: number,
): LogCommand[] {
  const { unmigrated } = leases;
  const bucketsWithTtl = new Set(buckets.filter(({ ttlMs }) => ttlMs > 0).map(({ id }) => id));
  const commands: LogCommand[] = [];
  const addCommand = (lease: ShardLease, key: Buffer, expectedRevision: number): void => {
    // If the bucket has a TTL, the key's expiry is removed whatever its origin: a stored expiry does not record whether
    // it came from that TTL or from the writer.
    const value = bucketsWithTtl.has(lease.bucketId) ? removeExpiryFlag : emptyBytes;
    const command = internalCommand(CommandKind.MigrateLeased, lease.bucketId, key, { value, expectedRevision });
    commands.push({ ...command, lease: encodeLease(lease) });
  };
  for (const { lease, key, revision } of unmigrated.keys) {
    if (commands.length >= maxCommands) break;
    if (lease.isEnded) continue;
    for (const { id } of buckets) {
      const sameNameLease = id === lease.bucketId ? undefined : leases.find(id, lease.name);
      if (sameNameLease !== undefined && leases.attachmentOf(id, key) === undefined)
        addCommand(sameNameLease, key, revision);
    }
    addCommand(lease, key, revision);
  }
  for (const lease of unmigrated.leases) {
    if (commands.length >= maxCommands) break;
    // No key has the revision of a grant, so a command with that revision only marks the lease as migrated.
    if (!lease.isEnded) addCommand(lease, lease.name, lockQueuePrefixOf(lease.name) === undefined ? lease.revision : 0);
  }
  return commands;
}
