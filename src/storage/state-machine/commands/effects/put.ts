/** Put: sets the key's value. Hot path. */
import { codeNumber, decodeLease, type LogCommand } from '../../../../protocol/wire/index.js';
import { maxAttachedKeys } from '../../leases/lease-table.js';
import type { StoredValue } from '../../records/stored-values.js';
import type { Outcome } from '../../sessions/outcome.js';
import type { ShardState } from '../../shards/shard-state.js';
import { type CommandEffect, expiryAfterPut, type KeyEffect } from '../effect.js';
import type { KeyWriter } from '../writers/key-writer.js';

const leaseOverCode = codeNumber('LEASE_OVER');
const tooLargeCode = codeNumber('TOO_LARGE');

export const put: CommandEffect = (writer, shard, command, previous, current) =>
  command.lease === undefined
    ? plainPut(writer, shard, command, previous, current)
    : putLeased(writer, shard, command, command.lease, previous, current);

/** A put without a lease. */
export const plainPut: KeyEffect = (writer, shard, command, previous, current) => {
  const revision = writer
    .writerOf(command.key)
    .put(shard, command, expiryAfterPut(shard, command, current), command.value, previous);
  return { code: 0, revision, found: true };
};

/** A put that attaches the key to a lease. The key is removed when the lease ends, at the latest. */
function putLeased(
  writer: KeyWriter,
  shard: ShardState,
  command: LogCommand,
  leaseRef: Buffer,
  previous?: StoredValue,
  current?: StoredValue,
): Outcome {
  const { name, revision: leaseRevision } = decodeLease(leaseRef);
  const lease = shard.leases.find(command.bucketId, name, leaseRevision);
  if (lease === undefined) return { code: leaseOverCode, revision: 0, found: false };
  if (shard.leases.keyCount >= maxAttachedKeys) return { code: tooLargeCode, revision: 0, found: false };
  const expiresAtMs = expiryAfterPut(shard, command, current);
  return { code: 0, revision: writer.putLeased(shard, command, lease, expiresAtMs, previous), found: true };
}
