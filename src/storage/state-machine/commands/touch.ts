/** Touch: the value stays, and its time to live begins anew; without one it stays for ever. */
import { valueIn } from '../records/stored-values.js';
import { type KeyEffect, notFound } from './effect.js';

export const touch: KeyEffect = (writer, shard, command, before, current) => {
  if (current === undefined) return notFound;
  const revision = writer.put(shard, command, shard.expiryOf(command.expiresAtMs), valueIn(current), before);
  return { code: 0, revision, found: true };
};
