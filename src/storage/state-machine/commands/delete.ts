/**
 * Delete: removes the key, and leaves its history if the bucket keeps one. An expired key is removed too, but reported
 * as not found.
 */
import { type KeyEffect, notFound } from './effect.js';

export const deleteKey: KeyEffect = (writer, shard, command, before, current) => {
  if (before === undefined) return notFound;
  if (current !== undefined) return { code: 0, revision: writer.remove(shard, command, before), found: true };
  writer.expire(shard, command, before);
  return notFound;
};
