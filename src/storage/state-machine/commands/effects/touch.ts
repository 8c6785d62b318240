/** Touch: keeps the value and the lease, and restarts its TTL. Without a TTL, the key no longer expires. */
import { valueIn } from '../../records/stored-values.js';
import { type KeyEffect, notFoundOutcome } from '../effect.js';
import { putValue, targetOf } from '../lifetime.js';

export const touch: KeyEffect = (writer, shard, command, previous, current) => {
  if (current === undefined) return notFoundOutcome;
  const revision = putValue(writer, shard, targetOf(shard, command, 'ttl', current), valueIn(current), previous);
  return { code: 0, revision, found: true };
};
