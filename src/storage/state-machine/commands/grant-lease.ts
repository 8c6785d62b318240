/** Grant lease: creates a named lease. Keys can be attached to it until the leader proposes its end. */
import { codeNumber } from '../../../protocol/wire/index.js';
import { maxLeases } from '../leases/lease-table.js';
import type { Effect } from './effect.js';

const conflict = codeNumber('CONFLICT');
const tooLarge = codeNumber('TOO_LARGE');

export const grantLease: Effect = (writer, shard, { bucketId, key, expiresAtMs }) => {
  const { leases } = shard;
  const known = leases.find(bucketId, key);
  if (known !== undefined) return { code: conflict, revision: known.revision, found: true };
  if (leases.size >= maxLeases) return { code: tooLarge, revision: 0, found: false };
  return { code: 0, revision: writer.grantLease(shard, bucketId, key, shard.ttlOf(expiresAtMs)), found: true };
};
