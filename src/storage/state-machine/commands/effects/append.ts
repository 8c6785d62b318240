/** Append: adds bytes to the end of the value, up to the command's size limit. A missing key starts empty. */
import { codeNumber } from '../../../../protocol/wire/index.js';
import { valueIn } from '../../records/stored-values.js';
import { expiryAfterUpdate, type KeyEffect, refusedOutcome } from '../effect.js';

const tooLargeCode = codeNumber('TOO_LARGE');

export const append: KeyEffect = (writer, shard, command, previous, current) => {
  const value = current === undefined ? command.value : Buffer.concat([valueIn(current), command.value]);
  if (value.length > command.maxValueBytes) return refusedOutcome(tooLargeCode, current);
  const revision = writer
    .writerOf(command.key)
    .put(shard, command, expiryAfterUpdate(shard, command, current), value, previous);
  return { code: 0, revision, found: true, number: value.length };
};
