/** Touch: keeps the value and restarts its TTL. Without a TTL, the key no longer expires. */
import { valueIn } from '../../records/stored-values.js';
import { type KeyEffect, notFoundOutcome } from '../effect.js';

export const touch: KeyEffect = (writer, shard, command, previous, current) => {
  if (current === undefined) return notFoundOutcome;
  const revision = writer
    .writerOf(command.key)
    .put(shard, command, shard.toLogTimeExpiry(command.expiresAtMs), valueIn(current), previous);
  return { code: 0, revision, found: true };
};
