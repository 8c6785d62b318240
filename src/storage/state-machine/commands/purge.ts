/** Purge: the key goes with all its versions. One that was removed before and kept them was there, too. */
import { type Effect, notFound } from './effect.js';

export const purge: Effect = (writer, shard, command, before) =>
  before === undefined ? notFound : { code: 0, revision: writer.purge(shard, command, before), found: true };
