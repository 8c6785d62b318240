/** Delete: the key goes, and leaves its versions where the bucket keeps them. An expired one does too, and was not there. */
import { type KeyEffect, notFound } from './effect.js';

export const deleteKey: KeyEffect = (writer, shard, command, before, current) => {
  if (before === undefined) return notFound;
  if (current !== undefined) return { code: 0, revision: writer.remove(shard, command, before), found: true };
  writer.expire(shard, command, before);
  return notFound;
};
