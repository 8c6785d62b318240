/**
 * Trim: drops the versions of a key in an ordered bucket that are below `expectedRevision`. The outcome has their number.
 * A value of one byte is the maximum of that number: if the key has more such versions, the outcome is a conflict.
 */
import { codeNumber } from '../../../../protocol/wire/index.js';
import { versionsOf } from '../../records/versions.js';
import type { CommandEffect } from '../effect.js';

const conflictCode = codeNumber('CONFLICT');

export const trim: CommandEffect = (writer, shard, command, previous) => {
  if (previous === undefined) return { code: 0, revision: 0, found: false, number: 0 };
  const { expectedRevision: belowRevision, value } = command;
  const [maxCount] = value;
  if (
    maxCount !== undefined &&
    [...versionsOf(previous)].filter(({ revision }) => revision < belowRevision).length > maxCount
  )
    return { code: conflictCode, revision: previous.revision, found: true };
  const trimmedCount = writer.orderedWriter.trim(shard, command, previous, belowRevision);
  return { code: 0, revision: 0, found: trimmedCount > 0, number: trimmedCount };
};
