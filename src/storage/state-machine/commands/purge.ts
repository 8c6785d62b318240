/** Purge: removes the key and its history. A removed key that still has history counts as found. */
import { type Effect, notFound } from './effect.js';

export const purge: Effect = (writer, shard, command, before) =>
  before === undefined ? notFound : { code: 0, revision: writer.purge(shard, command, before), found: true };
