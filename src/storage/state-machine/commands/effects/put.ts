/** Put: sets the key's value. Hot path. */
import { codeNumber, decodeLease, type LogCommand } from '../../../../protocol/wire/index.js';
import { maxAttachedKeys } from '../../leases/lease-table.js';
import type { StoredValue } from '../../records/stored-values.js';
import type { Outcome } from '../../sessions/outcome.js';
import type { ShardState } from '../../shards/shard-state.js';
import type { CommandEffect, KeyEffect, KeyWrite } from '../effect.js';
import { putValue, targetOf, type WriteScope } from '../lifetime.js';
import type { KeyWriter } from '../writers/key-writer.js';

const leaseOverCode = codeNumber('LEASE_OVER');
const tooLargeCode = codeNumber('TOO_LARGE');

const scopeOf = ({ keepsLifetime }: KeyWrite): WriteScope => (keepsLifetime === true ? 'value' : 'entry');

export const put: CommandEffect = (writer, shard, command, previous, current) =>
  command.lease === undefined
    ? plainPut(writer, shard, command, previous, current)
    : putLeased(writer, shard, command, command.lease, previous, current);

/** A put without a lease. */
export const plainPut: KeyEffect = (writer, shard, command, previous, current) => {
  const revision = putValue(
    writer,
    shard,
    targetOf(shard, command, scopeOf(command), current),
    command.value,
    previous,
  );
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
  const target = targetOf(shard, command, scopeOf(command), current);
  const revision = writer.putLeased(shard, target, lease, target.expiresAtMs, command.value, previous);
  return { code: 0, revision, found: true };
}
