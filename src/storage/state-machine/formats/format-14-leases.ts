/**
 * Migrate leased: for a key that an entry of format 14 or lower attached to a lease, rewrites the attachment's record in
 * the current format, and clears the expiry time that the key had from its bucket. The command names the lease,
 * because replicas that were restarted at different times may know different unmigrated records.
 */
import { decodeLease } from '../../../protocol/wire/index.js';
import { type CommandEffect, notFoundOutcome } from '../commands/effect.js';

export const migrateLeased: CommandEffect = (writer, shard, command, previous, current) => {
  const { bucketId, key, expectedRevision, value, lease: leaseRef } = command;
  const lease = leaseRef === undefined ? undefined : shard.leases.get(decodeLease(leaseRef).revision);
  if (lease === undefined || lease.isEnded) return notFoundOutcome;
  if (key.equals(lease.name)) writer.markLeaseMigrated(shard, lease);
  const doneOutcome = { code: 0, revision: 0, found: true };
  const attachment = shard.leases.attachmentOf(bucketId, key);
  if (attachment !== undefined && (!attachment.isUnmigrated || attachment.lease !== lease)) return doneOutcome;
  const revision = attachment?.revision ?? previous?.revision ?? 0;
  const isTargetRevision = expectedRevision === 0 ? revision > lease.revision : revision === expectedRevision;
  if (attachment === undefined && (!isTargetRevision || current === undefined)) return doneOutcome;
  writer.reattach(shard, lease, command, revision);
  if (value.length > 0 && current !== undefined && current.expiresAtMs > 0)
    writer.records.removeExpiry(shard, command, current);
  return doneOutcome;
};
