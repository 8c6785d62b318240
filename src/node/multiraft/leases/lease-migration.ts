/**
 * Builds the commands that migrate a shard's legacy lease records to the format of feature level 15. No separate flag
 * tracks progress: the migration runs whenever a leader finds such a record, as after an upgrade, a split or a
 * snapshot.
 *
 * Legacy records of keys with the same revision overwrote each other. Two kinds of keys that lost their record this way
 * are attached again: the same key in another bucket that has a lease of the same name, and the key of a lock whose
 * lease is still live.
 */
import { emptyBytes } from '../../../base/index.js';
import { type Command, CommandKind, encodeLease, type MapBucket, ownCommand } from '../../../protocol/wire/index.js';
import type { Lease, LeaseTable } from '../../../storage/state-machine/index.js';
import { lineOf } from '../operations/lock-keys.js';

const removesExpiry = Buffer.of(1);

export type MigratedBucket = Pick<MapBucket, 'id' | 'ttlMs'>;

/** Returns the next commands, up to about `maxCommands`. Empty if every lease is migrated or about to end. */
export function migrationOf(leases: LeaseTable, buckets: readonly MigratedBucket[], maxCommands: number): Command[] {
  const { legacy } = leases;
  const withTtl = new Set(buckets.filter(({ ttlMs }) => ttlMs > 0).map(({ id }) => id));
  const commands: Command[] = [];
  const add = (lease: Lease, key: Buffer, expectedRevision: number): void => {
    // If the bucket has a TTL, the key's expiry is removed whatever its origin: a stored expiry does not record whether
    // it came from that TTL or from the writer.
    const value = withTtl.has(lease.bucketId) ? removesExpiry : emptyBytes;
    const command = ownCommand(CommandKind.MigrateLeased, lease.bucketId, key, { value, expectedRevision });
    commands.push({ ...command, lease: encodeLease(lease) });
  };
  for (const { lease, key, revision } of legacy.keys) {
    if (commands.length >= maxCommands) break;
    if (lease.isOver) continue;
    for (const { id } of buckets) {
      const twin = id === lease.bucketId ? undefined : leases.find(id, lease.name);
      if (twin !== undefined && leases.holding(id, key) === undefined) add(twin, key, revision);
    }
    add(lease, key, revision);
  }
  for (const lease of legacy.leases) {
    if (commands.length >= maxCommands) break;
    // No key has the revision of a grant, so a command with that revision only marks the lease as migrated.
    if (!lease.isOver) add(lease, lease.name, lineOf(lease.name) === undefined ? lease.revision : 0);
  }
  return commands;
}
