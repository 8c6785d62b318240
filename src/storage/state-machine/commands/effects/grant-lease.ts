/** Grant lease: creates a named lease. Keys can be attached to it until the leader proposes its end. */
import { codeNumber } from '../../../../protocol/wire/index.js';
import { maxLeases } from '../../leases/lease-table.js';
import type { CommandEffect } from '../effect.js';

const conflictCode = codeNumber('CONFLICT');
const tooLargeCode = codeNumber('TOO_LARGE');

export const grantLease: CommandEffect = (writer, shard, { bucketId, key, expiresAtMs }) => {
  const { leases } = shard;
  const existingLease = leases.find(bucketId, key);
  if (existingLease !== undefined) return { code: conflictCode, revision: existingLease.revision, found: true };
  if (leases.size >= maxLeases) return { code: tooLargeCode, revision: 0, found: false };
  return { code: 0, revision: writer.grantLease(shard, bucketId, key, shard.ttlOf(expiresAtMs)), found: true };
};
