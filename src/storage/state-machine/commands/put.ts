/** Put: sets the key's value. Hot path. */
import { type Command, codeNumber, decodeLease } from '../../../protocol/wire/index.js';
import { maxAttachedKeys } from '../leases/lease-table.js';
import type { StoredValue } from '../records/stored-values.js';
import type { Outcome } from '../sessions/outcome.js';
import type { ShardState } from '../shards/shard-state.js';
import { type Effect, expiryAfterPut, type KeyEffect } from './effect.js';
import type { KeyWriter } from './key-writer.js';

const leaseOver = codeNumber('LEASE_OVER');
const tooLarge = codeNumber('TOO_LARGE');

export const put: Effect = (writer, shard, command, before, current) =>
  command.lease === undefined
    ? plainPut(writer, shard, command, before, current)
    : putLeased(writer, shard, command, command.lease, before, current);

/** A put without a lease. */
export const plainPut: KeyEffect = (writer, shard, command, before, current) => {
  const revision = writer.put(shard, command, expiryAfterPut(shard, command, current), command.value, before);
  return { code: 0, revision, found: true };
};

/** A put that attaches the key to a lease. The key is removed when the lease ends, at the latest. */
function putLeased(
  writer: KeyWriter,
  shard: ShardState,
  command: Command,
  reference: Buffer,
  before?: StoredValue,
  current?: StoredValue,
): Outcome {
  const { name, revision: wanted } = decodeLease(reference);
  const lease = shard.leases.find(command.bucketId, name, wanted);
  if (lease === undefined) return { code: leaseOver, revision: 0, found: false };
  if (shard.leases.keyCount >= maxAttachedKeys) return { code: tooLarge, revision: 0, found: false };
  const expiresAtMs = expiryAfterPut(shard, command, current);
  return { code: 0, revision: writer.putLeased(shard, command, lease, expiresAtMs, before), found: true };
}
