/** Append: adds bytes to the end of the value, up to the command's size limit. A missing key starts empty. */
import { codeNumber } from '../../../../protocol/wire/index.js';
import { valueIn } from '../../records/stored-values.js';
import { type KeyEffect, refusedOutcome } from '../effect.js';
import { putValue, targetOf } from '../lifetime.js';

const tooLargeCode = codeNumber('TOO_LARGE');

export const append: KeyEffect = (writer, shard, command, previous, current) => {
  const value = current === undefined ? command.value : Buffer.concat([valueIn(current), command.value]);
  if (value.length > command.maxValueBytes) return refusedOutcome(tooLargeCode, current);
  const revision = putValue(writer, shard, targetOf(shard, command, 'value', current), value, previous);
  return { code: 0, revision, found: true, number: value.length };
};
