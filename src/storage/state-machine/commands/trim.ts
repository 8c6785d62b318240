/** Trim: drops the versions of a key in an ordered bucket that are below `expectedRevision`. The outcome has their number. */
import type { Effect } from './effect.js';

export const trim: Effect = (writer, shard, command, before) => {
  const number = before === undefined ? 0 : writer.ordered.trim(shard, command, before, command.expectedRevision);
  return { code: 0, revision: 0, found: number > 0, number };
};
