/**
 * Migrate leased: for a key that was attached to a lease before feature level 15, rewrites the attachment's record in
 * the format of that level, and clears the expiry time that the key had from its bucket. The command names the lease,
 * because replicas that were restarted at different times may know different legacy records.
 */
import { decodeLease } from '../../../protocol/wire/index.js';
import { type Effect, notFound } from './effect.js';

export const migrateLeased: Effect = (writer, shard, command, before, current) => {
  const { bucketId, key, expectedRevision, value, lease: reference } = command;
  const lease = reference === undefined ? undefined : shard.leases.get(decodeLease(reference).revision);
  if (lease === undefined || lease.isOver) return notFound;
  if (key.equals(lease.name)) writer.noteMigrated(shard, lease);
  const done = { code: 0, revision: 0, found: true };
  const holding = shard.leases.holding(bucketId, key);
  if (holding !== undefined && (!holding.isLegacy || holding.lease !== lease)) return done;
  const revision = holding?.revision ?? before?.revision ?? 0;
  const isMeant = expectedRevision === 0 ? revision > lease.revision : revision === expectedRevision;
  if (holding === undefined && (!isMeant || current === undefined)) return done;
  writer.reattach(shard, lease, command, revision);
  if (value.length > 0 && current !== undefined && current.expiresAtMs > 0)
    writer.removeExpiry(shard, command, current);
  return done;
};
