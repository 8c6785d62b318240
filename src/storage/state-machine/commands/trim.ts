/**
 * Trim: drops the versions of a key in an ordered bucket that are below `expectedRevision`. The outcome has their number.
 * A value of one byte is the maximum of that number: if the key has more such versions, the outcome is a conflict.
 */
import { codeNumber } from '../../../protocol/wire/index.js';
import { versionsOf } from '../records/versions.js';
import type { Effect } from './effect.js';

const conflict = codeNumber('CONFLICT');

export const trim: Effect = (writer, shard, command, before) => {
  if (before === undefined) return { code: 0, revision: 0, found: false, number: 0 };
  const { expectedRevision: below, value } = command;
  const [maxCount] = value;
  if (maxCount !== undefined && [...versionsOf(before)].filter(({ revision }) => revision < below).length > maxCount)
    return { code: conflict, revision: before.revision, found: true };
  const number = writer.ordered.trim(shard, command, before, below);
  return { code: 0, revision: 0, found: number > 0, number };
};
